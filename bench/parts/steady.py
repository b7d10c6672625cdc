"""Transactions over a long time, through checkpoints, and on more data than memory."""

import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from harness import partita
from harness.measure import Measure
from harness.part import MEMORY_MB_LEAST, Bench, Kind, Part
from harness.pgbench import Load
from harness.servers import Server, await_quiet, load
from harness.summary import percentile
from workloads import shop, simple

TPC_B, QUEUE = "TPC-B", "job queue"
CHECKPOINTS = 3
AGEING_SECONDS = 600
MEMORY_MB = 512
# Of pgbench's tables and indexes in PostgreSQL.
MB_PER_SCALE = 15


def pgbench_tables(bench: Bench, server: Server) -> None:
    simple.load_pgbench(server, bench.scaled(simple.PGBENCH_SCALE))


def tail(bench: Bench) -> None:
    def checkpoint(server: Server) -> None:
        time.sleep(bench.seconds / (CHECKPOINTS + 1))
        server.sql("CHECKPOINT")

    with bench.pair() as servers:
        load(servers, partial(pgbench_tables, bench))
        rate = [simple.tpc_b().run(server, 3).rate for server in servers][-1] / 2
        caption = f"TPC-B at {rate:,.0f} a second, half of {servers[-1].name}'s highest rate."
        with bench.table(caption, "server", "p50 (ms)", "p99 (ms)") as table:
            for server in servers * bench.rounds:
                await_quiet(servers)
                meanwhile = partial(checkpoint, server)
                times = simple.tpc_b().latencies_ms(server, bench.seconds, rate, meanwhile)
                table.add(server.name, percentile(times, 50), percentile(times, 99))


def beyond_memory(bench: Bench) -> None:
    megabytes = bench.scaled(MEMORY_MB, MEMORY_MB_LEAST)
    scale = 4 * megabytes // MB_PER_SCALE
    with bench.limited_pair(megabytes) as entrances:
        servers = list(entrances)
        load(servers, lambda server: simple.load_pgbench(server, scale))
        caption = f"Each server has {megabytes} MB of memory; pgbench's scale is {scale}."
        bench.compare(caption, servers, Measure(TPC_B, simple.tpc_b().run))


def aged_queue(bench: Bench) -> None:
    seconds, clients = bench.scaled(AGEING_SECONDS), Load(shop.QUEUE)
    with bench.pair() as servers:
        load(servers, lambda server: server.sql(shop.QUEUE_SCHEMA))
        with ThreadPoolExecutor() as pool:
            works = list(pool.map(lambda server: clients.run(server, seconds), servers))
        jobs = " and ".join(f"{work.count:,}" for work in works)
        caption = f"Both servers have run the queue at the same time for {seconds} s: {jobs} jobs."
        bench.compare(caption, servers, Measure(QUEUE, clients.run))


def endurance(bench: Bench) -> None:
    for name, clients in {TPC_B: simple.tpc_b(), QUEUE: Load(shop.QUEUE)}.items():
        if not bench.wants(name):
            continue
        header = ("seconds", "1/s", "memory (MB)", "disk (MB)")
        with partita.start(bench.binary) as server, bench.table(f"{name}.", *header) as table:
            if name == TPC_B:
                pgbench_tables(bench, server)
            else:
                server.sql(shop.QUEUE_SCHEMA)
            for number in range(1, bench.rounds + 1):
                rate = clients.run(server, bench.seconds).rate
                sizes = server.resident_megabytes(), server.disk_megabytes()
                table.add(f"{number * bench.seconds:.0f}", rate, *sizes)
                if name == TPC_B:
                    server.sql("TRUNCATE pgbench_history")


TAIL = Part("tail", "latency through checkpoints", Kind.VERSUS, [TPC_B], tail, rounds=1, seconds=40)
BEYOND_MEMORY = Part(
    "beyond-memory",
    "transactions on four times as much data as memory (needs a memory cgroup)",
    Kind.VARIANTS,
    [TPC_B],
    beyond_memory,
    rounds=3,
    seconds=10,
)
AGED_QUEUE = Part(
    "aged-queue", "a job queue after ten minutes", Kind.VERSUS, [QUEUE], aged_queue, rounds=9
)
ENDURANCE = Part(
    "endurance",
    "rate, memory and disk use over 20 minutes",
    Kind.ALONE,
    [TPC_B, QUEUE],
    endurance,
    rounds=10,
    seconds=120,
)
