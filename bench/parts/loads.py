"""Statements that write many rows of a table with indexes, and index builds."""

from collections.abc import Callable
from functools import partial

from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import Partita
from harness.pgbench import Load
from harness.processes import temporary_folder
from harness.servers import Server
from harness.summary import Work

COPY, VALUES = "COPY (rows)", "INSERT of 1,000 rows"
SELECT, UPDATE = "INSERT … SELECT (rows)", "UPDATE (rows)"
INDEX, GLOBAL_INDEX = "CREATE INDEX (rows)", "CREATE UNIQUE INDEX, global (rows)"

TABLE = "CREATE TABLE events (id bigserial PRIMARY KEY, account int, code bigint, note text)"
INDEXED = f"{TABLE}; CREATE INDEX ON events (account); CREATE INDEX ON events (code);"
ACCOUNTS = 10_000
# The codes are a permutation of the rows, so that they arrive in no order.
FACTOR, PRIME = 48_271, 2_147_483_647


def generated(rows: int) -> str:
    return f"""INSERT INTO events SELECT i, i % {ACCOUNTS}, i * {FACTOR}::bigint % {PRIME},
        'note ' || i FROM generate_series(1, {rows}) i;"""


def measure(
    name: str, before: Callable[[Server], str], run: Callable[[Server, float], Work]
) -> Measure:
    return Measure(
        name,
        run,
        set_up=lambda server: server.sql(before(server)),
        tear_down=lambda server: server.sql("DROP TABLE events"),
    )


def once(statement: str, rows: int) -> Callable[[Server, float], Work]:
    return lambda server, _: server.timed(statement, rows)


def partitioned(rows: int, server: Server) -> str:
    """A unique index that lacks the partition key is global."""
    clause = "WITH (partitions = 8)" if isinstance(server, Partita) else ""
    return f"{TABLE} {clause}; {generated(rows)}"


def compare(bench: Bench) -> None:
    many, some = bench.scaled(500_000), bench.scaled(50_000)
    values = ", ".join(f"({n * 7 % ACCOUNTS}, {n * FACTOR}, 'note {n}')" for n in range(1000))
    insert = Load(f"INSERT INTO events (account, code, note) VALUES {values};", clients=1)
    with temporary_folder() as folder, bench.pair() as servers:
        file = folder / "events.tsv"
        lines = (f"{n}\t{n % ACCOUNTS}\t{n * FACTOR % PRIME}\tnote {n}\n" for n in range(many))
        file.write_text("".join(lines))
        bench.compare(
            f"One client. COPY and index builds have {many:,} rows, the others {some:,}.",
            servers,
            measure(COPY, lambda _: INDEXED, once(f"\\copy events FROM '{file}'", many)),
            measure(VALUES, lambda _: INDEXED, insert.run),
            measure(SELECT, lambda _: INDEXED, once(generated(some), some)),
            measure(
                UPDATE,
                lambda _: INDEXED + generated(some),
                once("UPDATE events SET account = account + 1", some),
            ),
            measure(
                INDEX,
                lambda _: f"{TABLE}; {generated(many)}",
                once("CREATE INDEX ON events (code)", many),
            ),
            measure(
                GLOBAL_INDEX,
                partial(partitioned, many),
                once("CREATE UNIQUE INDEX ON events (code)", many),
            ),
        )


LOADS = Part(
    "loads",
    "large writes to a table with indexes, and index builds",
    Kind.VERSUS,
    [COPY, VALUES, SELECT, UPDATE, INDEX, GLOBAL_INDEX],
    compare,
    rounds=3,
    seconds=1,
)
