"""Short statements that arrive at random times: the throughput, and the 99th percentile.

Clients that send again as soon as they are answered fall into step with the server, which flatters
any batching. These clients think for a random time, or follow a schedule that ignores the answers.
"""

import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from harness import summary
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import ONE_PROCESS, THREE_NODES, Deployment
from harness.pgbench import Load
from harness.report import figure
from harness.servers import Server, await_quiet, load
from harness.summary import Spread, Work
from workloads import simple

CLIENTS = 32
ROWS = 50_000
# Latencies are measured at this share of the slower server's throughput.
LOAD_SHARE = 0.3
# No think time is longer than so many times the mean.
THINK_MEANS_MAX = 10


@dataclass(frozen=True)
class Statement:
    name: str
    clients: Callable[[int], Load]  # It takes the number of rows.
    think_us: int  # The mean is short enough that the server limits the throughput.

    def name_on(self, deployment: Deployment) -> str:
        return f"{deployment.name}: {self.name}"

    def thinking_clients(self, rows: int) -> Load:
        think = f"random_exponential(0, {THINK_MEANS_MAX * self.think_us}, {THINK_MEANS_MAX})"
        script = f"\\set think {think}\n\\sleep :think us\n{self.clients(rows).script}"
        return Load(script, CLIENTS)


DEPLOYMENTS = [ONE_PROCESS, THREE_NODES]
STATEMENTS = [
    Statement("read by key", lambda rows: simple.read_item(rows, CLIENTS), 250),
    Statement("INSERT", lambda _: simple.insert(CLIENTS), 2000),
]


@dataclass(frozen=True)
class Throughput:
    """Runs clients, and remembers each server's rates."""

    clients: Load
    rates: dict[Server, list[float]]

    def run(self, server: Server, seconds: float) -> Work:
        work = self.clients.run(server, seconds)
        self.rates.setdefault(server, []).append(work.rate)
        return work

    def of_slower_server(self) -> float:
        return min(statistics.median(rates) for rates in self.rates.values())


def p99_cells(
    bench: Bench, servers: Sequence[Server], clients: Load, rate: float
) -> list[str | float]:
    """Each server's median p99, and the ratio of interleaved rounds with its spread."""
    sides: list[list[float]] = [[], []]
    for number in range(bench.rounds):
        for side in summary.order(number):
            await_quiet(servers)
            times = clients.latencies_ms(servers[side], bench.seconds, rate)
            sides[side].append(summary.percentile(times, 99))
    ratio = Spread.of([second / first for first, second in zip(*sides, strict=True)])
    spread = f"{figure(ratio.lowest)}–{figure(ratio.highest)}"
    return [*(statistics.median(side) for side in sides), ratio.median, spread]


def compare(bench: Bench, deployment: Deployment) -> None:
    wanted = {name: it for it in STATEMENTS if bench.wants(name := it.name_on(deployment))}
    if not wanted:
        return
    rows = bench.scaled(ROWS)
    throughputs = {name: Throughput(it.thinking_clients(rows), {}) for name, it in wanted.items()}
    with bench.pair(deployment) as servers:
        load(servers, lambda server: simple.load_items(server, None, rows), simple.create_inserted)
        measures = [Measure(name, throughput.run) for name, throughput in throughputs.items()]
        bench.compare(f"{CLIENTS} clients with exponential think times.", servers, *measures)
        if bench.flame_graph:
            return
        caption = f"Poisson arrivals at one port; a ratio above 1 favours {servers[0].name}."
        p99s = [f"{server.name} p99 (ms)" for server in servers]
        with bench.table(caption, "measure", "rate (1/s)", *p99s, "ratio", "spread") as table:
            for name, statement in wanted.items():
                if name in bench.failures:
                    continue
                with bench.attempt(table, name):
                    rate = LOAD_SHARE * throughputs[name].of_slower_server()
                    table.add(name, rate, *p99_cells(bench, servers, statement.clients(rows), rate))


def compare_all(bench: Bench) -> None:
    for deployment in DEPLOYMENTS:
        compare(bench, deployment)


ARRIVALS = Part(
    "arrivals",
    "throughput with random think times, and p99 under Poisson arrivals",
    Kind.VERSUS,
    [statement.name_on(deployment) for deployment in DEPLOYMENTS for statement in STATEMENTS],
    compare_all,
    rounds=3,
    seconds=1,
)
