"""How long a cluster takes to rebuild the copies of a node that is lost."""

import contextlib
import statistics
import time

from harness import cgroup
from harness.part import Bench, Kind, Part
from harness.partita import Partita
from harness.processes import wait_until
from workloads import simple

from parts.scaling import CORES_PER_NODE, PLANS, even_out, small_nodes

SIZES = (4, 12)
ROWS_PER_NODE = 100_000
NOTE_BYTES = 200
PARTITIONS_PER_NODE = 8
# Each look costs the node that answers it a part of its quota.
LOOK_SECONDS = 0.25
GROUPS = "SELECT count(DISTINCT group_id) FROM partita.partitions"
STATE = "SELECT state FROM partita.workers WHERE worker = {worker}"
IS_LISTED = "SELECT count(*) FROM partita.workers WHERE worker = {worker}"


def divide(cluster: Partita) -> None:
    """Gives the workers the groups that they would have with more data."""
    cluster.sql("ALTER SYSTEM SET partita.group_size = '64kB'")
    cluster.sql("ALTER SYSTEM SET partita.rebalance_rate = 0")
    groups = PARTITIONS_PER_NODE * len(cluster.processes)
    wait_until(
        f"{groups} groups",
        lambda: int(cluster.sql(GROUPS)) == groups and cluster.sql(PLANS)[-2:] == "|0",
        step_seconds=LOOK_SECONDS,
    )
    even_out(cluster)


def seconds_to_rebuild(bench: Bench, size: int) -> float:
    """From the removal of the newest node until all groups have three voters without it."""
    with small_nodes(bench, size) as cluster, contextlib.ExitStack() as quotas:
        even_out(cluster)
        rows = size * bench.scaled(ROWS_PER_NODE)
        simple.load_items(cluster, size * PARTITIONS_PER_NODE, rows, NOTE_BYTES)
        divide(cluster)
        cluster.processes.pop().kill()
        wait_until("the loss of a node", lambda: cluster.sql(STATE.format(worker=size)) == "down")
        for pid in cluster.pids():
            quotas.enter_context(cgroup.quota(pid, CORES_PER_NODE))
        began = time.monotonic()
        cluster.sql(f"SELECT partita.remove_worker({size})")
        wait_until(
            "the new copies",
            lambda: cluster.sql(IS_LISTED.format(worker=size)) == "0",
            step_seconds=LOOK_SECONDS,
        )
        seconds = time.monotonic() - began
        cluster.await_health()
        return seconds


def measure(bench: Bench) -> None:
    rows = bench.scaled(ROWS_PER_NODE)
    caption = f"Each node has {CORES_PER_NODE} cores, and leads {rows:,} rows"
    caption += f" in {PARTITIONS_PER_NODE} groups."
    with bench.table(caption, "measure", *(f"{size} nodes (s)" for size in SIZES), "gain") as table:
        few, many = (
            statistics.median(seconds_to_rebuild(bench, size) for _ in range(bench.rounds))
            for size in SIZES
        )
        table.add("rebuild", few, many, few / many)


REBUILD = Part(
    "rebuild",
    "rebuilding a lost node's copies, with 12 nodes against 4 (needs a CPU cgroup)",
    Kind.ALONE,
    ["rebuild"],
    measure,
    rounds=1,
)
