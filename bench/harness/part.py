"""A part is a named group of measures. `Bench` gives it its options, servers and tables."""

import contextlib
import enum
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness import cgroup, flame_graph, machine, partita, postgres, report
from harness.comparison import Comparison
from harness.measure import Measure
from harness.partita import ONE_PROCESS, Deployment
from harness.processes import Failure
from harness.report import Table
from harness.servers import Server

MEMORY_MB_LEAST = 384


class Kind(enum.Enum):
    VERSUS = "compares, and --against replaces the other side"
    VARIANTS = "compares two setups"
    ALONE = "measures Partita alone"


@dataclass(frozen=True)
class Part:
    name: str
    summary: str
    kind: Kind
    measures: Sequence[str]
    run: Callable[["Bench"], None]
    rounds: int = 5
    seconds: float = 2


@dataclass
class Bench:
    """One run of one part."""

    binary: Path
    against: Path | None
    selected: Collection[str]
    rounds: int
    seconds: float
    scale: float
    markdown: bool
    flame_graph: Path | None
    picture: Path | None
    failures: list[str] = field(default_factory=list)
    _has_warned: bool = False

    def wants(self, *names: str) -> bool:
        return any(name in self.selected for name in names)

    def scaled(self, size: int, least: int = 1) -> int:
        return max(least, round(size * self.scale))

    @contextlib.contextmanager
    def pair(self, deployment: Deployment = ONE_PROCESS) -> Iterator[list[Server]]:
        """Partita and what it is compared with. A flame graph needs only the first."""
        with contextlib.ExitStack() as stack:
            servers: list[Server] = [stack.enter_context(partita.start(self.binary, deployment))]
            if self.against:
                other = partita.start(self.against, deployment, name="baseline")
                servers.append(stack.enter_context(other))
            elif not self.flame_graph:
                servers.append(stack.enter_context(postgres.start(deployment.standbys)))
            yield servers

    @contextlib.contextmanager
    def limited_pair(self, megabytes: int) -> Iterator[dict[Server, cgroup.Entrance]]:
        """Starts the servers of `pair`, each in a memory cgroup that includes its file cache."""
        starts: list[contextlib.AbstractContextManager[Server]] = [partita.start(self.binary)]
        if self.against:
            starts.append(partita.start(self.against, name="baseline"))
        elif not self.flame_graph:
            starts.append(postgres.start(settings=[f"--shared_buffers={megabytes // 4}MB"]))
        with contextlib.ExitStack() as stack:
            entrances = {}
            for number, start in enumerate(starts):
                entrance = stack.enter_context(cgroup.limited(str(number), megabytes))
                entrances[stack.enter_context(cgroup.started(entrance, start))] = entrance
            yield entrances

    @contextlib.contextmanager
    def comparison(
        self, caption: str, servers: Sequence[Server], as_times: bool = False
    ) -> Iterator[Comparison]:
        comparison = Comparison(caption, servers, self.rounds, self.seconds, as_times)
        with self._printing(comparison.table):
            yield comparison

    def measure(self, comparison: Comparison, *measures: Measure) -> None:
        """Runs those of the measures that are selected."""
        for measure in measures:
            if not self.wants(measure.name):
                continue
            with self.attempt(comparison.table, measure.name):
                if self.flame_graph:
                    seconds = self.rounds * self.seconds
                    flame_graph.write(self.flame_graph, comparison.servers[0], measure, seconds)
                else:
                    comparison.add(measure)

    def compare(self, caption: str, servers: Sequence[Server], *measures: Measure) -> None:
        with self.comparison(caption, servers) as comparison:
            self.measure(comparison, *measures)

    def table(self, caption: str, *header: str) -> contextlib.AbstractContextManager[Table]:
        """A table of a part's own figures."""
        return self._printing(Table(caption, header))

    @contextlib.contextmanager
    def attempt(self, table: Table, name: str) -> Iterator[None]:
        """After a Failure in the block, the row has no figures and the part goes on."""
        report.progress(name)
        try:
            yield
        except Failure as failure:
            self.fail(name, failure)
            table.add(name, "FAILED")
        self.warn_of_compiler()

    def fail(self, name: str, failure: Failure) -> None:
        self.failures.append(name)
        report.note(f"{name}: {failure}")

    def warn_of_compiler(self) -> None:
        if not self._has_warned and (compiler := machine.running_compiler()):
            self._has_warned = True
            report.note(f"warning: {compiler} is running, so the figures are unreliable")

    @contextlib.contextmanager
    def _printing(self, table: Table) -> Iterator[Table]:
        """Prints the finished rows even after a failure or an interruption."""
        try:
            yield table
        finally:
            report.progress("")
            if table.rows:
                print(table.markdown() if self.markdown else table.text(), flush=True)
