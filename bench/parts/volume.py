"""Loads, scans and reads a table that is several times as large as its server's memory."""

import contextlib
import os
from collections.abc import Mapping, Sequence
from functools import partial

from harness import partita
from harness.cgroup import Entrance
from harness.comparison import Comparison
from harness.measure import Measure
from harness.part import MEMORY_MB_LEAST, Bench, Kind, Part
from harness.partita import Partita
from harness.pgbench import Load
from harness.processes import Failure
from harness.servers import Server, await_quiet, load
from workloads import events

from parts.tpch import run_script

ROWS = 10_000_000
MEMORY_MB = 1024
CLIENTS = 16
INDEXED = "COPY with the indexes in place"
WRITTEN = "bytes written by that COPY"
LOADING = "COPY with only the key"
INDEXING = "CREATE INDEX, both"
COLD = "GROUP BY, cold"
REPEATED = "GROUP BY, repeated"
HOUR = "one hour of rows"
DISK = "disk space"
UPDATING = "UPDATE of three rows in ten"
UPDATED_DISK = "disk space after that"
INSERTING = "single INSERTs"
# They go on for so many times the length of a run, to meet several checkpoints and merges.
INSERTING_RUNS = 4
BY_UUID = "random reads by UUID"
READS = {"random reads by key": events.BY_KEY, BY_UUID: events.BY_UUID}
AMPLIFICATION = "bytes that a node writes for a byte of values"
LOG_FOLDERS = {"log", "journal", "pg_wal"}


def compare(bench: Bench) -> None:
    rows = bench.scaled(ROWS, least=1000)
    megabytes = bench.scaled(MEMORY_MB, MEMORY_MB_LEAST)
    copy = f"\\copy events FROM '{events.data_file(rows)}'"
    steps = {LOADING: copy, INDEXING: events.INDEXES}
    caption = f"{rows:,} events; each server has {megabytes:,} MB of memory."
    with bench.limited_pair(megabytes) as entrances:
        servers = list(entrances)
        if bench.wants(INDEXED, WRITTEN):
            compare_indexed_loads(bench, caption, servers, copy)
        with bench.comparison(caption, servers, as_times=True) as comparison:
            load(servers, lambda server: server.sql(events.TABLE))
            for name, script in steps.items():
                run_once(bench, comparison, name, script)
                if bench.failures:
                    return
            load(servers, lambda server: server.sql("VACUUM ANALYZE events"))
            bench.measure(comparison, *scans(entrances, rows))
        compare_disks(bench, DISK, servers)
        bench.compare(f"{CLIENTS} clients.", servers, *(reads(name, rows) for name in READS))
        compare_changes(bench, caption, servers, rows)


def compare_changes(bench: Bench, caption: str, servers: Sequence[Server], rows: int) -> None:
    """Updates rows all over the table, and then adds others one by one."""
    update = "UPDATE events SET amount = amount + 1 WHERE account % 10 < 3"
    with bench.comparison(caption, servers, as_times=True) as comparison:
        bench.measure(
            comparison, Measure(UPDATING, partial(run_script, update), is_repeatable=False)
        )
    if bench.wants(UPDATED_DISK):
        steps = [] if bench.wants(UPDATING) else [partial(Server.sql, script=update)]
        load(servers, *steps, lambda server: server.sql("VACUUM events"))
        compare_disks(bench, UPDATED_DISK, servers)
    clients = Load(events.insert(rows), CLIENTS)
    inserts = Measure(
        INSERTING,
        lambda server, seconds: clients.run(server, INSERTING_RUNS * seconds),
        set_up=lambda server: server.sql("CREATE SEQUENCE keys"),
        is_repeatable=False,
    )
    bench.compare(f"{CLIENTS} clients.", servers, inserts)


def compare_by_uuid(bench: Bench) -> None:
    """Partita spreads the table over hash partitions, so no two neighbouring rows are alike."""
    rows = bench.scaled(ROWS, least=1000)
    megabytes = bench.scaled(MEMORY_MB, MEMORY_MB_LEAST)
    copy = f"\\copy events FROM '{events.data_file(rows)}'"
    caption = f"{rows:,} events; each server has {megabytes:,} MB of memory."

    def create(server: Server) -> None:
        clause = "WITH (partitions = 8)" if isinstance(server, Partita) else ""
        server.sql(f"{events.UUID_TABLE} {clause}")

    with bench.limited_pair(megabytes) as entrances:
        servers = list(entrances)
        load(servers, create)
        with bench.comparison(caption, servers, as_times=True) as comparison:
            run_once(bench, comparison, LOADING, copy)
            if bench.failures:
                return
            load(servers, lambda server: server.sql("VACUUM ANALYZE events"))
            bench.measure(comparison, *scans(entrances, rows))
        compare_disks(bench, DISK, servers)
        bench.compare(f"{CLIENTS} clients.", servers, reads(BY_UUID, rows))


def measure_nodes(bench: Bench) -> None:
    """Each of three nodes has a copy of all rows. The bytes include the work after the load."""
    rows = bench.scaled(ROWS, least=1000)
    options = ["--memory-mb", str(bench.scaled(MEMORY_MB, MEMORY_MB_LEAST) // 2)]
    with partita.start(bench.binary, partita.THREE_NODES, options) as server:
        server.sql(f"{events.TABLE}; {events.INDEXES}")
        before = server.written_megabytes()
        load([server], partial(Server.sql, script=f"\\copy events FROM '{events.data_file(rows)}'"))
        written = (server.written_megabytes() - before) / len(server.processes)
    with bench.table(f"{rows:,} events with both indexes.", "measure", "MB", "ratio") as table:
        table.add(AMPLIFICATION, round(written), written * 2**20 / (rows * events.VALUE_BYTES))


def run_once(bench: Bench, comparison: Comparison, name: str, script: str) -> None:
    """Runs a step that later measures need, whether or not it is selected itself."""
    if bench.wants(name):
        bench.measure(comparison, Measure(name, partial(run_script, script), is_repeatable=False))
    else:
        load(comparison.servers, partial(Server.sql, script=script))


def scans(entrances: Mapping[Server, Entrance], rows: int) -> list[Measure]:
    scan = partial(run_script, events.GROUP_BY)
    cold = Measure(COLD, scan, lambda server: empty_caches(server, entrances[server]))
    hour = Measure(HOUR, partial(run_script, events.one_hour(rows // 2)))
    return [cold, Measure(REPEATED, scan), hour]


def compare_disks(bench: Bench, name: str, servers: Sequence[Server]) -> None:
    if bench.wants(name):
        sizes = [server.disk_megabytes(without=LOG_FOLDERS) for server in servers]
        compare_megabytes(bench, "With indexes and without logs.", name, servers, sizes)


def compare_indexed_loads(bench: Bench, caption: str, servers: Sequence[Server], copy: str) -> None:
    """Loads a table that has its indexes, and drops it. The bytes include the work that follows."""
    load(servers, lambda server: server.sql(f"{events.TABLE}; {events.INDEXES}"))
    before = [server.written_megabytes() for server in servers]
    if bench.wants(INDEXED):
        with bench.comparison(caption, servers, as_times=True) as comparison:
            bench.measure(
                comparison, Measure(INDEXED, partial(run_script, copy), is_repeatable=False)
            )
        load(servers)
    else:
        load(servers, partial(Server.sql, script=copy))
    if bench.wants(WRITTEN):
        written = [
            now.written_megabytes() - then for now, then in zip(servers, before, strict=True)
        ]
        compare_megabytes(bench, "With logs.", WRITTEN, servers, written)
    load(servers, lambda server: server.sql("DROP TABLE events"))


def empty_caches(server: Server, entrance: Entrance) -> None:
    """Restarts a server in its cgroup, and drops its files from the operating system's cache."""
    with entrance():
        server.restart()
    await_quiet([server])
    for path in server.folder().rglob("*"):
        with contextlib.suppress(FileNotFoundError, IsADirectoryError), path.open("rb") as file:
            # Linux drops only pages that have been written.
            os.fdatasync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def compare_megabytes(
    bench: Bench, caption: str, name: str, servers: Sequence[Server], megabytes: Sequence[int]
) -> None:
    if bench.flame_graph:
        raise Failure("a size has no flame graph")
    ours, theirs = megabytes
    header = ["measure", *(f"{server.name} (MB)" for server in servers), "ratio"]
    with bench.table(caption, *header) as table:
        table.add(name, ours, theirs, theirs / max(ours, 1))


def reads(name: str, rows: int) -> Measure:
    def last_row(server: Server) -> str:
        if not (row := server.sql(READS[name], id=rows)):
            raise Failure(f"{server.name} does not find event {rows}")
        return row

    clients = Load(f"\\set id random(1, {rows})\n{READS[name]}", CLIENTS)
    return Measure(name, clients.run, check=last_row)


VOLUME = Part(
    "volume",
    "one table that outgrows memory; --scale multiplies both (needs a memory cgroup)",
    Kind.VERSUS,
    [
        *(INDEXED, WRITTEN, LOADING, INDEXING, COLD, REPEATED, HOUR, DISK),
        *(*READS, UPDATING, UPDATED_DISK, INSERTING),
    ],
    compare,
    rounds=3,
    seconds=10,
)
UUID_KEY = Part(
    "uuid-key",
    "the table of `volume` with its UUID as the key, and no index (needs a memory cgroup)",
    Kind.VERSUS,
    [LOADING, COLD, REPEATED, HOUR, DISK, BY_UUID],
    compare_by_uuid,
    rounds=3,
    seconds=10,
)
REPLICATED_LOAD = Part(
    "replicated-load",
    "what three nodes write for the indexed load of `volume`",
    Kind.ALONE,
    [AMPLIFICATION],
    measure_nodes,
)
