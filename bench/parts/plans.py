"""Statements that read few rows only if they are planned well: their times, and their rows read."""

import re
import statistics
from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from harness import client_output, partita, summary
from harness.comparison import require_equal
from harness.installation import WORKLOADS, named_scripts
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.report import figure
from harness.servers import Server, await_quiet, load
from harness.summary import Spread, Work

TICKETS, TICKETS_LEAST = 100_000, 1000
PARTITIONS = 12
# Added to the other server's time, so that fixed costs do not count as a bad plan.
ALLOWANCE_MS = 0.3
REPETITIONS_MIN, REPETITIONS_MAX = 3, 50


@dataclass(frozen=True)
class Case:
    set_up: str
    statement: str

    @staticmethod
    def of(script: str, tickets: int) -> "Case":
        set_up, _, statement = script.rstrip().rpartition(";\n")
        return Case(f"\\set rows {tickets}\n{set_up};\n", statement)

    def script(self, measured: str, repetitions: int = 1) -> str:
        """Writes are rolled back, so that each repetition finds the same rows."""
        writes = re.search(r"\b(UPDATE|DELETE)\b", self.statement)
        once = f"BEGIN;\n{measured}\nROLLBACK;\n" if writes else f"{measured}\n"
        return self.set_up + once * repetitions

    def answer(self, server: Server) -> str:
        return server.sql(self.script(self.statement))

    def times_ms(self, server: Server, repetitions: int) -> list[float]:
        timed = f"\\timing on\n{self.statement}\n\\timing off"
        return client_output.psql_times_ms(server.sql(self.script(timed, repetitions)))

    def run(self, server: Server, _seconds: float) -> Work:
        return Work(REPETITIONS_MAX, sum(self.times_ms(server, REPETITIONS_MAX)) / 1000)

    def rows_read(self, server: Server) -> int:
        plan = server.sql(self.script(f"EXPLAIN ANALYZE {self.statement}"))
        return client_output.rows_read(plan)


SCRIPTS = named_scripts("plans.sql")


def selected_cases(bench: Bench, tickets: int) -> dict[str, Case]:
    return {name: Case.of(script, tickets) for name, script in SCRIPTS.items() if bench.wants(name)}


def load_desk(tickets: int, hashed: Server | None, server: Server) -> None:
    schema = (WORKLOADS / "plans_schema.sql").read_text()
    if server is hashed:
        clause = rf"PARTITION BY HASH \1 WITH (partitions = {PARTITIONS})"
        schema = re.sub(r"/\* hash (\(\w+\)) \*/", clause, schema)
    server.sql(schema, rows=tickets)


def medians_ms(bench: Bench, servers: Sequence[Server], case: Case) -> list[list[float]]:
    """For each server, the median time of each round."""
    require_equal([case.answer(server) for server in servers])
    slowest_ms = max(min(case.times_ms(server, 2)) for server in servers)
    fitting = int(1000 * bench.seconds / slowest_ms)
    repetitions = max(REPETITIONS_MIN, min(REPETITIONS_MAX, fitting))
    medians: list[list[float]] = [[] for _ in servers]
    for number in range(bench.rounds):
        await_quiet(servers)
        for side in summary.order(number):
            medians[side].append(statistics.median(case.times_ms(servers[side], repetitions)))
    return medians


def compare_times(bench: Bench) -> None:
    tickets = bench.scaled(TICKETS, TICKETS_LEAST)
    caption, cases = f"One client, {tickets:,} tickets.", selected_cases(bench, tickets)
    with bench.pair() as servers:
        load(servers, partial(load_desk, tickets, None))
        if bench.flame_graph:
            bench.compare(caption, servers, *(Measure(n, case.run) for n, case in cases.items()))
            return
        names = [f"{server.name} (ms)" for server in servers]
        with bench.table(caption, "statement", *names, "slowdown", "spread") as table:
            for name, case in cases.items():
                with bench.attempt(table, name):
                    medians = medians_ms(bench, servers, case)
                    rounds = zip(*medians, strict=True)
                    slowdown = Spread.of([own / (other + ALLOWANCE_MS) for own, other in rounds])
                    spread = f"{figure(slowdown.lowest)}–{figure(slowdown.highest)}"
                    table.add(name, *map(statistics.median, medians), slowdown.median, spread)


def compare_reads(bench: Bench) -> None:
    tickets = bench.scaled(TICKETS, TICKETS_LEAST)
    caption = f"Rows read with {tickets:,} tickets; the nodes' tables have {PARTITIONS} partitions."
    header = ["statement", "one process", "three nodes", "more for each partition"]
    with (
        partita.start(bench.binary) as single,
        partita.start(bench.binary, partita.THREE_NODES) as cluster,
        bench.table(caption, *header) as table,
    ):
        load([single, cluster], partial(load_desk, tickets, cluster))
        for name, case in selected_cases(bench, tickets).items():
            with bench.attempt(table, name):
                require_equal([case.answer(single), case.answer(cluster)])
                alone, spread = case.rows_read(single), case.rows_read(cluster)
                table.add(name, alone, spread, max(0, spread - alone) / PARTITIONS)


PLANS = Part(
    "plans",
    "statements that read few rows only if they are planned well",
    Kind.VERSUS,
    list(SCRIPTS),
    compare_times,
    rounds=3,
    seconds=0.1,
)
ROWS_READ = Part(
    "rows-read",
    "the rows that the statements of `plans` read, on three nodes against one process",
    Kind.ALONE,
    list(SCRIPTS),
    compare_reads,
    rounds=1,
)
