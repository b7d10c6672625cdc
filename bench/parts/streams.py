"""What a consumer costs and how late it is, and reads of an incremental view."""

import contextlib
import statistics
import subprocess
import threading
import time
from collections.abc import Iterator, Sequence

from harness import partita
from harness.installation import postgres_program
from harness.part import Bench, Kind, Part
from harness.pgbench import Load
from harness.processes import Failure, run
from harness.report import Table
from harness.servers import Server, connection_string, load

SCALE = 10
ORDERS, CUSTOMERS = 10_000_000, 10_000
RATE = 1_000
TPC_B = Load(options=["--builtin=tpcb-like"])
PLAIN, PUBLISHED = "TPC-B (transactions/s)", "with a publication (transactions/s)"
CONSUMED = "with a consumer (transactions/s)"
PGOUTPUT = ["--plugin=pgoutput", "-o", "proto_version=1", "-o", "publication_names=p"]
STAMP = "INSERT INTO stamps VALUES (extract(epoch FROM clock_timestamp()))"
VIEW = "SELECT customer, sum(amount) FROM orders GROUP BY customer"
CUSTOMER = f"\\set n random(1, {CUSTOMERS})\n"
READS = ["SELECT * FROM orders WHERE id = :n;", "SELECT * FROM totals WHERE customer = :n;"]
CONSUMER, DELAY, VIEWS = "consumer", "delay", "view"


@contextlib.contextmanager
def consumer(server: Server, file: str, options: Sequence[str]) -> Iterator[subprocess.Popen[str]]:
    """pg_recvlogical on a slot of its own."""
    words = [str(postgres_program("pg_recvlogical")), "-d", connection_string(server.port), "-Sb"]
    run(*words, *options, "--create-slot")
    start = [*words, *options, "--start", "--status-interval=1", "--file", file]
    with subprocess.Popen(start, stdout=subprocess.PIPE, text=True) as child:
        try:
            yield child
        finally:
            child.kill()
    while server.sql("SELECT active FROM pg_replication_slots") == "t":
        time.sleep(0.1)
    run(*words, "--drop-slot")


def rates(bench: Bench, server: Server) -> list[float]:
    plain = TPC_B.run(server, bench.seconds).rate
    server.sql("CREATE PUBLICATION p FOR ALL TABLES")
    published = TPC_B.run(server, bench.seconds).rate
    with consumer(server, "/dev/null", PGOUTPUT):
        consumed = TPC_B.run(server, bench.seconds).rate
    server.sql("DROP PUBLICATION p")
    return [plain, published, consumed]


def delay_p99_ms(bench: Bench, server: Server) -> float:
    """From the start of an INSERT until its line arrives. Both ends read the same clock."""
    server.sql("CREATE TABLE stamps (at numeric)")
    delays: list[float] = []
    with consumer(server, "-", []) as child:

        def read() -> None:
            for line in child.stdout or ():
                if "INSERT" in line:
                    delays.append(1e3 * (time.time() - float(line.rpartition(":")[2])))

        reader = threading.Thread(target=read)
        reader.start()
        sent = Load(STAMP, options=[f"--rate={RATE}"]).run(server, bench.seconds)
        time.sleep(1)
        child.kill()
        reader.join()
    if len(delays) < sent.count or sent.rate < 0.9 * RATE:
        raise Failure(
            f"{len(delays)} of {sent.count} rows arrived, sent at {sent.rate:.0f} a second"
        )
    return statistics.quantiles(delays, n=100)[-1]


def read_ms(bench: Bench, server: Server, read: str, writes: Load | None) -> float:
    """The median time of one client's reads."""
    reads, times = Load(CUSTOMER + read, clients=1), list[float]()
    if writes is None:
        return statistics.median(reads.latencies_ms(server, bench.seconds))
    writes.latencies_ms(
        server, bench.seconds, RATE, lambda: times.extend(reads.latencies_ms(server, 1))
    )
    return statistics.median(times)


def view_reads(bench: Bench, server: Server, rows: int, table: Table) -> None:
    server.sql("CREATE TABLE orders (id int PRIMARY KEY, customer int, amount int)")
    values = f"SELECT i, 1 + i % {CUSTOMERS}, i % 100 FROM generate_series(1, {rows}) i"
    server.sql(f"INSERT INTO orders {values}")
    options = "maintenance = async, partition_by = 'hash (customer)'"
    server.sql(f"CREATE MATERIALIZED VIEW totals WITH ({options}) AS {VIEW}")
    load([server])
    change = f"\\set n random(1, {rows})\nUPDATE orders SET amount = amount + 1 WHERE id = :n;"
    for when, writes in (("", None), (f", beside {RATE:,} updates a second", Load(change))):
        by_key, of_view = (read_ms(bench, server, read, writes) for read in READS)
        table.add(f"read by key{when} (µs)", 1e3 * by_key, 1.0)
        table.add(f"one row of a view{when} (µs)", 1e3 * of_view, of_view / by_key)


def measure(bench: Bench) -> None:
    scale, orders = bench.scaled(SCALE), bench.scaled(ORDERS)
    with (
        partita.start(bench.binary) as server,
        bench.table(f"Scale {scale}; {orders:,} orders.", "measure", "value", "ratio") as table,
    ):
        if bench.wants(CONSUMER):
            init = ["-i", "-q", "-I", "dtgp", "-s", str(scale), "-p", str(server.port)]
            run(postgres_program("pgbench"), *init)
            load([server])
            rounds = [rates(bench, server) for _ in range(bench.rounds)]
            for name, *found in zip((PLAIN, PUBLISHED, CONSUMED), *rounds, strict=True):
                ratios = [rate / plain for rate, (plain, *_) in zip(found, rounds, strict=True)]
                table.add(name, statistics.median(found), statistics.median(ratios))
        if bench.wants(DELAY):
            table.add("commit to consumer, p99 (ms)", delay_p99_ms(bench, server))
        if bench.wants(VIEWS):
            view_reads(bench, server, orders, table)


STREAMS = Part(
    "streams",
    "the cost and the delay of a consumer, and reads of an incremental view",
    Kind.ALONE,
    [CONSUMER, DELAY, VIEWS],
    measure,
    rounds=5,
    seconds=3,
)
