"""What monitoring costs, and how fast the console is with many partitions."""

import contextlib
import http.client
import json
import statistics
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from harness import partita
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import TWO_NODES
from harness.processes import Failure
from harness.servers import HOST, Server, free_port, load
from harness.summary import Work
from workloads import simple

ROWS = 100_000
READ = "read by key"
# The queries that each page of the console sends.
PAGES = {
    "cluster": ["nodes", "health", "throughput"],
    "tables": ["relations", "partitions", "heat", "hot_keys"],
    "tenants": ["tenants", "placements"],
    "rebalancing": ["plans", "layouts", "steps", "effect"],
    "indexes": ["indexes"],
    "statements": ["slowest", "scattering"],
}


def request(port: int, path: str, body: object = None, token: str = "") -> bytes:
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    method, content = ("POST", json.dumps(body)) if body else ("GET", None)
    try:
        with contextlib.closing(http.client.HTTPConnection(HOST, port, timeout=60)) as connection:
            connection.request(method, path, content, headers)
            response = connection.getresponse()
            answer = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise Failure(f"{path}: {error}") from error
    if response.status != 200:
        raise Failure(f"{path} {body} answers {response.status}: {answer.decode()}")
    return answer


def compare(bench: Bench) -> None:
    port, rows = free_port(), bench.scaled(ROWS)
    options = ["--http", str(port), "--log-format", "json"]

    def scrape(stop: threading.Event) -> None:
        while True:
            request(port, "/metrics")
            if stop.wait(1):
                return

    def read(server: Server, seconds: float) -> Work:
        if server is not monitored:
            return simple.read_item(rows).run(server, seconds)
        stop = threading.Event()
        with ThreadPoolExecutor() as pool:
            scraper = pool.submit(scrape, stop)
            try:
                work = simple.read_item(rows).run(server, seconds)
            finally:
                stop.set()
            scraper.result()
        return work

    with (
        partita.start(bench.binary, options=options, name="monitored") as monitored,
        partita.start(bench.against or bench.binary, name="plain") as plain,
    ):
        monitored.sql("ALTER SYSTEM SET log_min_duration_statement = '1s'")
        load([monitored, plain], lambda server: simple.load_items(server, 16, rows, 192))
        bench.compare(f"8 clients, {rows:,} rows.", [monitored, plain], Measure(READ, read))


def measure_console(bench: Bench) -> None:
    port, rows, partitions = free_port(), bench.scaled(ROWS), bench.scaled(10_000)
    caption = f"The queries of each page of the console, with {partitions:,} partitions."
    with (
        partita.start(bench.binary, TWO_NODES) as cluster,
        bench.table(caption, "page", "median (ms)", "size (kB)") as table,
    ):
        cluster.add("node", "--http", str(port))
        cluster.await_health()
        load([cluster], lambda server: simple.load_items(server, partitions, rows, 192))
        # Gives the pages heat and statements to show.
        simple.read_item(rows, clients=1).latencies_ms(cluster, bench.seconds, rate=2000)
        login = {"user": "postgres", "password": "", "database": "postgres"}
        token = request(port, "/api/login", login).decode()
        relation = int(cluster.sql("SELECT 'items'::regclass::oid"))
        for page in filter(bench.wants, PAGES):
            bodies = [{"name": name, "of": relation} for name in PAGES[page]]
            times = []
            for _ in range(bench.rounds):
                began = time.monotonic()
                size = sum(len(request(port, "/api/query", body, token)) for body in bodies)
                times.append(1000 * (time.monotonic() - began))
            table.add(page, statistics.median(times), size / 1000)


MONITORING = Part(
    "monitoring",
    "reads by key with all monitoring, against the same build or --against without it",
    Kind.VERSUS,
    [READ],
    compare,
)
CONSOLE = Part(
    "console",
    "the console's pages with 10,000 partitions",
    Kind.ALONE,
    list(PAGES),
    measure_console,
    seconds=16,
)
