"""Runs measures on two servers in interleaved rounds, and collects a table of ratios.

A round runs the measure once on each server, and the next round in the opposite order. After each
run both servers must become quiet. A server's CPU time is taken over the whole round, so it
includes the background work that it does after its clients have left.
"""

import difflib
import itertools
import statistics
from collections.abc import Sequence

from harness import report, summary
from harness.measure import Measure
from harness.processes import Failure
from harness.report import Table, figure
from harness.servers import Server, await_quiet
from harness.summary import Sample, Work

WARM_UP_SHARE = 0.5
RETRY_SHARE_NOTED = 0.01


class Comparison:
    """One table. With `as_times` it shows milliseconds for each unit of work, not rates."""

    def __init__(
        self, caption: str, servers: Sequence[Server], rounds: int, seconds: float, as_times: bool
    ) -> None:
        self.servers = servers
        self._rounds, self._seconds, self._as_times = rounds, seconds, as_times
        self._ratios: dict[str, float] = {}
        speed, cpu = ("ms", "ms") if as_times else ("1/s", "µs")
        speeds = [f"{server.name} ({speed})" for server in servers]
        cpus = [f"{server.name} CPU ({cpu})" for server in servers]
        self.table = Table(caption, ["measure", *speeds, "ratio", "spread", *cpus])

    def add(self, measure: Measure) -> None:
        """Adds the measure's row, or raises Failure."""
        if measure.is_repeatable:
            report.progress(f"{measure.name}: warming up")
            self._round(measure, 0, self._seconds * WARM_UP_SHARE)
        rounds = []
        for number in range(self._rounds if measure.is_repeatable else 1):
            report.progress(f"{measure.name}: round {number + 1}")
            rounds.append(self._round(measure, number, self._seconds))
        require_equal([measure.check(server) for server in self.servers])
        self._add_row(measure.name, *zip(*rounds, strict=True))

    def add_geometric_mean(self, names: Sequence[str]) -> None:
        """Adds nothing unless all these measures have succeeded."""
        if all(name in self._ratios for name in names):
            mean = statistics.geometric_mean(self._ratios[name] for name in names)
            worst = min(names, key=self._ratios.__getitem__)
            self.table.add(f"geometric mean of {len(names)} (lowest: {worst})", "", "", mean)

    def _round(self, measure: Measure, number: int, seconds: float) -> list[Sample]:
        for server in self.servers:
            measure.set_up(server)
        await_quiet(self.servers)
        before = [server.cpu_seconds() for server in self.servers]
        works: dict[int, Work] = {}
        for side in summary.order(number):
            try:
                works[side] = measure.run(self.servers[side], seconds)
            except Failure as failure:
                raise Failure(f"on {self.servers[side].name}: {failure}") from failure
            await_quiet(self.servers)
        samples = [
            Sample(works[side], server.cpu_seconds() - before[side])
            for side, server in enumerate(self.servers)
        ]
        for server in self.servers:
            measure.tear_down(server)
        require_equal([sample.work.answer for sample in samples])
        return samples

    def _add_row(self, name: str, *sides: Sequence[Sample]) -> None:
        ratio = summary.ratio(*sides)
        self._ratios[name] = ratio.median
        rates = [summary.median_rate(side) for side in sides]
        speeds = [1000 / rate for rate in rates] if self._as_times else rates
        cpus = [summary.cpu_seconds_each(side) * (1e3 if self._as_times else 1e6) for side in sides]
        spread = f"{figure(ratio.lowest)}–{figure(ratio.highest)}" if len(sides[0]) > 1 else ""
        for server, side in zip(self.servers, sides, strict=True):
            if (share := summary.retry_share(side)) >= RETRY_SHARE_NOTED:
                name += f" ({server.name} retried {share:.0%})"
        self.table.add(name, *speeds, ratio.median, spread, *cpus)


def require_equal(answers: Sequence[str | None]) -> None:
    first, second = answers
    if first is not None and second is not None and first != second:
        lines = difflib.unified_diff(first.splitlines(), second.splitlines(), n=0, lineterm="")
        raise Failure("\n".join(["the answers differ:", *itertools.islice(lines, 2, 22)]))
