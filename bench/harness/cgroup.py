"""Limits a server's memory, with the operating system's cache of its files, or its CPU time."""

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TypeVar

from harness.processes import Failure, wait_until

ROOT = Path("/sys/fs/cgroup")
PERIOD_MICROSECONDS = 100_000

T = TypeVar("T")

# The processes that start in such a block stay in its group.
Entrance = Callable[[], contextlib.AbstractContextManager[None]]


@contextlib.contextmanager
def _group(
    controller: str, name: str, first: dict[str, str], second: dict[str, str]
) -> Iterator[Path]:
    """A new group below this process's own, with the files of cgroup's first or second version."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    groups = {one: path.lstrip("/") for _, names, path in lines for one in names.split(",")}
    is_first = controller in groups
    own = ROOT / controller / groups[controller] if is_first else ROOT / groups[""]
    group = own / f"partita-bench-{os.getpid()}-{name}"
    with contextlib.ExitStack() as stack:
        try:
            group.mkdir()
            stack.callback(group.rmdir)
            for file, value in (first if is_first else second).items():
                (group / file).write_text(value)
        except OSError as error:
            raise Failure(f"no {controller} cgroup can be made below {own}: {error}") from error
        stack.callback(wait_until, name, lambda: not (group / "cgroup.procs").read_text())
        yield group


@contextlib.contextmanager
def _inside(group: Path, pid: int) -> Iterator[None]:
    (group / "cgroup.procs").write_text(str(pid))
    try:
        yield
    finally:
        with contextlib.suppress(ProcessLookupError):
            (group.parent / "cgroup.procs").write_text(str(pid))


@contextlib.contextmanager
def limited(name: str, megabytes: int) -> Iterator[Entrance]:
    """A group with so much memory."""
    limit = str(megabytes << 20)
    with _group("memory", name, {"memory.limit_in_bytes": limit}, {"memory.max": limit}) as group:
        yield lambda: _inside(group, os.getpid())


@contextlib.contextmanager
def started(entrance: Entrance, start: contextlib.AbstractContextManager[T]) -> Iterator[T]:
    """Starts a server in a group, and leaves the group again."""
    with contextlib.ExitStack() as stack:
        with entrance():
            server = stack.enter_context(start)
        yield server


@contextlib.contextmanager
def quota(pid: int, cores: float) -> Iterator[None]:
    """Within the block, a process gets no more CPU time than so many cores have."""
    time, period = str(round(cores * PERIOD_MICROSECONDS)), str(PERIOD_MICROSECONDS)
    first = {"cpu.cfs_period_us": period, "cpu.cfs_quota_us": time}
    with (
        _group("cpu", str(pid), first, {"cpu.max": f"{time} {period}"}) as group,
        _inside(group, pid),
    ):
        yield
