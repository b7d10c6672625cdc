"""Salting, a slow node, the three ways of routing, and asynchronous indexes."""

import math
import re
import statistics

from harness import partita
from harness.part import Bench, Kind, Part
from harness.partita import THREE_NODES, TWO_NODES, TWO_WORKERS
from harness.pgbench import Load
from harness.processes import Failure, require, run
from harness.relay import Relay
from harness.servers import HOST, Server, connection_string, load
from harness.summary import percentile
from workloads import simple

# Rates in `partita.partitions` are those of a window of this length.
SAMPLER_WINDOW_SECONDS = 8
POSTS = """CREATE TABLE posts (author int, id bigserial, PRIMARY KEY (author, id))
    PARTITION BY HASH (author) WITH (partitions = 16)"""
POST = """\\set author CASE WHEN random(1, 5) > 1 THEN 4242 ELSE random(1, 100000) END
INSERT INTO posts (author) VALUES (:author);"""
BUSIEST = "SELECT round(100 * max(writes_per_s) / sum(writes_per_s)) FROM partita.partitions"
SCATTER = "SELECT sum(n) FROM items;"
LAG = """SELECT coalesce(max(lag_ms) FILTER (WHERE lag_changes > 0), 0) FROM partita.index_lag;
SELECT FROM pg_sleep(0.013);"""
LOAD_SHARE = 0.7


def salting(bench: Bench) -> None:
    header = ["hot key", "inserts (1/s)", "writes in the busiest partition (%)"]
    with (
        partita.start(bench.binary, THREE_NODES) as cluster,
        bench.table("8 clients, 16 partitions, 80 % of the rows with one key.", *header) as table,
    ):
        for name, statement in [
            ("not salted", POSTS),
            ("salted over 8 partitions", "SELECT partita.salt_key('posts', '4242', 8)"),
        ]:
            cluster.sql(statement)
            count = len(Load(POST).latencies_ms(cluster, SAMPLER_WINDOW_SECONDS))
            table.add(name, count / SAMPLER_WINDOW_SECONDS, cluster.sql(BUSIEST))


def slow_node(bench: Bench) -> None:
    relay, rows = Relay(), bench.scaled(64_000, least=640)
    with partita.start(bench.binary, TWO_NODES) as cluster:
        cluster.add("node", "--advertise", f"{HOST}:{relay.port}", rpc_port=relay.target)
        cluster.await_health()
        load([cluster], lambda server: simple.load_items(server, 64, rows))
        plans = cluster.sql(f"EXPLAIN ANALYZE {SCATTER}\n" * bench.scaled(500, least=10))
        calls, hedges = (
            sum(map(int, re.findall(rf" {name}=(\d+)", plans))) for name in ("calls", "hedges")
        )
        if not calls:
            raise Failure("EXPLAIN ANALYZE has counted no calls")
        caption = (
            f"One client sums {rows:,} rows in 64 partitions. In the healthy cluster, "
            f"{100 * hedges / calls:.2f} % of {calls:,} calls were hedged."
        )
        with bench.table(caption, "cluster", "median (ms)", "p99 (ms)") as table:
            for name, delay_seconds in [
                ("healthy", 0.0),
                ("one node delayed by 100 ms, first run", 0.1),
                ("one node delayed by 100 ms, second run", 0.1),
            ]:
                relay.delay_seconds = delay_seconds
                times = Load(SCATTER, clients=1).latencies_ms(cluster, bench.seconds)
                table.add(name, percentile(times, 50), percentile(times, 99))


def routing(bench: Bench) -> None:
    client = bench.binary.parent / "examples/point_reads"
    require(client, "build it beside the server: cargo build -p partita_client --examples")
    rows = bench.scaled(100_000)
    caption = f"8 clients read {rows:,} rows in 12 partitions by key."
    with (
        partita.start(bench.binary, THREE_NODES) as cluster,
        bench.table(caption, "routing", "reads (1/s)", "calls between nodes for each") as table,
    ):
        coordinator = cluster.add("coordinator")
        load([cluster], lambda server: simple.load_items(server, 12, rows))
        for name, port, way in [
            ("any node", cluster.port, "fixed"),
            ("a coordinator in front of the nodes", coordinator.port, "fixed"),
            ("partition-aware client", cluster.port, "routed"),
        ]:
            output = run(client, connection_string(port), way, rows, 8, math.ceil(bench.seconds))
            reads, calls = output.split()
            table.add(name, int(reads), calls)


def inserts_into(table: str) -> Load:
    return Load(f"{simple.RANDOM_KEY}INSERT INTO {table} VALUES (:id, :id::bigint % 100000);")


def lags_ms(server: Server, seconds: float, rate: float) -> list[float]:
    lags: list[float] = []
    inserts_into("async").latencies_ms(
        server, seconds, rate, lambda: lags.extend(map(float, server.sql(LAG * 30).split()))
    )
    return lags


def strong_reads_ms(server: Server, table: str, seconds: float, rate: float) -> list[float]:
    read = Load(f"\\set n random(1, 100000)\nSELECT id FROM {table} WHERE n = :n;", clients=1)
    times: list[float] = []
    inserts_into(table).latencies_ms(
        server, seconds, rate, lambda: times.extend(read.latencies_ms(server, 1))
    )
    return times


def global_indexes(bench: Bench) -> None:
    runs: dict[str, list[float]] = {"plain": [], "async": [], "sync": []}
    header = ["global index", "inserts (1/s)", "time of an insert, against none"]
    header += ["lag, median (ms)", "lag, p99 (ms)", "read, median (ms)", "read, p99 (ms)"]
    with (
        partita.start(bench.binary, TWO_WORKERS) as server,
        bench.table("8 clients insert into 8 partitions on two workers.", *header) as table,
    ):
        for name in runs:
            server.sql(f"CREATE TABLE {name} (id bigint PRIMARY KEY, n int) WITH (partitions = 8)")
        for name in ("async", "sync"):
            server.sql(f"CREATE INDEX ON {name} (n) WITH (scope = global, maintenance = {name})")
        for name in [*runs] * bench.rounds:
            runs[name].append(inserts_into(name).run(server, bench.seconds / 2).rate)
        rates = {name: statistics.median(values) for name, values in runs.items()}
        table.add("none", rates["plain"])
        rate = LOAD_SHARE * min(rates.values())
        for name in ("async", "sync"):
            lags = lags_ms(server, bench.seconds, rate) if name == "async" else []
            reads = strong_reads_ms(server, name, bench.seconds, rate)
            table.add(
                f"{name}hronous",
                rates[name],
                rates["plain"] / rates[name],
                *(percentile(lags, percent) if lags else "" for percent in (50, 99)),
                *(percentile(reads, percent) for percent in (50, 99)),
            )


MEASURES = {
    "salting": salting,
    "slow node": slow_node,
    "routing": routing,
    "global indexes": global_indexes,
}


def measure(bench: Bench) -> None:
    for name, measure_one in MEASURES.items():
        if bench.wants(name):
            try:
                measure_one(bench)
            except Failure as failure:
                bench.fail(name, failure)


HOT_SPOTS = Part(
    "hot-spots",
    "salting, a slow node, routing, and asynchronous indexes",
    Kind.ALONE,
    list(MEASURES),
    measure,
    rounds=3,
    seconds=10,
)
