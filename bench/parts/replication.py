"""Replicated nodes: how long a failover takes, and what they cost when idle."""

import signal
import statistics
import subprocess
import time
from collections.abc import Sequence

from harness import machine, partita
from harness.part import Bench, Kind, Part
from harness.partita import THREE_NODES, Deployment, Partita, Process
from harness.processes import Failure, wait_until
from harness.servers import psql
from harness.summary import Spread

# The signal, and how many nodes after the catalog's leader its victim is.
FAULTS = {
    f"{fault.name} of {victim}": (fault, offset)
    for fault in (signal.SIGKILL, signal.SIGSTOP)
    for offset, victim in enumerate(["the catalog's leader", "another node"])
}
PROBE = """CREATE TABLE probe (id int PRIMARY KEY, n int) WITH (partitions = 6);
    INSERT INTO probe SELECT generate_series(1, 30), 0"""
IN_EVERY_GROUP = "UPDATE probe SET n = n + 1;"
CATALOG_LEADER = """SELECT address FROM partita.workers JOIN partita.replicas USING (worker)
    WHERE group_id = 0 AND role = 'leader'"""
LEADING_NODES = """SELECT count(DISTINCT worker) FROM partita.replicas
    WHERE group_id > 0 AND role = 'leader'"""
# Replaced rows are removed once no snapshot can see them, which takes about this long.
CLEANUP_SECONDS = 18
IDLE_SIZES = {f"{size} nodes": size for size in (3, 12)}


def seconds_to_commit(
    victims: Sequence[Process], observer: Process, fault: signal.Signals, write: str
) -> float:
    """From the signal until a session of another node has committed a write."""
    pipe = subprocess.PIPE
    with subprocess.Popen(psql(observer.port), stdin=pipe, stdout=pipe, text=True) as session:

        def commit() -> None:
            assert session.stdin and session.stdout
            print(f"{write}\n\\echo committed", file=session.stdin, flush=True)
            if session.stdout.readline() != "committed\n":
                raise Failure(f"a statement failed around {fault.name}")

        try:
            commit()
            began = time.monotonic()
            for victim in victims:
                victim.child.send_signal(fault)
            commit()
            return time.monotonic() - began
        finally:
            session.kill()


def fail_over(cluster: Partita, fault: signal.Signals, offset: int) -> float:
    # Each group returns to its founder, so that the victim leads one.
    wait_until("leaders on all nodes", lambda: cluster.sql(LEADING_NODES) == "3")
    cluster.await_health()
    nodes = cluster.processes
    leader = [node.rpc for node in nodes].index(cluster.sql(CATALOG_LEADER))
    victim = nodes[(leader + offset) % 3]
    seconds = seconds_to_commit([victim], nodes[(leader + 2) % 3], fault, IN_EVERY_GROUP)
    if fault == signal.SIGKILL:
        victim.kill()
        victim.start()
    else:
        victim.child.send_signal(signal.SIGCONT)
    cluster.await_health()
    return seconds


def measure_failover(bench: Bench) -> None:
    header = ["fault", "lowest (ms)", "median (ms)", "highest (ms)"]
    with (
        partita.start(bench.binary, THREE_NODES) as cluster,
        bench.table("Until the next commit in all groups.", *header) as table,
    ):
        cluster.sql(PROBE)
        for name, (fault, offset) in FAULTS.items():
            if bench.wants(name):
                times = [1000 * fail_over(cluster, fault, offset) for _ in range(bench.rounds)]
                spread = Spread.of(times)
                table.add(name, spread.lowest, spread.median, spread.highest)


def idle_shares(bench: Bench, size: int, tables: int) -> list[float]:
    """The percentage of a core that each node uses."""
    create = "CREATE TABLE t{0} (id int PRIMARY KEY, v text); INSERT INTO t{0} VALUES (1, 'a');\n"
    with partita.start(bench.binary, Deployment(f"{size} nodes", ["node"] * size)) as cluster:
        cluster.sql("".join(map(create.format, range(tables))))
        time.sleep(CLEANUP_SECONDS)
        before = [machine.tree_cpu_seconds(pid) for pid in cluster.pids()]
        time.sleep(bench.seconds)
        return [
            100 * (machine.tree_cpu_seconds(pid) - then) / bench.seconds
            for pid, then in zip(cluster.pids(), before, strict=True)
        ]


def measure_idle(bench: Bench) -> None:
    tables = bench.scaled(1000)
    caption = f"The CPU time of idle nodes with {tables:,} tables, in % of one core."
    with bench.table(caption, "cluster", "median node", "busiest node") as table:
        for name, size in IDLE_SIZES.items():
            if bench.wants(name):
                shares = idle_shares(bench, size, tables)
                table.add(name, statistics.median(shares), max(shares))


FAILOVER = Part("failover", "failover times", Kind.ALONE, list(FAULTS), measure_failover)
IDLE = Part(
    "idle",
    "the CPU time of an idle cluster",
    Kind.ALONE,
    list(IDLE_SIZES),
    measure_idle,
    1,
    seconds=20,
)
