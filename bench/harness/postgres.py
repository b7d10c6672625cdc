"""Starts PostgreSQL, by default 15."""

import contextlib
import os
import shutil
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from harness.installation import postgres_program
from harness.processes import Failure, background, run, temporary_folder, wait_until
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


class Postgres(Server):
    """A primary and its standbys."""

    def __init__(self, stack: contextlib.ExitStack, program: Callable[[str], Path]) -> None:
        super().__init__("PostgreSQL")
        self._stack, self._program = stack, program
        self._postmasters: list[tuple[int, int]] = []

    def pids(self) -> list[int]:
        return [pid for pid, _ in self._postmasters]

    def ports(self) -> list[int]:
        return [self._postmasters[0][1]]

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
        self._postmasters.append((process.child.pid, port))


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
