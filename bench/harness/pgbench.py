"""Runs pgbench, for a rate or for latencies."""

import contextlib
import math
import signal
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

from harness import client_output, machine, report
from harness.installation import postgres_program
from harness.processes import Background, background, temporary_folder, wait_until
from harness.servers import Server
from harness.summary import Work

THREADS_MAX = 2


@dataclass(frozen=True)
class Load:
    """What the clients send."""

    script: str | Sequence[tuple[str, int]] = ()  # One script, or several with their weights.
    clients: int = 8
    protocol: str = "prepared"
    variables: Mapping[str, int] = field(default_factory=dict)
    options: Sequence[str] = ()

    def run(self, server: Server, seconds: float) -> Work:
        """Runs as fast as the server answers, with one pgbench for each of its ports."""
        with self._start_on_all_ports(server, seconds) as runs:
            if seconds != int(seconds):
                _end_after(runs, self.clients, seconds)
            works = [client_output.pgbench(run.finish()) for run in runs]
        count = sum(work.count for work in works)
        rate = sum(work.rate for work in works)
        return Work(count, count / rate, sum(work.retries for work in works))

    def run_despite_errors(self, server: Server, seconds: float) -> tuple[Work, int]:
        """Also counts the clients that got an error, each of which stops at its first.

        The time lasts until the statements in flight have ended.
        """
        began = time.monotonic()
        with self._start_on_all_ports(server, seconds) as runs:
            for run in runs:
                run.child.wait()
            elapsed = time.monotonic() - began
            outcomes = [client_output.pgbench_with_errors(run.output()) for run in runs]
        errors = [error for _, errors in outcomes for error in errors]
        if errors:
            report.note(f"the first of {len(errors)} errors on {server.name}: {errors[0]}")
        return Work(sum(count for count, _ in outcomes), elapsed), len(errors)

    def latencies_ms(
        self,
        server: Server,
        seconds: float,
        rate: float | None = None,
        meanwhile: Callable[[], object] = lambda: time.sleep(0.02),
        without_client_lag: bool = False,
    ) -> list[float]:
        """The latency of each transaction, while `meanwhile` is called again and again.

        With a rate, transactions arrive at random times whether or not the server answers, so a
        pause counts for each one that it delays.
        """
        with temporary_folder() as folder:
            options = ["-l", f"--log-prefix={folder}/log", *([f"-R{rate:.1f}"] if rate else [])]
            threads = min(self.clients, THREADS_MAX)
            with self._start(server.port, seconds, self.clients, threads, *options) as run:
                while run.is_running():
                    meanwhile()
                client_output.pgbench(run.finish())
            log = "".join(file.read_text() for file in folder.iterdir())
        return client_output.pgbench_latencies_ms(log, without_client_lag)

    @contextlib.contextmanager
    def _start_on_all_ports(self, server: Server, seconds: float) -> Iterator[list[Background]]:
        ports = server.ports()[: self.clients]
        with contextlib.ExitStack() as stack:
            runs = []
            for position, port in enumerate(ports):
                clients = len(range(position, self.clients, len(ports)))
                threads = min(clients, max(1, THREADS_MAX // len(ports)))
                runs.append(stack.enter_context(self._start(port, seconds, clients, threads)))
            yield runs

    @contextlib.contextmanager
    def _start(
        self, port: int, seconds: float, clients: int, threads: int, *options: str
    ) -> Iterator[Background]:
        scripts = [(self.script, 1)] if isinstance(self.script, str) else self.script
        words = f"-n -p{port} -M{self.protocol} -c{clients} -j{threads}".split()
        # The default seed is the time, which two that start together can share.
        words += ["--random-seed=rand", f"-T{math.ceil(seconds)}", *self.options, *options]
        words += [f"-D{name}={value}" for name, value in self.variables.items()]
        with temporary_folder() as folder:
            for number, (script, weight) in enumerate(scripts):
                (folder / f"{number}.sql").write_text(script)
                words += ["-f", f"{folder}/{number}.sql@{weight}"]
            with background(postgres_program("pgbench"), *words) as run:
                yield run


def _end_after(runs: Sequence[Background], clients: int, seconds: float) -> None:
    """pgbench takes only whole seconds, but its timer is SIGALRM, which can be sent early.

    The time starts when the clients have connected, which can take longer than a short run.
    """

    def has_started() -> bool:
        if not all(run.is_running() for run in runs):
            return True
        pids = [run.child.pid for run in runs]
        has_timers = all(machine.catches_signal(pid, signal.SIGALRM) for pid in pids)
        return has_timers and sum(map(machine.open_sockets, pids)) >= clients

    wait_until("pgbench", has_started, step_seconds=0.005)
    time.sleep(seconds)
    for run in runs:
        run.child.send_signal(signal.SIGALRM)
