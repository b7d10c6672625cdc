"""Child processes and temporary folders that never outlive their `with` block."""

import contextlib
import shlex
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

WAIT_SECONDS_MAX = 120
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)

Word = str | int | Path


class Failure(Exception):
    """A figure cannot be measured, or would be misleading. The message says why."""


class Background:
    """A running program. Its output goes to a file, so it never blocks on a full pipe."""

    def __init__(self, child: subprocess.Popen[bytes], output: Path) -> None:
        self.child = child
        self._output = output

    def is_running(self) -> bool:
        return self.child.poll() is None

    def output(self) -> str:
        return self._output.read_text(errors="replace")

    def finish(self) -> str:
        """Waits for a successful exit and returns the output."""
        if self.child.wait() != 0:
            raise Failure(f"{self.child.args!r} failed:\n{self.output()}")
        return self.output()


def run(*command: Word, stdin: str = "") -> str:
    """Returns the standard output of a program that must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=stdin, capture_output=True, text=True, cwd="/")
    if done.returncode != 0:
        raise Failure(f"{shlex.join(words)} failed:\n{done.stdout[-2000:]}{done.stderr}")
    return done.stdout.strip()


@contextlib.contextmanager
def background(*command: Word, stop: signal.Signals = signal.SIGKILL) -> Iterator[Background]:
    """Starts a program, and ends it with `stop` if it still runs after the block.

    It has its own session, so Ctrl-C reaches only the benchmark, which stops things in order.
    """
    with tempfile.NamedTemporaryFile() as output:
        child = subprocess.Popen(
            [str(word) for word in command],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            cwd="/",
            start_new_session=True,
        )
        try:
            yield Background(child, Path(output.name))
        finally:
            child.send_signal(stop)
            child.wait()


@contextlib.contextmanager
def temporary_folder() -> Iterator[Path]:
    """A folder that the user `postgres` can enter."""
    with tempfile.TemporaryDirectory(prefix="partita-bench-") as name:
        Path(name).chmod(0o755)
        yield Path(name)


def wait_until(what: str, condition: Callable[[], bool], step_seconds: float = 0.05) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not condition():
        if time.monotonic() > deadline:
            raise Failure(f"gave up waiting for {what}")
        time.sleep(step_seconds)


def seconds_of(action: Callable[[], object]) -> float:
    began = time.monotonic()
    action()
    return time.monotonic() - began


def require(program: str | Path, remedy: str) -> None:
    if shutil.which(program) is None:
        raise Failure(f"{program} is missing: {remedy}")


def unwind_on_signals() -> None:
    """Turns the first stop signal into KeyboardInterrupt. Later ones must not abort the cleanup."""

    def interrupt(_number: int, _frame: FrameType | None) -> None:
        for number in STOP_SIGNALS:
            signal.signal(number, signal.SIG_IGN)
        raise KeyboardInterrupt

    for number in STOP_SIGNALS:
        signal.signal(number, interrupt)
