"""Short transactions through pgbench: on one process, with other clients, and on clusters."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial

from harness.installation import WORKLOADS
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import ONE_PROCESS, THREE_NODES, TWO_WORKERS, Deployment
from harness.pgbench import Load
from harness.processes import Failure
from harness.servers import Server, load
from harness.summary import Work
from workloads import shop, simple, tpcc

WAREHOUSES = 2


@dataclass(frozen=True)
class Workload:
    """A measure and its tables, which are loaded only if a selected measure needs them."""

    name: str
    run: Callable[[Bench, Server, float], Work]
    tables: Callable[[Bench, Server], None] | None = None
    check: Callable[[Server], None] = lambda _: None


def pgbench_tables(bench: Bench, server: Server) -> None:
    simple.load_pgbench(server, bench.scaled(simple.PGBENCH_SCALE))


def inserted_tables(_: Bench, server: Server) -> None:
    simple.create_inserted(server)
    server.sql("CREATE TABLE numbered (id bigserial PRIMARY KEY, note text)")


def tpc_c_tables(bench: Bench, server: Server) -> None:
    server.sql((WORKLOADS / "tpcc_schema.sql").read_text(), warehouses=bench.scaled(WAREHOUSES))


def run_tpc_c(bench: Bench, server: Server, seconds: float) -> Work:
    warehouses = bench.scaled(WAREHOUSES)
    mix = Load(
        tpcc.MIX, 2 * warehouses, variables={"warehouses": warehouses}, options=[simple.RETRY]
    )
    return mix.run(server, seconds)


def check_tpc_c(server: Server) -> None:
    violations = server.sql((WORKLOADS / "tpcc_checks.sql").read_text()).split()
    if set(violations) != {"0"}:
        raise Failure(f"{server.name} violates TPC-C's consistency conditions: {violations}")


def shop_tables(bench: Bench, server: Server) -> None:
    server.sql(shop.SCHEMA, customers=bench.scaled(shop.CUSTOMERS))


def in_shop(name: str, script: str) -> Workload:
    def run(bench: Bench, server: Server, seconds: float) -> Work:
        variables = {"customers": bench.scaled(shop.CUSTOMERS)}
        return Load(script, variables=variables).run(server, seconds)

    return Workload(name, run, shop_tables)


def queue_table(_: Bench, server: Server) -> None:
    server.sql(shop.QUEUE_SCHEMA)


def check_queue(server: Server) -> None:
    waiting = int(server.sql("SELECT count(*) FROM jobs"))
    if waiting != shop.WAITING_JOBS:
        raise Failure(f"{server.name} has {waiting} jobs, though each client took one for its own")


def counter_table(_: Bench, server: Server) -> None:
    server.sql("CREATE TABLE hits (id int PRIMARY KEY, n bigint); INSERT INTO hits VALUES (1, 0)")


def sending(clients: Load) -> Callable[[Bench, Server, float], Work]:
    return lambda _, server, seconds: clients.run(server, seconds)


def reads(name: str, clients: Load) -> Workload:
    return Workload(name, sending(clients), pgbench_tables)


def inserts(name: str, clients: Load) -> Workload:
    return Workload(name, sending(clients), inserted_tables)


def updates(name: str, clients: Load) -> Workload:
    return Workload(name, sending(clients), pgbench_tables, simple.check_balances)


def plural(clients: int) -> str:
    return "1 client" if clients == 1 else f"{clients} clients"


# Reads come first, so that no cleanup after writes is counted as their CPU time.
CORE_WORKLOADS = [
    Workload("BEGIN, five times SELECT 1, END", sending(Load(f"BEGIN;{'SELECT 1;' * 5}END;"))),
    reads("read by key", simple.read_by_key()),
    inserts("single-row INSERT", simple.insert()),
    updates("simple update", simple.simple_update()),
    updates("TPC-B", simple.tpc_b()),
    Workload("TPC-C", run_tpc_c, tpc_c_tables, check_tpc_c),
]
SHOP_WORKLOADS = [
    in_shop("join of three tables, 20 rows", shop.JOIN),
    in_shop("order in eight statements", shop.ORDER),
    Workload("job queue", sending(Load(shop.QUEUE)), queue_table, check_queue),
    Workload("hot row", sending(Load("UPDATE hits SET n = n + 1 WHERE id = 1;")), counter_table),
]
NUMBERED = "INSERT INTO numbered (note) VALUES "
CLIENT_WORKLOADS = [
    *(
        reads(f"read by key, {protocol}, {plural(n)}", simple.read_by_key(n, protocol))
        for protocol in ("prepared", "extended", "simple")
        for n in (1, 8, 32)
        if (protocol, n) != ("prepared", 8)
    ),
    *(inserts(f"single-row INSERT, {plural(n)}", simple.insert(n)) for n in (1, 32)),
    inserts(
        "INSERT with a bigserial key, 32 clients",
        Load(f"{NUMBERED}('some text of a common length');", clients=32),
    ),
    inserts(
        "INSERT of 1,000 rows, 1 client",
        Load(NUMBERED + ", ".join(f"('note {n}')" for n in range(1000)) + ";", clients=1),
    ),
    *(updates(f"simple update, {plural(n)}", simple.simple_update(n)) for n in (1, 32)),
    *(updates(f"TPC-B, {plural(n)}", simple.tpc_b(n)) for n in (1, 32)),
]
CLUSTER_WORKLOADS = {
    deployment.name: [
        reads(f"{deployment.name}: read by key", simple.read_by_key()),
        inserts(f"{deployment.name}: single-row INSERT", simple.insert()),
        updates(f"{deployment.name}: TPC-B", simple.tpc_b()),
    ]
    for deployment in (TWO_WORKERS, THREE_NODES)
}


def compare(bench: Bench, workloads: Sequence[Workload], deployment: Deployment) -> None:
    wanted = [workload for workload in workloads if bench.wants(workload.name)]
    if not wanted:
        return
    tables = dict.fromkeys(workload.tables for workload in wanted if workload.tables)
    caption = f"Transactions on {deployment.name}"
    if pgbench_tables in tables:
        caption += f"; pgbench's scale is {bench.scaled(simple.PGBENCH_SCALE)}"
    if tpc_c_tables in tables:
        warehouses = bench.scaled(WAREHOUSES)
        caption += f"; TPC-C has {2 * warehouses} clients, two for each warehouse"
    with bench.pair(deployment) as servers:
        load(servers, *(partial(create, bench) for create in tables))
        measures = [Measure(w.name, partial(w.run, bench), check=w.check) for w in wanted]
        bench.compare(f"{caption}.", servers, *measures)


def compare_clusters(bench: Bench) -> None:
    for deployment in (TWO_WORKERS, THREE_NODES):
        compare(bench, CLUSTER_WORKLOADS[deployment.name], deployment)


CORE = Part(
    "core",
    "the main transactions, with 8 clients (the default part)",
    Kind.VERSUS,
    [workload.name for workload in CORE_WORKLOADS],
    lambda bench: compare(bench, CORE_WORKLOADS, ONE_PROCESS),
)
SHOP = Part(
    "shop",
    "transactions with foreign keys and secondary indexes, and a job queue",
    Kind.VERSUS,
    [workload.name for workload in SHOP_WORKLOADS],
    lambda bench: compare(bench, SHOP_WORKLOADS, ONE_PROCESS),
)
CLIENTS = Part(
    "clients",
    "transactions with other numbers of clients and other protocols",
    Kind.VERSUS,
    [workload.name for workload in CLIENT_WORKLOADS],
    lambda bench: compare(bench, CLIENT_WORKLOADS, ONE_PROCESS),
)
CLUSTER = Part(
    "cluster",
    "transactions on separate roles, and on three replicated nodes",
    Kind.VERSUS,
    [workload.name for workloads in CLUSTER_WORKLOADS.values() for workload in workloads],
    compare_clusters,
)
