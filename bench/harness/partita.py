"""Starts Partita, as one process or as a cluster."""

import contextlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness import machine
from harness.processes import WAIT_SECONDS_MAX, Failure, background, temporary_folder, wait_until
from harness.servers import HOST, Server, free_port


@dataclass(frozen=True)
class Deployment:
    name: str
    roles: Sequence[str]  # The first founds the cluster.
    standbys: int = 0  # Of the PostgreSQL that keeps as many copies.
    environment: Sequence[str] = ()  # NAME=VALUE, for each process.


ONE_PROCESS = Deployment("one process", ["start"])
TWO_WORKERS = Deployment("two workers", ["catalog", "worker", "worker", "coordinator"])
THREE_NODES = Deployment("three nodes", ["node"] * 3, standbys=2)
TWO_NODES = Deployment("two nodes", ["node"] * 2)


class Process:
    """One process, which keeps its ports and its data when it starts again."""

    def __init__(self, command: list[str], role: str, port: int, rpc: str) -> None:
        self.command, self.role, self.port, self.rpc = command, role, port, rpc
        self._running = contextlib.ExitStack()

    def start(self) -> None:
        process = self._running.enter_context(background(*self.command))
        self.child = process.child
        wait_until(
            " ".join(self.command),
            lambda: "is ready" in process.output() or not process.is_running(),
            step_seconds=0.01,
        )
        if not process.is_running():
            raise Failure(f"{' '.join(self.command)} does not start:\n{process.output()}")

    def kill(self) -> None:
        self._running.close()

    def stop_cleanly(self) -> None:
        self.child.terminate()
        if self.child.wait() != 0:
            raise Failure(f"Partita stopped with exit code {self.child.returncode}")


class Partita(Server):
    def __init__(
        self, name: str, program: Sequence[str], folder: Path, stack: contextlib.ExitStack
    ) -> None:
        super().__init__(name)
        self.processes: list[Process] = []
        self._program, self._folder, self._stack = program, folder, stack

    def pids(self) -> list[int]:
        return [process.child.pid for process in self.processes]

    def ports(self) -> list[int]:
        return [process.port for process in self.processes if process.port]

    def add(self, role: str, *options: str, rpc_port: int = 0) -> Process:
        """Starts a process that joins the first. A cluster with a `catalog` keeps one copy."""
        port = 0 if role in ("catalog", "worker") else free_port()
        rpc = f"{HOST}:{rpc_port or free_port()}"
        command = [*self._program, role, *options]
        if role != "coordinator":
            command += ["--data", str(self._folder / str(len(self.processes)))]
        if role != "start":
            command += ["--rpc", rpc]
        if role == "catalog":
            command += ["--replicas", "1"]
        if port:
            command += ["--listen", f"{HOST}:{port}"]
        if self.processes:
            command += ["--join", self.processes[0].rpc]
        process = Process(command, role, port, rpc)
        self._stack.callback(process.kill)
        process.start()
        self.processes.append(process)
        return process

    def await_health(self) -> None:
        if self.sql(f"SELECT partita.wait_healthy('{WAIT_SECONDS_MAX}s')") != "t":
            raise Failure(f"the cluster is not healthy:\n{self.sql('TABLE partita.health')}")

    def folder(self) -> Path:
        return self._folder

    def restart(self) -> None:
        (process,) = self.processes
        process.stop_cleanly()
        process.start()

    def resident_megabytes(self, peak: bool = False) -> int:
        return round(sum(machine.resident_megabytes(pid, peak) for pid in self.pids()))


@contextlib.contextmanager
def start(
    binary: Path,
    deployment: Deployment = ONE_PROCESS,
    options: Sequence[str] = (),
    name: str = "Partita",
) -> Iterator[Partita]:
    with temporary_folder() as folder, contextlib.ExitStack() as stack:
        server = Partita(name, ["env", *deployment.environment, str(binary)], folder, stack)
        for role in deployment.roles:
            server.add(role, *options)
        if deployment.roles:
            server.await_health()
        yield server
