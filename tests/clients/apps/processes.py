"""Child processes. Each has a process group of its own, which ends with it, and a time limit."""

from __future__ import annotations

import contextlib
import os
import random
import signal
import socket
import subprocess
import tempfile
import textwrap
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

Command = Sequence[str | Path]
Variables = Mapping[str, str]

COMMAND_SECONDS_MAX = 600
START_SECONDS_MAX = 300
TAIL_LINES = 40
TAIL_COLUMNS = 400
# Below the ports of outgoing connections, which could take one before its server listens.
PORTS = range(20001, 32000)
# Variables that would give a child other settings than those chosen here.
FOREIGN_PREFIXES = (
    "PG",
    "PARTITA_",
    "PREFECT_",
    "DBT_",
    "DATA_SOURCE_",
    "DJANGO_",
    "PSYCOPG_",
    "PYTEST_",
    "DATABASE_URL",
    "RUST_LOG",
)

unused_ports = iter(random.sample(PORTS, len(PORTS)))


class Failure(Exception):
    """A step did not do what it should. The text says what, and may end with a program's output."""


@dataclass(frozen=True)
class Process:
    """A running child, whose two outputs go to `log`."""

    child: subprocess.Popen[bytes]
    log: Path

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def finish(self, seconds_max: float) -> int | None:
        """Waits for the exit code. None means that the time ran out."""
        try:
            return self.child.wait(seconds_max)
        except subprocess.TimeoutExpired:
            return None

    def wait_until(self, what: str, condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS_MAX
        while not condition():
            if self.child.poll() is not None or time.monotonic() > deadline:
                raise Failure(f"waited in vain for {what}:\n{tail(self.output())}")
            time.sleep(0.1)


def run(
    command: Command,
    *,
    folder: Path | None = None,
    variables: Variables | None = None,
    seconds_max: float = COMMAND_SECONDS_MAX,
) -> str:
    """Returns the output of a command that must succeed."""
    with (
        tempfile.NamedTemporaryFile() as log,
        started(command, Path(log.name), folder=folder, variables=variables) as process,
    ):
        code = process.finish(seconds_max)
        if code != 0:
            ending = (
                f"did not end within {seconds_max} s" if code is None else f"ended with code {code}"
            )
            raise Failure(
                f"{textwrap.shorten(' '.join(map(str, command)), TAIL_COLUMNS)} {ending}:\n"
                f"{tail(process.output())}"
            )
        return process.output()


@contextlib.contextmanager
def started(
    command: Command, log: Path, *, folder: Path | None = None, variables: Variables | None = None
) -> Iterator[Process]:
    """Runs a command until the block ends."""
    inherited = {
        name: value for name, value in os.environ.items() if not name.startswith(FOREIGN_PREFIXES)
    }
    with log.open("w") as output:
        child = subprocess.Popen(
            command,
            cwd=folder or "/",
            env={**inherited, **(variables or {})},
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield Process(child, log)
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(child.pid, signal.SIGKILL)
        child.wait()


@contextlib.contextmanager
def temporary_folder() -> Iterator[Path]:
    """A folder that PostgreSQL's user can enter too."""
    with tempfile.TemporaryDirectory(prefix="partita-apps-") as name:
        os.chmod(name, 0o755)
        yield Path(name)


def free_port() -> int:
    for port in unused_ports:
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)):
            return port
    raise Failure("no port is free")


def tail(output: str) -> str:
    return "\n".join(line[:TAIL_COLUMNS] for line in output.rstrip().splitlines()[-TAIL_LINES:])
