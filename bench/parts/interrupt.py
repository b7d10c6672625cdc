"""How promptly heavy statements stop, and how they delay short ones."""

import contextlib
import math
import time

from harness import client_output, partita
from harness.part import Bench, Kind, Part
from harness.processes import Background, Failure, background
from harness.servers import Server, load, psql
from harness.summary import percentile
from workloads import simple

ROWS = 100_000
TIMEOUT_SECONDS = 1.0
AFTER_SECONDS = 0.5
READS_PER_SECOND = 200
MANY = "generate_series(1, 100000000000) i"
HALVES = "(SELECT i % 2 k, i FROM generate_series(1, 1000000) i)"
SLOW_PATTERN = "'([0-9a-f]{1,200}){1,100}[x-z]'"
COUNT = "SELECT count(*) FROM"
STATEMENTS = {
    "filtered cross join": f"""{COUNT} generate_series(1, 1000000) a, generate_series(1, 1000000) b
        WHERE a + b = 0""",
    "join of tables": f"{COUNT} items a, items b, items c WHERE a.n < b.n AND b.n < c.n",
    "hash join with filter": f"""{COUNT} {HALVES} a JOIN {HALVES} b
        ON a.k = b.k AND a.i < b.i AND a.i > b.i""",
    "scalar function": f"{COUNT} {MANY} WHERE md5(repeat(i::text, 200)) = 'x'",
    "function over a table": f"{COUNT} items WHERE md5(repeat(n::text, 50000)) = 'x'",
    "aggregate": f"{COUNT} (SELECT i % 1000003 FROM {MANY} GROUP BY 1) g",
    "sort": f"{COUNT} (SELECT md5(i::text) FROM {MANY} ORDER BY 1 OFFSET 1) s",
    "sort of narrow rows": f"{COUNT} (SELECT i FROM {MANY} ORDER BY -i OFFSET 1) s",
    "sort by two keys": f"{COUNT} (SELECT i FROM {MANY} ORDER BY i % 1000, -i OFFSET 1) s",
    "aggregate that spills": f"{COUNT} (SELECT i FROM {MANY} GROUP BY 1) g",
    "window": f"""SELECT max(s)
        FROM (SELECT sum(i) OVER (ORDER BY i ROWS 100 PRECEDING) s FROM {MANY}) w""",
    "recursive query": f"WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n FROM r) {COUNT} r",
    "set-returning function": f"{COUNT} (SELECT generate_series(1, 100 + i % 2) FROM {MANY}) s",
    "LIKE": "SELECT repeat('a', 10000000) LIKE '%' || repeat('a', 100000) || 'b'",
    "regular expression": f"{COUNT} {MANY} WHERE repeat(md5(i::text), 1000) ~ {SLOW_PATTERN}",
    "huge value, regexp": f"SELECT repeat(md5('a'), 15000000) ~ {SLOW_PATTERN}",
    "huge value, functions": f"""{COUNT} {MANY}
        WHERE md5(upper(repeat(md5(i::text), 15000000) || 'x')) = 'x'""",
    "numeric functions": f"SELECT count(factorial(30000 + i % 2)) FROM {MANY}",
    "empty loop": "DO 'BEGIN LOOP END LOOP; END'",
    "write": f"INSERT INTO inserted SELECT i FROM {MANY} WHERE md5(i::text) LIKE '00%'",
    "COPY TO": f"COPY (SELECT i, i::text FROM {MANY}) TO STDOUT",
}


def start_limited(
    server: Server, statement: str, seconds: float
) -> contextlib.AbstractContextManager[Background]:
    commands = [f"SET statement_timeout = {1000 * seconds:.0f}", "\\timing on", statement]
    return background(*psql(server.port), "-o/dev/null", *(f"-c{text}" for text in commands))


def seconds_until_timeout(session: Background) -> float:
    session.child.wait()
    if "statement timeout" not in session.output():
        raise Failure(f"the statement did not time out:\n{session.output()}")
    return client_output.psql_timed(session.output())[0]


def read_percentiles(server: Server, rows: int, seconds: int) -> tuple[float, float]:
    reads = simple.read_item(rows, clients=1)
    times = reads.latencies_ms(server, seconds, READS_PER_SECOND, without_client_lag=True)
    return percentile(times, 50), percentile(times, 99)


def figures_of(server: Server, statement: str, rows: int, seconds: int) -> list[float]:
    with start_limited(server, statement, TIMEOUT_SECONDS) as session:
        late = seconds_until_timeout(session) - TIMEOUT_SECONDS
    before = server.cpu_seconds()
    time.sleep(AFTER_SECONDS)
    cpu_after = server.cpu_seconds() - before
    with (
        start_limited(server, statement, seconds + 0.4) as first,
        start_limited(server, statement, seconds + 0.4) as second,
    ):
        time.sleep(0.2)
        reads = read_percentiles(server, rows, seconds)
        first.child.wait()
        second.child.wait()
    return [round(1000 * late), round(1000 * cpu_after), *reads]


def measure(bench: Bench) -> None:
    rows, seconds = bench.scaled(ROWS), math.ceil(bench.seconds)
    header = ["statement", "late (ms)", "CPU after (ms)", "read p50 (ms)", "read p99 (ms)"]
    with (
        partita.start(bench.binary) as server,
        bench.table(f"Reads of {rows:,} rows, for {seconds} s each time.", *header) as table,
    ):
        load([server], simple.create_inserted, lambda s: simple.load_items(s, None, rows))
        table.add("none", "", "", *read_percentiles(server, rows, seconds))
        for name in filter(bench.wants, STATEMENTS):
            with bench.attempt(table, name):
                table.add(name, *figures_of(server, STATEMENTS[name], rows, seconds))


INTERRUPT = Part(
    "interrupt",
    "timeouts of heavy statements, and reads beside them",
    Kind.ALONE,
    list(STATEMENTS),
    measure,
    rounds=1,
    seconds=3,
)
