"""Limits the memory of a server, with the operating system's cache of its files."""

import contextlib
import os
from collections.abc import Callable, Iterator
from pathlib import Path

from harness.processes import Failure, wait_until

ROOT = Path("/sys/fs/cgroup")


def _own_group() -> tuple[Path, str]:
    """The memory cgroup of this process, and the name of a group's file with its limit."""
    lines = [line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines()]
    groups = {controllers: path.lstrip("/") for _, controllers, path in lines}
    if "memory" in groups:
        return ROOT / "memory" / groups["memory"], "memory.limit_in_bytes"
    return ROOT / groups[""], "memory.max"


@contextlib.contextmanager
def limited(
    name: str, megabytes: int
) -> Iterator[Callable[[], contextlib.AbstractContextManager[None]]]:
    """A new group below this process's own. What starts in the block that it gives stays in it."""
    own, limit = _own_group()
    group = own / f"partita-bench-{os.getpid()}-{name}"

    @contextlib.contextmanager
    def inside() -> Iterator[None]:
        (group / "cgroup.procs").write_text(str(os.getpid()))
        try:
            yield
        finally:
            (own / "cgroup.procs").write_text(str(os.getpid()))

    with contextlib.ExitStack() as stack:
        try:
            group.mkdir()
            stack.callback(group.rmdir)
            (group / limit).write_text(str(megabytes << 20))
        except OSError as error:
            raise Failure(f"no memory cgroup can be made below {own}: {error}") from error
        stack.callback(wait_until, name, lambda: not (group / "cgroup.procs").read_text())
        yield inside
