"""A running server of either kind, as the parts see it."""

import contextlib
import os
import socket
import time
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import client_output, machine, report
from harness.installation import postgres_program
from harness.processes import Failure, run
from harness.summary import Work

HOST = "127.0.0.1"
# Below the ports of outgoing connections, which could take a node's port while it is down.
PORTS = range(20_000, 30_000)
# The nodes of a cluster exchange heartbeats even when it is idle.
QUIET_CORES, QUIET_CORES_PER_PROCESS = 0.15, 0.05


class Server:
    """All processes of one deployment."""

    def __init__(self, name: str) -> None:
        self.name = name

    def pids(self) -> list[int]:
        """The processes that were started. Their children belong to the server too."""
        raise NotImplementedError

    def ports(self) -> list[int]:
        """Where clients connect. They are spread over all of these."""
        raise NotImplementedError

    def folder(self) -> Path:
        """The folder that holds the data."""
        raise NotImplementedError

    def restart(self) -> None:
        """Stops a server of one node cleanly, and starts it again."""
        raise NotImplementedError

    @property
    def port(self) -> int:
        return self.ports()[0]

    def sql(self, script: str, **variables: int) -> str:
        return sql(self.port, script, **variables)

    def timed(self, script: str, count: int = 1) -> Work:
        """Runs a script in psql. The time leaves out starting psql and connecting."""
        seconds, answer = client_output.psql_timed(self.sql(f"\\timing on\n{script}"))
        return Work(count, seconds, answer=answer)

    def disk_megabytes(self, without: Collection[str] = ()) -> int:
        """The space of all files, except those directly in folders with these names."""
        size = 0
        for file in self.folder().rglob("*"):
            if file.parent.name not in without:
                with contextlib.suppress(FileNotFoundError):
                    size += file.stat().st_blocks * 512
        return size >> 20

    def written_megabytes(self) -> int:
        """What its processes have written to disk so far."""
        return sum(map(machine.tree_written_bytes, self.pids())) >> 20

    def cpu_seconds(self) -> float:
        try:
            return sum(map(machine.tree_cpu_seconds, self.pids()))
        except OSError as error:
            raise Failure(f"a process of {self.name} has exited") from error


def psql(port: int) -> list[str]:
    return [str(postgres_program("psql")), "-XAtq", "-vON_ERROR_STOP=1", "-p", str(port)]


def sql(port: int, script: str, **variables: int) -> str:
    return run(*psql(port), *(f"-v{name}={n}" for name, n in variables.items()), stdin=script)


def connection_string(port: int) -> str:
    return f"host={HOST} user=postgres port={port}"


def set_client_environment() -> None:
    """No variable of the caller may send a client elsewhere or change its session."""
    for name in [name for name in os.environ if name.startswith("PG")]:
        del os.environ[name]
    os.environ.update(
        PGHOST=HOST,
        PGUSER="postgres",
        PGDATABASE="postgres",
        PGOPTIONS="-c client_min_messages=warning",
        PARTITA_SOCKET_DIR="",
        LC_ALL="C.UTF-8",
    )


def load(servers: Sequence[Server], *steps: Callable[[Server], object]) -> None:
    """Loads all servers at the same time, and lets them finish the work that this leaves."""

    def load_one(server: Server) -> None:
        for step in steps:
            step(server)
        server.sql("CHECKPOINT")

    report.progress("loading")
    pool = ThreadPoolExecutor()
    try:
        list(pool.map(load_one, servers))
    finally:
        # After an interruption, the other loads end when their servers are stopped.
        pool.shutdown(wait=False)
    await_quiet(servers, window_seconds=1, limit_seconds=120)


def await_quiet(
    servers: Sequence[Server], window_seconds: float = 0.04, limit_seconds: float = 10
) -> None:
    """Waits until background work has ended, so that it does not slow the next run."""
    cores = QUIET_CORES + QUIET_CORES_PER_PROCESS * sum(len(server.pids()) for server in servers)

    def read_clocks() -> tuple[float, float]:
        return sum(server.cpu_seconds() for server in servers), time.monotonic()

    used, now = read_clocks()
    deadline = now + limit_seconds
    while now < deadline:
        time.sleep(window_seconds)
        # Reading the clocks of many processes makes the window longer than the sleep.
        used_before, before = used, now
        used, now = read_clocks()
        if used - used_before < cores * (now - before):
            return
    report.note(f"warning: a server is still busy after {limit_seconds} s without clients")


def free_port() -> int:
    for port in _candidate_ports:
        try:
            socket.create_server((HOST, port)).close()
        except OSError:
            continue
        return port
    raise Failure("no port is free")


def _ports_from(offset: int) -> Iterator[int]:
    yield from PORTS[offset:]
    yield from PORTS[:offset]


# Two benchmarks at the same time start at different ports.
_candidate_ports = _ports_from(os.getpid() * 101 % len(PORTS))
