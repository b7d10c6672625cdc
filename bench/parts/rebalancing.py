"""How fast a move copies, how changes delay clients, how good plans are, and many partitions."""

import itertools
import time
from collections.abc import Callable
from functools import partial

from harness import partita
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import THREE_NODES, TWO_WORKERS, Partita
from harness.processes import seconds_of
from harness.report import Table
from harness.servers import Server, load
from harness.summary import percentile
from workloads import simple

ROWS = 500_000
NOTE_BYTES = 200
PARTITIONS = 16
UPDATES_PER_SECOND = 500
MOVE, PLANS, LATENCY, READ = "move", "plans", "latency", "read by key"


def load_items(server: Server, partitions: int, rows: int, note_bytes: int = NOTE_BYTES) -> None:
    server.sql("ALTER SYSTEM SET partita.rebalance = 'manual'")
    simple.load_items(server, partitions, rows, note_bytes)


def nth_partition(position: int) -> str:
    return f"(SELECT * FROM partita.partitions ORDER BY partition_id OFFSET {position} LIMIT 1) p"


def move(server: Server, turn: int) -> None:
    """Moves a partition between workers 1 and 2."""
    plan = "partita.move_partition(partition_id, worker % 2 + 1)"
    server.sql(f"SELECT partita.wait_plan({plan}) FROM {nth_partition(turn % PARTITIONS)}")


def split_and_merge(server: Server, turn: int) -> None:
    left = server.sql(f"SELECT partition_id FROM {nth_partition(turn % PARTITIONS)}")
    server.sql(f"""SELECT partita.split_partition({left});
        SELECT partita.merge_partitions({left}, max(partition_id)) FROM partita.partitions""")


def change_key(server: Server, turn: int) -> None:
    count = PARTITIONS + 1 + turn
    server.sql(f"ALTER TABLE items PARTITION BY HASH (id) WITH (partitions = {count})")


CHANGES: dict[str, Callable[[Server, int], None]] = {
    "nothing": lambda _server, _turn: time.sleep(0.02),
    "moves": move,
    "splits and merges": split_and_merge,
    "changes of key": change_key,
}


def measure_moves(bench: Bench, table: Table) -> None:
    for deployment in (TWO_WORKERS, THREE_NODES):
        with partita.start(bench.binary, deployment) as server:
            load_items(server, 1, bench.scaled(ROWS))
            server.sql("ALTER SYSTEM SET partita.rebalance_rate = 0; CHECKPOINT")
            megabytes = int(server.sql("SELECT bytes FROM partita.partitions")) / 1e6
            speed = megabytes / seconds_of(partial(move, server, 0))
            table.add(f"{deployment.name}: a move of {megabytes:.0f} MB (MB/s)", speed)


def add_worker(server: Partita) -> None:
    (process,) = server.processes
    process.kill()
    position = process.command.index("--workers") + 1
    process.command[position] = str(int(process.command[position]) + 1)
    process.start()


def measure_plans(bench: Bench, table: Table) -> None:
    """Adds a worker to a small cluster, and to a large one whose plan is not carried out."""
    with partita.start(bench.binary, options=["--groups", "1", "--workers", "3"]) as server:
        load_items(server, 48, bench.scaled(48_000, least=4800), note_bytes=32)
        add_worker(server)
        plan = server.sql("SELECT partita.plan_rebalance()")
        moved = server.sql(f"""SELECT bytes / (SELECT sum(bytes) / 4 FROM partita.partitions)
            FROM partita.rebalance_plans WHERE plan = {plan}""")
        server.sql(f"SELECT partita.approve_plan({plan}); SELECT partita.wait_plan({plan})")
        gap = server.sql("SELECT max(partitions) - min(partitions) FROM partita.workers")
        table.add("a 4th worker for 48 partitions: bytes moved, divided by its share", float(moved))
        table.add("the largest difference in partitions between workers after that", gap)
    partitions = bench.scaled(50_000, least=64)
    with partita.start(bench.binary, options=["--groups", "1", "--workers", "63"]) as server:
        load_items(server, partitions, 0)
        server.sql(f"CREATE TABLE other (id int PRIMARY KEY) WITH (partitions = {partitions})")
        add_worker(server)
        seconds = server.timed("SELECT partita.plan_rebalance()").seconds
        table.add(f"a 64th worker for {2 * partitions:,} partitions: planning (s)", seconds)


def latencies_during(
    bench: Bench, server: Server, change: Callable[[Server, int], None]
) -> list[float]:
    turns = itertools.count()
    return simple.update_item(bench.scaled(ROWS)).latencies_ms(
        server, bench.seconds, UPDATES_PER_SECOND, lambda: change(server, next(turns))
    )


def measure_latency(bench: Bench) -> None:
    rows = bench.scaled(ROWS)
    caption = f"{UPDATES_PER_SECOND} updates a second of {rows:,} rows in {PARTITIONS} partitions."
    with bench.table(caption, "meanwhile", "median (ms)", "p99 (ms)", "longest (ms)") as table:
        for deployment in (TWO_WORKERS, THREE_NODES):
            with partita.start(bench.binary, deployment) as server:
                load([server], lambda server: load_items(server, PARTITIONS, rows))
                for change_name, change in CHANGES.items():
                    name = f"{deployment.name}: {change_name}"
                    with bench.attempt(table, name):
                        times = latencies_during(bench, server, change)
                        table.add(name, *(percentile(times, percent) for percent in (50, 99, 100)))


def measure(bench: Bench) -> None:
    with bench.table("Moves without a rate limit, and plans.", "measure", "value") as table:
        for name, measure_rows in [(MOVE, measure_moves), (PLANS, measure_plans)]:
            if bench.wants(name):
                with bench.attempt(table, name):
                    measure_rows(bench, table)
    if bench.wants(LATENCY):
        measure_latency(bench)


def compare_partition_counts(bench: Bench) -> None:
    rows = bench.scaled(ROWS)
    with (
        partita.start(bench.binary, name="4,096 partitions") as many,
        partita.start(bench.binary, name="4 partitions") as few,
    ):
        load([many, few], lambda s: load_items(s, 4096 if s is many else 4, rows, note_bytes=32))
        reads = Measure(READ, simple.read_item(rows).run)
        bench.compare(f"8 clients, {rows:,} rows.", [many, few], reads)


REBALANCE = Part(
    "rebalance",
    "moves, plans, and the latency of clients meanwhile",
    Kind.ALONE,
    [MOVE, PLANS, LATENCY],
    measure,
    rounds=1,
    seconds=10,
)
MANY_PARTITIONS = Part(
    "partitions",
    "reads by key with 4,096 partitions against 4",
    Kind.VARIANTS,
    [READ],
    compare_partition_counts,
)
