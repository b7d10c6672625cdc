"""TPC-H beside PostgreSQL, and two of its queries beside plain DataFusion."""

import contextlib
import re
import subprocess
from collections.abc import Iterator
from functools import partial
from pathlib import Path

from harness import partita
from harness.installation import CACHE, ROOT, WORKLOADS, python_programs
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import Partita
from harness.processes import Failure, run, temporary_folder
from harness.servers import Server, load
from harness.summary import Work

GENERATOR = "tpchgen-cli==4.0.0"
# The major version of the DataFusion in Cargo.toml.
DATAFUSION = "datafusion==55.0.0"
TABLES = ["region", "nation", "supplier", "customer", "part", "partsupp", "orders", "lineitem"]
QUERIES = {
    f"query {int(file.stem)}": file.read_text()
    for file in sorted((ROOT / "bench/tpch/queries").glob("*.sql"))
}
LOADING, INDEXING = "loading all tables", "CREATE INDEX, both"
INDEXES = "CREATE INDEX ON lineitem (l_partkey, l_suppkey); CREATE INDEX ON orders (o_custkey);"
SCANS = ["query 1", "query 6"]
AFTER_RESTART = "first queries after a restart"


def data_files(scale_factor: float) -> Path:
    """The folder of the generated tables, which stays in the cache."""
    folder = CACHE / f"tpch-{scale_factor:g}"
    if not (folder / "complete").exists():
        generator = python_programs(GENERATOR) / "tpchgen-cli"
        folder.mkdir(parents=True, exist_ok=True)
        with temporary_folder() as generated:
            run(generator, "--scale-factor", f"{scale_factor:g}", "--output-dir", generated)
            for table in TABLES:
                with (
                    (generated / f"{table}.tbl").open("rb") as lines,
                    (folder / table).open("wb") as copy,
                ):
                    # COPY would take the delimiter that ends each line for another column.
                    copy.writelines(line.removesuffix(b"|\n") + b"\n" for line in lines)
        (folder / "complete").touch()
    return folder


def create_tables(server: Server) -> None:
    schema = (ROOT / "bench/tpch/schema.sql").read_text()
    if not isinstance(server, Partita):
        schema = re.sub(r"^\) PARTITION BY .*;$", ");", schema, flags=re.MULTILINE)
    server.sql(schema)


def copy_script(folder: Path, tables: list[str]) -> str:
    return "".join(f"\\copy {table} FROM '{folder / table}' (DELIMITER '|')\n" for table in tables)


def run_script(script: str, server: Server, _seconds: float) -> Work:
    return server.timed(script)


def compare(bench: Bench) -> None:
    steps = {LOADING: copy_script(data_files(bench.scale), TABLES), INDEXING: INDEXES}
    with bench.pair() as servers:
        with bench.comparison(f"Scale factor {bench.scale:g}.", servers, True) as comparison:
            load(servers, create_tables)
            for name, script in steps.items():
                if bench.wants(name):
                    step = Measure(name, partial(run_script, script), is_repeatable=False)
                    bench.measure(comparison, step)
                else:
                    load(servers, partial(Server.sql, script=script))
                if bench.failures:
                    return
            load(servers, lambda server: server.sql("VACUUM ANALYZE"))
            for name, query in QUERIES.items():
                bench.measure(comparison, Measure(name, partial(run_script, query)))
            comparison.add_geometric_mean(list(QUERIES))
        if bench.wants(AFTER_RESTART):
            if bench.flame_graph:
                raise Failure("a restart has no flame graph")
            measure_restarts(bench, [server for server in servers if isinstance(server, Partita)])


def measure_restarts(bench: Bench, servers: list[Partita]) -> None:
    """After a restart the column cache is empty."""

    def first_query_ms(server: Partita, query: str) -> float:
        server.restart()
        return 1000 * server.timed(query).seconds

    names = [server.name for server in servers]
    with bench.table("Memory, and an empty column cache.", "measure", *names) as table:
        table.add("peak resident memory (MB)", *(s.resident_megabytes(peak=True) for s in servers))
        for name in SCANS:
            times = [first_query_ms(server, QUERIES[name]) for server in servers]
            table.add(f"{name} as the first statement after a restart (ms)", *times)


class Library(Server):
    """A program that takes a line with a statement, and answers a line with its seconds."""

    def __init__(self, name: str, child: subprocess.Popen[str]) -> None:
        super().__init__(name)
        self._child = child

    def pids(self) -> list[int]:
        return [self._child.pid]

    def timed(self, script: str, count: int = 1) -> Work:
        assert self._child.stdin and self._child.stdout
        with contextlib.suppress(BrokenPipeError):
            print(" ".join(script.split()), file=self._child.stdin, flush=True)
        if not (seconds := self._child.stdout.readline()):
            raise Failure(f"{self.name} has exited")
        return Work(count, float(seconds))


@contextlib.contextmanager
def start_library(name: str, *command: str | Path) -> Iterator[Library]:
    with subprocess.Popen(
        command,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as child:
        try:
            yield Library(name, child)
        finally:
            child.kill()


def compare_with_datafusion(bench: Bench) -> None:
    scale_factor = bench.scale / 10
    folder = data_files(scale_factor)
    script = copy_script(folder, ["lineitem"]) + "VACUUM ANALYZE"
    program = python_programs(DATAFUSION) / "python", WORKLOADS / "datafusion_queries.py"
    with (
        partita.start(bench.binary) as server,
        start_library("DataFusion", *program, folder / "lineitem") as plain,
    ):
        load([server], create_tables, lambda server: server.sql(script))
        caption = f"Scale factor {scale_factor:g}."
        with bench.comparison(caption, [server, plain], as_times=True) as comparison:
            for name in SCANS:
                bench.measure(comparison, Measure(name, partial(run_script, QUERIES[name])))


TPCH = Part(
    "tpch",
    "TPC-H's 22 queries and their answers; --scale is the scale factor",
    Kind.VERSUS,
    [LOADING, INDEXING, *QUERIES, AFTER_RESTART],
    compare,
    rounds=3,
)
OVERHEAD = Part(
    "datafusion",
    "two TPC-H queries against plain DataFusion on rows in memory",
    Kind.VARIANTS,
    SCANS,
    compare_with_datafusion,
    rounds=10,
)
