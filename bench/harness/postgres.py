"""Starts PostgreSQL, by default 15."""

import contextlib
import os
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from harness.installation import postgres_program
from harness.processes import Background, Failure, background, run, temporary_folder, wait_until
from harness.servers import HOST, Server, free_port

SETTINGS = [
    "--shared_buffers=1GB",
    "--max_wal_size=4GB",
    f"--listen_addresses={HOST}",
    "--unix_socket_directories=",
]
IS_ROOT = os.geteuid() == 0
# PostgreSQL refuses to run as root.
AS_OWNER = "setpriv --reuid=postgres --regid=postgres --clear-groups".split() if IS_ROOT else []


@dataclass(frozen=True)
class Postmaster:
    process: Background
    port: int
    data: Path
    settings: Sequence[str]


class Postgres(Server):
    """A primary and its standbys."""

    def __init__(self, stack: contextlib.ExitStack, program: Callable[[str], Path]) -> None:
        super().__init__("PostgreSQL")
        self._stack, self._program = stack, program
        self._postmasters: list[Postmaster] = []

    def pids(self) -> list[int]:
        return [postmaster.process.child.pid for postmaster in self._postmasters]

    def ports(self) -> list[int]:
        return [self._postmasters[0].port]

    def folder(self) -> Path:
        return self._postmasters[0].data

    def restart(self) -> None:
        (postmaster,) = self._postmasters
        postmaster.process.child.send_signal(signal.SIGINT)
        postmaster.process.finish()
        self._postmasters.clear()
        self.add(postmaster.data, postmaster.settings)

    def add(self, data: Path, settings: Sequence[str] = ()) -> None:
        port = free_port()
        command = [*AS_OWNER, str(self._program("postgres")), "-D", str(data), *SETTINGS]
        command += settings
        process = self._stack.enter_context(background(*command, "-p", port, stop=signal.SIGQUIT))
        wait_until(
            "PostgreSQL", lambda: "ready to accept" in process.output() or not process.is_running()
        )
        if not process.is_running():
            raise Failure(f"PostgreSQL does not start:\n{process.output()}")
        self._postmasters.append(Postmaster(process, port, data, settings))


@contextlib.contextmanager
def start(
    standbys: int = 0,
    settings: Sequence[str] = (),
    program: Callable[[str], Path] = postgres_program,
) -> Iterator[Postgres]:
    """With standbys, each commit waits until one of them has it on disk."""
    with temporary_folder() as folder, contextlib.ExitStack() as stack:
        if IS_ROOT:
            shutil.chown(folder, "postgres")
        server = Postgres(stack, program)
        options = "-A trust -U postgres --locale=C.UTF-8 --encoding=UTF8 --no-sync".split()
        run(*AS_OWNER, program("initdb"), "-D", folder / "primary", *options)
        server.add(folder / "primary", settings)
        for number in range(standbys):
            data = folder / f"standby{number}"
            options = f"-p {server.port} -R --checkpoint=fast -C -S {data.name}".split()
            run(*AS_OWNER, program("pg_basebackup"), "-D", data, *options)
            server.add(data)
        if standbys:
            server.sql(
                "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'; SELECT pg_reload_conf()"
            )
            quorum = """SELECT count(*) FROM pg_stat_replication
                WHERE sync_state = 'quorum' AND state = 'streaming'"""
            wait_until("the standbys", lambda: server.sql(quorum) == str(standbys))
        yield server
