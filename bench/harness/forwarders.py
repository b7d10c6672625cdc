"""Nodes that only pass each read to its key's owner and back: what routing alone gains."""

import contextlib
from collections.abc import Iterator

from harness.installation import WORKLOADS
from harness.partita import Process
from harness.processes import run, temporary_folder
from harness.servers import Server, free_port


class Forwarders(Server):
    def __init__(self, processes: list[Process]) -> None:
        super().__init__("forwarders")
        self._processes = processes

    def pids(self) -> list[int]:
        return [process.child.pid for process in self._processes]

    def ports(self) -> list[int]:
        return [process.port for process in self._processes]


@contextlib.contextmanager
def start(size: int) -> Iterator[Forwarders]:
    with temporary_folder() as folder, contextlib.ExitStack() as stack:
        program, ports = folder / "forwarder", [free_port() for _ in range(size)]
        run("cc", "-O2", "-o", program, WORKLOADS / "forwarder.c")
        processes = [
            Process([str(word) for word in (program, index, *ports)], "forwarder", port, "")
            for index, port in enumerate(ports)
        ]
        for process in processes:
            stack.callback(process.kill)
            process.start()
        yield Forwarders(processes)
