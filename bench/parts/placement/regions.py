"""Tenants with a home region: what their statements cost, and how soon they outlast its loss."""

import contextlib
import itertools
import signal
import statistics
import time
from collections.abc import Iterator

from harness import client_output, partita
from harness.part import Bench, Kind, Part
from harness.partita import Deployment, Partita
from harness.processes import wait_until
from harness.relay import Relay
from harness.servers import HOST, sql
from harness.summary import Spread

from parts.replication import seconds_to_commit

ROUND_TRIP_SECONDS = 0.08
NODES = ["eu", "eu", "eu", "us", "us", "asia"]
# Timeouts and the bounds on the catalog's clock follow a change within this time.
SETTLE_SECONDS = 3
# Account 1 survives a zone of `eu`, and account 2 any region.
TENANTS = """ALTER SYSTEM SET partita.rebalance = 'manual';
    CREATE TABLE accounts (id int PRIMARY KEY, n int) WITH (partitions = 6);
    CREATE TABLE items (account int REFERENCES accounts, id int, PRIMARY KEY (account, id))
        WITH (colocate_with = 'accounts');
    INSERT INTO accounts SELECT generate_series(1, 100), 0;
    INSERT INTO items SELECT id, -i FROM accounts, generate_series(1, 10) i; ANALYZE;
    SELECT partita.place_key('accounts', '1', 'eu'),
        partita.place_key('accounts', '2', 'eu', 'region')"""
UPDATE = "UPDATE accounts SET n = n + 1 WHERE id = {account};"
STATEMENTS = {
    "read by key": "SELECT n FROM accounts WHERE id = {account};",
    "join": """SELECT count(*) FROM accounts a JOIN items ON account = a.id
        WHERE a.id = {account} AND account = {account};""",
    "UPDATE": UPDATE,
    "transaction of two writes": f"""BEGIN; {UPDATE}
        INSERT INTO items VALUES ({{account}}, {{n}}); END;""",
}
LOSS = "loss of a region"
# The region that leads the catalog, and partita.max_clock_offset.
SETUPS = {
    "catalog at home": ("eu", 0),
    "abroad": ("us", 0),
    "abroad, clocks within 2 ms": ("us", 2),
}
CATALOG_REGION = """SELECT region FROM partita.workers JOIN partita.replicas USING (worker)
    WHERE group_id = 0 AND role = 'leader'"""
CATALOG_ZONE = """SELECT zone FROM partita.workers JOIN partita.replicas USING (worker)
    WHERE group_id = 0 AND region = '{}'"""
UNMET = "SELECT count(*) FROM partita.health WHERE kind = 'unmet_placement'"
_numbers = itertools.count()


@contextlib.contextmanager
def regions(bench: Bench) -> Iterator[Partita]:
    relays = [Relay() for _ in NODES]
    with partita.start(bench.binary, Deployment("three regions", [])) as cluster:
        for number, (region, relay) in enumerate(zip(NODES, relays, strict=True)):
            options = ["--region", region, "--zone", str(number)]
            options += ["--advertise", f"{HOST}:{relay.port}"]
            process = cluster.add("node", *options, rpc_port=relay.target)
            if number == 0:
                # The others must not reach it past its relay.
                process.rpc = f"{HOST}:{relay.port}"
        cluster.await_health()
        cluster.sql(TENANTS)
        for region, relay in zip(NODES, relays, strict=True):
            own = zip(NODES, cluster.pids(), strict=True)
            relay.neighbours = [pid for other, pid in own if other == region]
            relay.delay_seconds = relay.call_delay_seconds = ROUND_TRIP_SECONDS / 2
        yield cluster


def set_up(cluster: Partita, region: str, offset_ms: int) -> None:
    cluster.await_health()
    zone = cluster.sql(CATALOG_ZONE.format(region))
    cluster.sql(f"""ALTER SYSTEM SET partita.preferred_zone = '{zone}';
        ALTER SYSTEM SET partita.max_clock_offset = {offset_ms}""")
    wait_until("the catalog's leader", lambda: cluster.sql(CATALOG_REGION) == region)
    wait_until("the placements", lambda: cluster.sql(UNMET) == "0")
    time.sleep(SETTLE_SECONDS)


def round_trips(bench: Bench, port: int, statement: str, account: int) -> float:
    """The median, over sessions, of their second execution."""
    times = []
    for _ in range(bench.rounds):
        first, second = (statement.format(account=account, n=next(_numbers)) for _ in range(2))
        times.append(client_output.psql_timed(sql(port, f"{first}\n\\timing on\n{second}"))[0])
    return statistics.median(times) / ROUND_TRIP_SECONDS


def seconds_to_resume(cluster: Partita) -> float:
    """From the freezing of `eu`, which leads the tenant and the catalog, to a write from `us`."""
    set_up(cluster, "eu", 0)
    lost = [node for node, at in zip(cluster.processes, NODES, strict=True) if at == "eu"]
    observer = cluster.processes[NODES.index("us")]
    try:
        return seconds_to_commit(lost, observer, signal.SIGSTOP, UPDATE.format(account=2))
    finally:
        for node in lost:
            node.child.send_signal(signal.SIGCONT)


def measure(bench: Bench) -> None:
    caption = f"Round trips of {ROUND_TRIP_SECONDS * 1000:.0f} ms, for a client in the home region."
    names = [(name, at) for at in (1, 2) for name in STATEMENTS if bench.wants(name)]
    with regions(bench) as cluster:
        with bench.table(caption, "statement", *SETUPS) as table:
            columns = []
            for region, offset_ms in SETUPS.values() if names else []:
                set_up(cluster, region, offset_ms)
                port = cluster.processes[1].port
                columns.append([round_trips(bench, port, STATEMENTS[n], at) for n, at in names])
            for (name, at), *cells in zip(names, *columns, strict=True):
                table.add(f"{name}, surviving a {'zone' if at == 1 else 'region'}", *cells)
        header = ["fault", "lowest (s)", "median (s)", "highest (s)"]
        with bench.table("Until the tenant's next commit.", *header) as table:
            if bench.wants(LOSS):
                spread = Spread.of([seconds_to_resume(cluster) for _ in range(bench.rounds)])
                table.add(LOSS, spread.lowest, spread.median, spread.highest)


REGIONS = Part("regions", "tenants in regions", Kind.ALONE, [*STATEMENTS, LOSS], measure)
