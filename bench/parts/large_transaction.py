"""One transaction that exceeds the memory budget comes in by a subscription, and goes out."""

import subprocess
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from harness import machine, partita, postgres
from harness.installation import postgres_program
from harness.part import Bench, Kind, Part
from harness.partita import Deployment, Partita
from harness.processes import Failure, wait_until
from harness.servers import Server, connection_string

ROWS, BUDGET_MB = 5_000_000, 256
SAMPLE_SECONDS = 0.02
TABLE = "CREATE TABLE t (id int PRIMARY KEY, note text); CREATE PUBLICATION p FOR TABLE t"


def seconds_and_peak(server: Partita, work: Callable[[], object]) -> tuple[float, int]:
    began, peak = time.monotonic(), 0.0
    with ThreadPoolExecutor() as pool:
        running = pool.submit(work)
        while not running.done():
            peak = max(peak, sum(map(machine.anonymous_megabytes, server.pids())))
            time.sleep(SAMPLE_SECONDS)
        running.result()
    return time.monotonic() - began, round(peak)


def subscribe(server: Server, source: Server) -> None:
    options = "slot_name = s, create_slot = false, copy_data = false"
    connection = f"CONNECTION '{connection_string(source.port)}'"
    server.sql(f"CREATE SUBSCRIPTION s {connection} PUBLICATION p WITH ({options})")
    has_rows = "SELECT count(*) FROM t WHERE id = 1"
    wait_until("the rows", lambda: server.sql(has_rows) == "1", step_seconds=0.5)


def consume(server: Server, rows: int) -> None:
    words = [str(postgres_program("pg_recvlogical")), "-d", connection_string(server.port), "-Ss"]
    words += ["--start", "--no-loop", "--fsync-interval=0", "--file=-", "--endpos"]
    words += [server.sql("SELECT pg_current_wal_lsn()")]
    with subprocess.Popen(words, stdout=subprocess.PIPE) as child:
        found = sum(line.startswith(b"table public.t: INSERT") for line in child.stdout or ())
    if found != rows:
        raise Failure(f"the consumer got {found} rows of {rows}")


def measure(bench: Bench) -> None:
    rows = bench.scaled(ROWS)
    small = Deployment("one process", ["start"], environment=[f"PARTITA_MEMORY_MB={BUDGET_MB}"])
    caption = f"One transaction inserts {rows:,} rows. The budget is {BUDGET_MB} MB."
    with (
        postgres.start(settings=["--wal_level=logical", "--fsync=off"]) as source,
        partita.start(bench.binary, small) as server,
        bench.table(caption, "direction", "time (s)", "most memory (MB)") as table,
    ):
        for side, plugin in ((source, "pgoutput"), (server, "test_decoding")):
            side.sql(f"{TABLE}; SELECT pg_create_logical_replication_slot('s', '{plugin}')")
        source.sql(f"INSERT INTO t SELECT i, md5(i::text) FROM generate_series(1, {rows}) i")
        table.add("in", *seconds_and_peak(server, lambda: subscribe(server, source)))
        table.add("out", *seconds_and_peak(server, lambda: consume(server, rows)))


LARGE_TRANSACTION = Part(
    "large-transaction",
    "the memory that replicating one large transaction takes",
    Kind.ALONE,
    ["large transaction"],
    measure,
    rounds=1,
)
