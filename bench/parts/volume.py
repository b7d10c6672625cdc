"""Loads, scans and reads a table that is several times as large as its server's memory."""

import contextlib
import os
from collections.abc import Sequence
from functools import partial

from harness.cgroup import Entrance
from harness.measure import Measure
from harness.part import MEMORY_MB_LEAST, Bench, Kind, Part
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
READS = {"random reads by key": events.BY_KEY, "random reads by UUID": events.BY_UUID}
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
                if bench.wants(name):
                    step = Measure(name, partial(run_script, script), is_repeatable=False)
                    bench.measure(comparison, step)
                else:
                    load(servers, partial(Server.sql, script=script))
                if bench.failures:
                    return
            load(servers, lambda server: server.sql("VACUUM ANALYZE events"))
            scan = partial(run_script, events.GROUP_BY)
            cold = Measure(COLD, scan, lambda server: empty_caches(server, entrances[server]))
            hour = Measure(HOUR, partial(run_script, events.one_hour(rows // 2)))
            bench.measure(comparison, cold, Measure(REPEATED, scan), hour)
        if bench.wants(DISK):
            sizes = [server.disk_megabytes(without=LOG_FOLDERS) for server in servers]
            compare_megabytes(bench, "With indexes and without logs.", DISK, servers, sizes)
        bench.compare(f"{CLIENTS} clients.", servers, *(reads(name, rows) for name in READS))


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
    [INDEXED, WRITTEN, LOADING, INDEXING, COLD, REPEATED, HOUR, DISK, *READS],
    compare,
    rounds=3,
    seconds=10,
)
