"""Schema changes that read all rows of a table which lies on two workers."""

from functools import partial

from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import TWO_WORKERS, Partita
from harness.servers import Server, load
from workloads import events

from parts.tpch import run_script

ROWS = 2_000_000
# Each change meets the table as the one before has left it.
CHANGES = {
    "a unique index without the partition key": "CREATE UNIQUE INDEX ON events (token)",
    "another type for a column": "ALTER TABLE events ALTER account TYPE bigint",
    "another type for the key": "ALTER TABLE events ALTER id TYPE int",
    "a copy of the database": "\\connect template1\nCREATE DATABASE copy TEMPLATE postgres",
}
DIGEST = "SELECT count(*), sum(id), sum(account), count(DISTINCT token) FROM events"


def compare(bench: Bench) -> None:
    rows = bench.scaled(ROWS, least=1000)

    def create(server: Server) -> None:
        clause = "WITH (partitions = 4)" if isinstance(server, Partita) else ""
        server.sql(f"{events.TABLE} {clause}")
        server.sql(f"\\copy events FROM '{events.data_file(rows)}'")

    events.data_file(rows)
    with bench.pair(TWO_WORKERS) as servers:
        load(servers, create)
        with bench.comparison(f"{rows:,} events.", servers, as_times=True) as comparison:
            for name, script in CHANGES.items():
                change, digest = partial(run_script, script), partial(Server.sql, script=DIGEST)
                bench.measure(comparison, Measure(name, change, check=digest, is_repeatable=False))


REWRITES = Part(
    "rewrites",
    "a global index, rewrites and a template's copy on two workers",
    Kind.VERSUS,
    list(CHANGES),
    compare,
)
