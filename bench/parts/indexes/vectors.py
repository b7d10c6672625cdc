"""Vector search beside PostgreSQL 18 with pgvector. The true neighbours come from NumPy."""

import contextlib
import json
import math
import subprocess
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from harness import partita, postgres
from harness.installation import CACHE, WORKLOADS, newer_postgres, python_programs
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.processes import Failure, run
from harness.servers import Server, await_quiet
from harness.summary import Work

PACKAGES = "numpy==2.4.6", "psycopg[binary]==3.3.11"
DATA_PACKAGES = "onnxruntime==1.32.0", "tokenizers==0.22.1", "huggingface-hub==0.36.0"
# For each data set its operator and its operator class.
DATA = {
    "images": ("<->", "vector_l2_ops"),
    "glosses": ("<=>", "vector_cosine_ops"),
    "clusters": ("<->", "vector_l2_ops"),
}
# pgvector builds in memory, and in parallel however small its heap is.
SETTINGS = ["--maintenance_work_mem=2GB", "--min_parallel_table_scan_size=0"]
PARTITIONS = {"whole": 1, "spread": 16}
RECALLS = 0.95, 0.99
DEFAULT_WIDTH, WIDTH_MIN, WIDTH_MAX = 40, 10, 1_000
ALL_TAGS = 1_000
# Longer than old versions are kept, so that their nodes have left the graphs.
HORIZON_SECONDS = 20


class Searched(NamedTuple):
    queries: int
    seconds: float
    recall: float
    p99: float


class Client:
    """The process of `workloads/vector_client.py`. PostgreSQL has only the table `whole`."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self._process = process
        self._recalls: dict[tuple[Server, str, int], float] = {}

    def call(self, *call: str | float) -> Any:
        assert self._process.stdin and self._process.stdout
        print(json.dumps(call), file=self._process.stdin, flush=True)
        if not (answer := self._process.stdout.readline()):
            raise Failure(f"the client has failed in {call}")
        return json.loads(answer)

    def search(
        self, server: Server, table: str, width: int, seconds: float = 0, tags: int = ALL_TAGS
    ) -> Searched:
        return Searched(*self.call("search", server.port, own(server, table), width, tags, seconds))

    def recall(self, server: Server, table: str, width: int) -> float:
        key = server, own(server, table), width
        if key not in self._recalls:
            self._recalls[key] = self.search(*key).recall
        return self._recalls[key]

    def width_for(self, server: Server, table: str, recall: float) -> int:
        """The least `hnsw.ef_search` that gives a recall, within a tenth."""
        low = high = WIDTH_MIN
        while self.recall(server, table, high) < recall:
            if high == WIDTH_MAX:
                raise Failure(f"{server.name} does not reach a recall of {recall}")
            low, high = high, min(2 * high, WIDTH_MAX)
        while high > 1.1 * low and high > low + 1:
            middle = round(math.sqrt(low * high))
            is_enough = self.recall(server, table, middle) >= recall
            low, high = (low, middle) if is_enough else (middle, high)
        return high


def own(server: Server, table: str) -> str:
    return "whole" if isinstance(server, postgres.Postgres) else table


@contextlib.contextmanager
def client_of(name: str, scale: float) -> Iterator[Client]:
    folder, python = CACHE / "vectors" / name, python_programs(*PACKAGES) / "python"
    if not (folder / "queries.npy").exists():
        run(python_programs(*DATA_PACKAGES) / "python", WORKLOADS / "vector_data.py", name, folder)
    command = map(str, [python, WORKLOADS / "vector_client.py", folder, scale, DATA[name][0]])
    pipe = subprocess.PIPE
    with subprocess.Popen(list(command), stdin=pipe, stdout=pipe, text=True) as process:
        yield Client(process)


def fill(client: Client, server: Server, dimensions: int) -> None:
    server.sql("CREATE EXTENSION vector")
    for table in sorted({own(server, table) for table in PARTITIONS}):
        is_plain = isinstance(server, postgres.Postgres)
        layout = "" if is_plain else f"WITH (partitions = {PARTITIONS[table]})"
        columns = f"id int PRIMARY KEY, tag int, v vector({dimensions})"
        server.sql(f"CREATE TABLE {table} ({columns}) {layout}")
        client.call("load", server.port, table)
    server.sql("VACUUM ANALYZE; CHECKPOINT;")


def searches(client: Client, name: str, table: str, widths: dict[Server, int]) -> Measure:
    def search(server: Server, seconds: float) -> Work:
        return Work(*client.search(server, table, widths.get(server, DEFAULT_WIDTH), seconds)[:2])

    return Measure(name, search)


def compare_speed(bench: Bench, name: str, client: Client, servers: list[Server]) -> None:
    def build(server: Server, table: str) -> Work:
        return server.timed(f"CREATE INDEX ON {table} USING hnsw (v {DATA[name][1]})")

    rows, dimensions = client.call("shape")
    for server in servers:
        fill(client, server, dimensions)
    await_quiet(servers, window_seconds=1, limit_seconds=120)
    caption = f"{name}: {rows:,} rows of {dimensions} dimensions. One client, the 10 nearest."
    with bench.comparison(caption, servers, True) as comparison:
        comparison.add(searches(client, "exact search", "whole", {}))
        comparison.add(
            Measure("index build", lambda it, _: build(it, "whole"), is_repeatable=False)
        )
        build(servers[0], "spread")
        for table, partitions in PARTITIONS.items():
            for recall in RECALLS:
                widths = {server: client.width_for(server, table, recall) for server in servers}
                shown = " and ".join(map(str, widths.values()))
                title = f"recall {recall}, partitions: {partitions}, ef_search {shown}"
                comparison.add(searches(client, title, table, widths))


def compare_recall(bench: Bench, name: str, client: Client, servers: list[Server]) -> None:
    def add(title: str, table: str, tags: int, among: list[Server]) -> None:
        all_found = [client.search(it, table, DEFAULT_WIDTH, bench.seconds, tags) for it in among]
        cells: list[str | float] = []
        for found in all_found:
            cells += [f"{found.recall:.3f}", 1e3 * found.seconds / found.queries, 1e3 * found.p99]
        figures.add(title, *cells)

    ours, theirs = servers
    memory = ours.sql("SELECT sum(bytes) FROM partita.vector_indexes WHERE index::text ~ 'whole'")
    sizes = [
        int(size) >> 20 for size in (memory, theirs.sql("SELECT pg_relation_size('whole_v_idx')"))
    ]
    caption = f"{name} at default settings. The indexes take {sizes[0]} and {sizes[1]} MB."
    header = [f"{it.name} {what}" for it in servers for what in ("recall", "ms", "p99 ms")]
    with bench.table(caption, "search", *header) as figures:
        for table, among in ("whole", servers), ("spread", [ours]):
            for tags in ALL_TAGS, 100, 10, 1:
                add(f"{tags / 10:g} % pass, partitions: {PARTITIONS[table]}", table, tags, among)
        ours.sql("DELETE FROM whole WHERE id % 2 = 0")
        time.sleep(HORIZON_SECONDS)
        ours.sql("INSERT INTO whole SELECT * FROM spread WHERE id % 2 = 0")
        await_quiet(servers, window_seconds=1, limit_seconds=600)
        add("after half the rows were replaced", "whole", ALL_TAGS, [ours])


def compare(bench: Bench) -> None:
    for name in filter(bench.wants, DATA):
        with (
            client_of(name, bench.scale) as client,
            partita.start(bench.binary) as ours,
            postgres.start(settings=SETTINGS, program=newer_postgres) as theirs,
        ):
            compare_speed(bench, name, client, [ours, theirs])
            compare_recall(bench, name, client, [ours, theirs])


VECTORS = Part(
    "vectors", "vector search beside pgvector", Kind.VARIANTS, list(DATA), compare, rounds=3
)
