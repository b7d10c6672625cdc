"""The largest tables: TPC-H beside DuckDB, and how costs change with ten times the rows."""

import re
import shlex
from functools import partial
from pathlib import Path

from harness import cgroup, partita, postgres
from harness.installation import ROOT, WORKLOADS, python_programs
from harness.measure import Measure
from harness.part import MEMORY_MB_LEAST, Bench, Kind, Part
from harness.processes import seconds_of, temporary_folder
from harness.servers import Server, load
from workloads import events

from parts import tpch, volume

DUCKDB = "duckdb==2.0.1"
SCALE_FACTOR, TPCH_MEMORY_MB = 10, 4096
TENFOLD_MEMORY_MB = 2048
DISK = "disk space beside PostgreSQL"
TENFOLD_MEASURES = [
    "COPY, for a million rows",
    "cold GROUP BY, for a million rows",
    "restart after a kill",
    "DROP TABLE",
]


def load_tpch(folder: Path, server: Server) -> None:
    tpch.create_tables(server)
    server.sql(f"{tpch.copy_script(folder, tpch.TABLES)}{tpch.INDEXES} VACUUM ANALYZE")


def load_duckdb(folder: Path, server: Server) -> None:
    """DuckDB gets no keys and no indexes, which its queries would not use."""
    schema = re.sub(r"^--.*\n", "", (ROOT / "bench/tpch/schema.sql").read_text())
    server.timed(re.sub(r",\s+PRIMARY KEY \(.*\)| PRIMARY KEY| PARTITION BY [^;]*", "", schema))
    for table in tpch.TABLES:
        server.timed(f"COPY {table} FROM '{folder / table}' (DELIMITER '|', HEADER false)")
    server.timed("CHECKPOINT")


def compare_with_duckdb(bench: Bench) -> None:
    """Each query runs once. Its answer is not compared, which the part `tpch` does."""
    megabytes = bench.scaled(TPCH_MEMORY_MB, MEMORY_MB_LEAST)
    folder = tpch.data_files(SCALE_FACTOR * bench.scale)
    caption = f"Scale factor {SCALE_FACTOR * bench.scale:g}; each has {megabytes:,} MB of memory."
    program = [python_programs(DUCKDB) / "python", WORKLOADS / "duckdb_queries.py"]
    with (
        cgroup.limited("partita", megabytes) as ours,
        cgroup.limited("duckdb", megabytes) as theirs,
        temporary_folder() as files,
        cgroup.started(ours, partita.start(bench.binary)) as server,
    ):
        load([server], partial(load_tpch, folder))
        if bench.wants(*tpch.QUERIES):
            command: list[str | Path] = [*program, files / "tpch.duckdb", str(megabytes * 3 // 4)]
            with cgroup.started(theirs, tpch.start_library("DuckDB", *command)) as duckdb:
                load_duckdb(folder, duckdb)
                with bench.comparison(caption, [server, duckdb], as_times=True) as comparison:
                    for name, query in tpch.QUERIES.items():
                        run = partial(tpch.run_script, query)
                        bench.measure(comparison, Measure(name, run, is_repeatable=False))
                    comparison.add_geometric_mean(list(tpch.QUERIES))
        if bench.wants(DISK):
            with postgres.start() as other:
                load([other], partial(load_tpch, folder))
                volume.compare_disks(bench, DISK, [server, other])


def costs(bench: Bench, repeats: int) -> list[float]:
    """The seconds of `TENFOLD_MEASURES` for the events of `volume`, repeated with new keys."""
    rows = bench.scaled(volume.ROWS, least=1000)
    millions = repeats * rows / 1e6
    renumber = ["awk", r'{ print NR substr($0, index($0, "\t")) }']
    program = shlex.join([*renumber, *[str(events.data_file(rows))] * repeats]).replace("'", "''")
    with (
        cgroup.limited("partita", bench.scaled(TENFOLD_MEMORY_MB, MEMORY_MB_LEAST)) as entrance,
        cgroup.started(entrance, partita.start(bench.binary)) as server,
    ):
        server.sql(events.TABLE)
        copy = server.timed(f"\\copy events FROM PROGRAM '{program}'").seconds
        (process,) = server.processes
        process.kill()
        with entrance():
            restart = seconds_of(process.start)
        restart += server.timed(events.BY_KEY.replace(":id", str(rows))).seconds
        load([server], volume.await_splits, partial(Server.sql, script="ANALYZE events"))
        volume.empty_caches(server, entrance)
        scan = server.timed(events.GROUP_BY).seconds
        drop = server.timed("DROP TABLE events").seconds
    return [copy / millions, scan / millions, restart, drop]


def measure_tenfold(bench: Bench) -> None:
    rows = bench.scaled(volume.ROWS, least=1000)
    header = ["measure", f"{rows:,} rows (ms)", f"{10 * rows:,} rows (ms)", "factor"]
    with bench.table("The kill follows the COPY at once.", *header) as table:
        for name, few, many in zip(
            TENFOLD_MEASURES, costs(bench, 1), costs(bench, 10), strict=True
        ):
            if bench.wants(name):
                table.add(name, 1000 * few, 1000 * many, many / few)


LARGE_TPCH = Part(
    "large-tpch",
    "TPC-H at scale factor 10 with 4 GB, beside DuckDB (needs a memory cgroup)",
    Kind.VARIANTS,
    [*tpch.QUERIES, DISK],
    compare_with_duckdb,
)
TENFOLD = Part(
    "tenfold",
    "100 million events against 10 million, with 2 GB (needs a memory cgroup)",
    Kind.ALONE,
    TENFOLD_MEASURES,
    measure_tenfold,
)
