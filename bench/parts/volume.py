"""Loads, scans and reads a table that is several times as large as its server's memory."""

import contextlib
import os
import shlex
import shutil
import statistics
import time
from collections.abc import Mapping, Sequence
from functools import partial

from harness import cgroup, client_output, machine, partita
from harness.cgroup import Entrance
from harness.comparison import Comparison
from harness.measure import Measure
from harness.part import MEMORY_MB_LEAST, Bench, Kind, Part
from harness.partita import Partita
from harness.pgbench import Load
from harness.processes import Failure, seconds_of, wait_until
from harness.servers import Server, await_quiet, load
from harness.summary import Work, percentile
from workloads import events

from parts.scaling import PLANS
from parts.tpch import run_script

ROWS = 10_000_000
MEMORY_MB = 1024
CLIENTS = 16
# The indexed load has so many statements, which show whether it slows as the table grows.
COPIES = 10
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
REBUILDING = "rebuilding a node under writes"
# The writes go on for longer than the rebuild.
REBUILD_SECONDS, INSERTS_PER_SECOND = 20, 500
GROWING = "growing from three nodes to six"
STEADY = "random UPDATEs by key"
# The cluster looks at the sizes of its tables more often than this.
SPLIT_PAUSE_SECONDS = 5
LOG_FOLDERS = {"log", "journal", "pg_wal"}


def set_up(bench: Bench) -> tuple[int, int, str, str]:
    """The rows, each server's megabytes, the command that loads the rows, and a caption."""
    rows = bench.scaled(ROWS, least=1000)
    megabytes = bench.scaled(MEMORY_MB, MEMORY_MB_LEAST)
    copy = f"\\copy events FROM '{events.data_file(rows)}'"
    return rows, megabytes, copy, f"{rows:,} events; each server has {megabytes:,} MB of memory."


def compare(bench: Bench) -> None:
    rows, megabytes, copy, caption = set_up(bench)
    steps = {LOADING: copy, INDEXING: events.INDEXES}
    with bench.limited_pair(megabytes) as entrances:
        servers = list(entrances)
        if bench.wants(INDEXED, WRITTEN):
            compare_indexed_loads(bench, caption, servers, rows)
        with bench.comparison(caption, servers, as_times=True) as comparison:
            load(servers, lambda server: server.sql(events.TABLE))
            for name, script in steps.items():
                run_once(bench, comparison, name, script)
                if bench.failures:
                    return
            load(servers, await_splits, lambda server: server.sql("VACUUM ANALYZE events"))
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
    rows, megabytes, copy, caption = set_up(bench)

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


def measure_updates(bench: Bench) -> None:
    """Each round is one row of the table, so a trend shows."""
    rows, megabytes, copy, caption = set_up(bench)
    clients = Load(f"\\set id random(1, {rows})\n{events.UPDATE}", CLIENTS)
    with (
        cgroup.limited("partita", megabytes) as entrance,
        cgroup.started(entrance, partita.start(bench.binary)) as server,
    ):
        server.sql(f"{events.TABLE}; {events.INDEXES}")
        load([server], partial(Server.sql, script=copy), await_splits)
        header = ["seconds", "1/s", "CPU (µs)", "written (kB)", "memory (MB)", "disk (MB)"]
        with bench.table(caption, *header, "fixed loop (ms)") as table:
            for number in range(1, bench.rounds + 1):
                cpu, written = server.cpu_seconds(), server.written_megabytes()
                with machine.timed_loops() as loops_ms:
                    work = clients.run(server, bench.seconds)
                cpu_each = 1e6 * (server.cpu_seconds() - cpu) / work.count
                written_each = 1024 * (server.written_megabytes() - written) / work.count
                sizes = server.resident_megabytes(), server.disk_megabytes(without=LOG_FOLDERS)
                elapsed = f"{number * bench.seconds:.0f}"
                loop_ms = statistics.mean(loops_ms)
                table.add(elapsed, work.rate, cpu_each, written_each, *sizes, loop_ms)


def measure_nodes(bench: Bench) -> None:
    """Each of three nodes has a copy of all rows. The bytes include the work after the load."""
    rows, megabytes, copy, _ = set_up(bench)
    options = ["--memory-mb", str(megabytes // 2)]
    caption = f"{rows:,} events with both indexes."
    with partita.start(bench.binary, partita.THREE_NODES, options) as server:
        server.sql(f"{events.TABLE}; {events.INDEXES}")
        before, seconds = server.written_megabytes(), server.timed(copy).seconds
        load([server], await_splits)
        if bench.wants(AMPLIFICATION):
            written = (server.written_megabytes() - before) / len(server.processes)
            with bench.table(caption, "measure", "MB", "ratio") as table:
                ratio = written * 2**20 / (rows * events.VALUE_BYTES)
                table.add(AMPLIFICATION, round(written), ratio)
        if bench.wants(REBUILDING):
            with bench.table(caption, "measure", "MB", "MB/s", "p99 of INSERTs (ms)") as table:
                table.add(REBUILDING, *rebuild_last_node(server, rows))
        if bench.wants(GROWING):
            rebalance(server)
            load([server], await_splits)
            growth = seconds_of(partial(double, server, options))
            with bench.table(caption, "measure", "load (s)", "growth (s)", "share") as table:
                table.add(GROWING, seconds, growth, growth / seconds)


def rebuild_last_node(cluster: Partita, rows: int) -> tuple[int, float, float]:
    """Replaces its disk. The time runs from its start until the cluster is healthy again."""
    stored = cluster.disk_megabytes(without=LOG_FOLDERS) // len(cluster.processes)
    process, seconds = cluster.processes[-1], list[float]()

    def replace_once() -> None:
        if seconds:
            return time.sleep(0.02)
        process.kill()
        shutil.rmtree(cluster.folder() / str(len(cluster.processes) - 1))
        seconds.append(seconds_of(process.start) + seconds_of(cluster.await_health))

    cluster.sql("CREATE SEQUENCE keys")
    writers = Load(events.insert(rows), clients=4)
    times = writers.latencies_ms(cluster, REBUILD_SECONDS, INSERTS_PER_SECOND, replace_once)
    return stored, stored / seconds[0], percentile(times, 99)


def double(cluster: Partita, options: Sequence[str]) -> None:
    for _ in range(len(cluster.processes)):
        cluster.add("node", *options)
    cluster.await_health()
    rebalance(cluster)


def rebalance(cluster: Partita) -> None:
    """Approves plans until the workers lead even shares, and waits until the cluster is healthy."""
    while True:
        wait_until("the end of all plans", lambda: cluster.sql(PLANS).endswith("|0"))
        plan = cluster.sql("SELECT partita.plan_rebalance()")
        if cluster.sql(f"SELECT count(*) FROM partita.rebalance_steps WHERE plan = {plan}") == "0":
            break
        cluster.sql(f"SELECT partita.approve_plan({plan}); SELECT partita.wait_plan({plan})")
    cluster.await_health()


def await_splits(server: Server) -> None:
    """A table splits in rounds after its load, and its server is quiet between those."""
    seen = None
    while isinstance(server, Partita) and (plans := server.sql(PLANS)) != seen:
        seen = plans if plans.endswith("|0") else None
        time.sleep(SPLIT_PAUSE_SECONDS)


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


def compare_indexed_loads(bench: Bench, caption: str, servers: Sequence[Server], rows: int) -> None:
    """Loads a table that has its indexes, and drops it. The bytes include the work that follows."""
    times_ms: dict[Server, list[float]] = {}
    split_seconds: dict[Server, float] = {}

    def copy(server: Server, _seconds: float = 0) -> Work:
        times_ms[server] = client_output.psql_times_ms(server.sql(timed_copies(rows)))
        # The splits must not slow the other server's load.
        split_seconds[server] = seconds_of(partial(await_splits, server))
        return Work(1, sum(times_ms[server]) / 1000)

    load(servers, lambda server: server.sql(f"{events.TABLE}; {events.INDEXES}"))
    before = [server.written_megabytes() for server in servers]
    if bench.wants(INDEXED):
        with bench.comparison(caption, servers, as_times=True) as comparison:
            bench.measure(comparison, Measure(INDEXED, copy, is_repeatable=False))
        if len(times_ms) == 2:
            compare_copies(bench, times_ms, split_seconds)
        load(servers)
    else:
        load(servers, copy)
    if bench.wants(WRITTEN):
        written = [
            now.written_megabytes() - then for now, then in zip(servers, before, strict=True)
        ]
        compare_megabytes(bench, "With logs.", WRITTEN, servers, written)
    load(servers, lambda server: server.sql("DROP TABLE events"))


def timed_copies(rows: int) -> str:
    """A script for psql that loads the events in consecutive pieces, without a pause."""
    script = "\\timing on\n"
    for number in range(1, COPIES + 1):
        piece = ["split", f"--number=l/{number}/{COPIES}", str(events.data_file(rows))]
        program = shlex.join(piece).replace("'", "''")
        script += f"\\copy events FROM PROGRAM '{program}'\n"
    return script


def compare_copies(
    bench: Bench, times_ms: Mapping[Server, Sequence[float]], split_seconds: Mapping[Server, float]
) -> None:
    header = ["statement", *(f"{server.name} (ms)" for server in times_ms), "ratio"]
    with bench.table("Each statement of that load.", *header) as table:
        for number, (ours, theirs) in enumerate(zip(*times_ms.values(), strict=True), start=1):
            table.add(f"COPY {number}", ours, theirs, theirs / ours)
        table.add("the splits that follow", *(round(1000 * it) for it in split_seconds.values()))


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
    "what three nodes write for the indexed load of `volume`, a rebuild, and growth to six",
    Kind.ALONE,
    [AMPLIFICATION, REBUILDING, GROWING],
    measure_nodes,
)
LONG_UPDATES = Part(
    "long-updates",
    "rate, memory and disk use in an hour of updates to that table (needs a memory cgroup)",
    Kind.ALONE,
    [STEADY],
    measure_updates,
    rounds=12,
    seconds=300,
)
