"""What more nodes give, and how many round trips between nodes a statement takes."""

import contextlib
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

from harness import cgroup, client_output, forwarders, machine, partita, picture
from harness.part import Bench, Kind, Part
from harness.partita import Deployment, Partita
from harness.pgbench import Load
from harness.processes import Failure
from harness.relay import Relay, round_trip_seconds
from harness.servers import HOST, Server, sql

NODES = 12
SIZES = (3, 6, NODES)
CORES_PER_NODE = 0.12
CLIENTS_PER_NODE = 8
PARTITIONS_PER_NODE = 4
ROWS = 50_000
HASHED, ORDINARY, FORWARDED = "hash tables", "no clause", "forwarding only"
# A cluster has adapted when its plans have stayed the same for so long under load.
STEADY_SECONDS = 15
ADAPTING_SECONDS_MAX = 180

TABLES = """CREATE TABLE accounts (id bigint PRIMARY KEY, balance bigint) {clause};
    CREATE TABLE transfers (id bigint GENERATED ALWAYS AS IDENTITY (CACHE 1000) PRIMARY KEY,
        source bigint, target bigint) {clause};
    INSERT INTO accounts SELECT i, 0 FROM generate_series(1, {rows}) i"""
PICK = "\\set a random(1, :rows)\n\\set b random(1, :rows)\n"
WORKLOADS = {
    "read": "SELECT balance FROM accounts WHERE id = :a;",
    "update": "UPDATE accounts SET balance = balance + 1 WHERE id = :a;",
    "transfer": """\\set low least(:a, :b)
        \\set high greatest(:a, :b)
        BEGIN;
        UPDATE accounts SET balance = balance - 1 WHERE id = :low;
        UPDATE accounts SET balance = balance + 1 WHERE id = :high;
        INSERT INTO transfers (source, target) VALUES (:low, :high);
        END;""",
}
MEASURES = {FORWARDED: ["read", "transfer"], HASHED: list(WORKLOADS), ORDINARY: list(WORKLOADS)}
PLANS = "SELECT count(*), count(*) FILTER (WHERE state = 'running') FROM partita.rebalance_plans"
COPIES_ARE_EVEN = """SELECT max(n) - min(n) <= 1
    FROM (SELECT count(*) AS n FROM partita.replicas GROUP BY worker) counts"""

# Transactions for a CPU second of the busiest node, and all nodes' microseconds for one.
Capacity = tuple[float, float]


def even_out(cluster: Partita) -> None:
    cluster.sql("ALTER SYSTEM SET partita.rebalance = 'auto'")
    deadline = time.monotonic() + STEADY_SECONDS
    while cluster.sql(COPIES_ARE_EVEN) != "t" and time.monotonic() < deadline:
        time.sleep(0.2)
    cluster.await_health()


def small_nodes(bench: Bench, size: int) -> contextlib.AbstractContextManager[Partita]:
    """With the one thread that a node takes under a small quota, which comes after the loading."""
    # Release 0.1.0, which --against may name, knows only the second variable.
    environment = ["PARTITA_THREADS=1", "TOKIO_WORKER_THREADS=1"]
    return partita.start(bench.binary, Deployment(f"{size} nodes", ["node"] * size, 0, environment))


@contextlib.contextmanager
def forwarders_of(size: int) -> Iterator[Sequence[Server]]:
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(forwarders.start(size)) for _ in range(NODES // size)]
        for pid in (pid for cluster in clusters for pid in cluster.pids()):
            stack.enter_context(cgroup.quota(pid, CORES_PER_NODE))
        yield clusters


@contextlib.contextmanager
def clusters_of(bench: Bench, size: int, tables: str) -> Iterator[list[Partita]]:
    """So many that the same number of nodes shares the machine, whatever their size."""
    clause = f"WITH (partitions = {size * PARTITIONS_PER_NODE})" if tables == HASHED else ""
    with contextlib.ExitStack() as stack:
        clusters = [stack.enter_context(small_nodes(bench, size)) for _ in range(NODES // size)]
        for cluster in clusters:
            even_out(cluster)
            cluster.sql(TABLES.format(clause=clause, rows=bench.scaled(ROWS)))
        for pid in (pid for cluster in clusters for pid in cluster.pids()):
            stack.enter_context(cgroup.quota(pid, CORES_PER_NODE))
        yield clusters


def capacity(clusters: Sequence[Server], load: Load, seconds: float) -> Capacity:
    def of_one(cluster: Server) -> Capacity:
        before = [machine.tree_cpu_seconds(pid) for pid in cluster.pids()]
        clients = CLIENTS_PER_NODE * len(before)
        count = replace(load, clients=clients).run(cluster, seconds).count
        used = [
            machine.tree_cpu_seconds(pid) - then
            for pid, then in zip(cluster.pids(), before, strict=True)
        ]
        return count / max(used), 1e6 * sum(used) / count

    with ThreadPoolExecutor() as pool:
        rates, costs = zip(*pool.map(of_one, clusters), strict=True)
    return statistics.median(rates), statistics.median(costs)


def adapt(clusters: Sequence[Partita], load: Load) -> None:
    deadline, seen = time.monotonic() + ADAPTING_SECONDS_MAX, [""]
    while time.monotonic() < deadline:
        capacity(clusters, load, STEADY_SECONDS)
        before, seen = seen, [cluster.sql(PLANS) for cluster in clusters]
        if seen == before and all(plans.endswith("|0") for plans in seen):
            return


def capacities(bench: Bench, tables: str, loads: Sequence[Load]) -> list[list[Capacity]]:
    """For each load and size. The sizes take turns, because the machine's speed drifts."""
    found = []
    with contextlib.ExitStack() as stack:
        own = [] if tables == FORWARDED else [clusters_of(bench, size, tables) for size in SIZES]
        sizes = [stack.enter_context(clusters) for clusters in own]
        others = [stack.enter_context(forwarders_of(size)) for size in SIZES if not sizes]
        servers: list[Sequence[Server]] = [*sizes, *others]
        for load in loads:
            for clusters in sizes if tables == ORDINARY else []:
                adapt(clusters, load)
            rounds = [
                [capacity(clusters, load, bench.seconds) for clusters in servers]
                for _ in range(bench.rounds)
            ]
            found.append([sorted(size)[len(size) // 2] for size in zip(*rounds, strict=True)])
    return found


def measure_scaling(bench: Bench) -> None:
    caption = f"Each node has {CORES_PER_NODE} cores and {CLIENTS_PER_NODE} clients."
    header = ["measure", *(f"{size} nodes" for size in SIZES), "gain"]
    header += [f"CPU at {size} (µs)" for size in (SIZES[0], SIZES[-1])]
    gains = {"linear": [size / SIZES[0] for size in SIZES]}
    with bench.table(caption, *header) as table:
        for tables, workloads in MEASURES.items():
            variables = {"rows": bench.scaled(ROWS)}
            loads = {
                f"{tables}, {name}": Load(PICK + WORKLOADS[name], variables=variables)
                for name in workloads
                if bench.wants(f"{tables}, {name}")
            }
            found = capacities(bench, tables, [*loads.values()]) if loads else []
            for name, points in zip(loads, found, strict=True):
                rates, costs = zip(*points, strict=True)
                gains[name] = [rate / rates[0] for rate in rates]
                table.add(name, *rates, gains[name][-1], costs[0], costs[-1])
    if bench.picture:
        axes = ("nodes", f"capacity, against {SIZES[0]} nodes")
        bench.picture.write_text(picture.curves(axes, SIZES, gains))


ROUND_TRIP_SECONDS = 0.02
# The client's node leads `here`; `near` and `far` and their relatives lie on the two other nodes.
PLACED = """CREATE TABLE here (id int PRIMARY KEY, n int);
    CREATE TABLE near (id int PRIMARY KEY, n int);
    CREATE TABLE near_log (id int, n int);
    CREATE TABLE far (id int PRIMARY KEY, n int);
    CREATE TABLE far_branches (id int PRIMARY KEY, n int);
    CREATE TABLE near_users (id int PRIMARY KEY, code int, parent int REFERENCES far);
    CREATE UNIQUE INDEX far_codes ON near_users (code) WITH (scope = global, partitions = 1);
    INSERT INTO here SELECT i, i FROM generate_series(1, 2000) i;
    INSERT INTO near TABLE here; INSERT INTO far TABLE here; INSERT INTO far_branches TABLE here;
    ANALYZE"""
STATEMENTS = {
    "read by key, leader here": "SELECT n FROM here WHERE id = {n};",
    "read by key, elsewhere": "SELECT n FROM near WHERE id = {n};",
    "INSERT, leader here": "INSERT INTO here VALUES (-{n}, 0);",
    "INSERT, elsewhere": "INSERT INTO near VALUES (-{n}, 0);",
    "UPDATE by key, elsewhere": "UPDATE near SET n = n + 1 WHERE id = {n};",
    "INSERT with a global unique index and a foreign key": (
        "INSERT INTO near_users VALUES ({n}, {n}, {n});"
    ),
    "TPC-B": """BEGIN; UPDATE near SET n = n + 1 WHERE id = {n}; SELECT n FROM near WHERE id = {n};
        UPDATE far SET n = n + 1 WHERE id = {n}; UPDATE far_branches SET n = n + 1 WHERE id = {n};
        INSERT INTO near_log VALUES ({n}, 1); END;""",
    "join of 20 rows": """SELECT far.n FROM near JOIN far ON far.id = near.n
        WHERE near.id BETWEEN {n} AND {n} + 19;""",
}
OTHERS_FIRST = """SELECT worker FROM partita.replicas WHERE group_id = 0
    ORDER BY role = 'leader', worker"""
MOVE = """SELECT partita.wait_plan(partita.move_partition(partition_id, {worker}))
    FROM partita.partitions WHERE relation::text LIKE '{prefix}%';"""


def measure_round_trips(bench: Bench) -> None:
    relays = [Relay() for _ in range(3)]
    round_trip = round_trip_seconds(ROUND_TRIP_SECONDS)
    caption = f"Three nodes; a byte and its echo take {round_trip * 1000:.1f} ms; one client."
    with (
        partita.start(bench.binary, Deployment("three nodes", [])) as cluster,
        bench.table(caption, "statement", "round trips") as table,
    ):
        for relay in relays:
            cluster.add("node", "--advertise", f"{HOST}:{relay.port}", rpc_port=relay.target)
        cluster.await_health()
        cluster.sql(f"ALTER SYSTEM SET partita.rebalance = 'manual'; {PLACED}")
        workers = cluster.sql(OTHERS_FIRST).split()
        for prefix, worker in zip(("here", "near", "far"), workers, strict=True):
            cluster.sql(MOVE.format(prefix=prefix, worker=worker))
        port = cluster.processes[int(workers[0]) - 1].port
        for relay in relays:
            relay.delay_seconds = ROUND_TRIP_SECONDS

        def seconds(statement: str, n: int) -> float:
            """Of the second of two executions in a session."""
            script = f"{statement.format(n=2 * n)}\n\\timing on\n{statement.format(n=2 * n + 1)}"
            return client_output.psql_timed(sql(port, script))[0]

        for name, statement in STATEMENTS.items():
            if bench.wants(name):
                times = [seconds(statement, n + 1) for n in range(bench.rounds)]
                if cluster.sql(OTHERS_FIRST).split()[-1] == workers[0]:
                    raise Failure("the client's node has taken over the catalog; try again")
                table.add(name, statistics.median(times) / round_trip)


SCALING = Part(
    "scaling",
    "the capacity of 6 and 12 nodes against 3 (needs a CPU cgroup)",
    Kind.ALONE,
    [f"{tables}, {name}" for tables, names in MEASURES.items() for name in names],
    measure_scaling,
    rounds=3,
    seconds=6,
)
ROUND_TRIPS = Part(
    "round-trips", "round trips between nodes", Kind.ALONE, list(STATEMENTS), measure_round_trips
)
