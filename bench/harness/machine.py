"""What Linux reports about processes: CPU time, memory, and competing work."""

import contextlib
import os
import threading
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
COMPILERS = {"rustc", "clippy-driver", "cc1", "cc1plus", "clang", "ld", "rust-lld", "mold"}
BUSY_CORES = 0.25


@dataclass(frozen=True)
class Status:
    """Fields of /proc/PID/stat."""

    pid: int
    name: str
    parent: int
    reaped_ticks: int  # The CPU time of children that have exited and been waited for.

    @staticmethod
    def parse(line: str) -> "Status":
        # The name may itself contain spaces and parentheses.
        head, _, tail = line.rpartition(")")
        pid, _, name = head.partition(" (")
        fields = tail.split()
        return Status(int(pid), name, int(fields[1]), int(fields[13]) + int(fields[14]))


def tree_cpu_seconds(pid: int) -> float:
    """The user and system time of a process and of its children, running or exited."""
    while True:
        reaped = _status(pid).reaped_ticks
        children = [status.pid for status in _all_processes() if status.parent == pid]
        try:
            running = sum(map(_cpu_seconds, children))
        except OSError:
            continue
        # A child that was reaped meanwhile may be in neither sum.
        if _status(pid).reaped_ticks == reaped:
            return _cpu_seconds(pid) + running + reaped / TICKS_PER_SECOND


def tree_written_bytes(pid: int) -> int:
    """What a process and its children have written to disk. Its count includes exited children."""
    total = 0
    for member in [pid, *(status.pid for status in _all_processes() if status.parent == pid)]:
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            lines = Path(f"/proc/{member}/io").read_text().splitlines()
            total += int(dict(line.split(": ") for line in lines)["write_bytes"])
    return total


def resident_megabytes(pid: int, peak: bool = False) -> float:
    return int(_status_field(pid, "VmHWM" if peak else "VmRSS")) / 1024


def anonymous_megabytes(pid: int) -> float:
    """Without the pages of the program and of other files, which the kernel can drop."""
    return int(_status_field(pid, "RssAnon")) / 1024


def catches_signal(pid: int, number: int) -> bool:
    return bool(int(_status_field(pid, "SigCgt"), 16) >> (number - 1) & 1)


def open_sockets(pid: int) -> int:
    count = 0
    # The process may close a descriptor, or exit, meanwhile.
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            count += descriptor.is_socket()
    return count


def has_connection(pid: int, from_port: int, to_port: int) -> bool:
    """Whether a process is the one that has opened this TCP connection."""
    ends = (f":{from_port:04X}", f":{to_port:04X}")
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    sockets = {f"socket:[{row[9]}]" for row in rows if (row[1][-5:], row[2][-5:]) == ends}
    with contextlib.suppress(OSError):
        for descriptor in Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if str(descriptor.readlink()) in sockets:
                    return True
    return False


def running_compiler() -> str | None:
    return next((status.name for status in _all_processes() if status.name in COMPILERS), None)


def busy_cores() -> float:
    """How many cores are in use, or taken by the hypervisor, during a quarter of a second."""

    def busy_ticks() -> int:
        user, nice, system, _idle, _iowait, *others = map(
            int, Path("/proc/stat").read_text().split()[1:9]
        )
        return user + nice + system + sum(others)

    before = busy_ticks()
    time.sleep(0.25)
    return (busy_ticks() - before) / TICKS_PER_SECOND / 0.25


@contextlib.contextmanager
def timed_loops() -> Iterator[list[float]]:
    """The milliseconds of CPU time that a fixed loop takes, once a second during the block.

    They rise while the host of a virtual machine is busy.
    """
    times_ms, ended = list[float](), threading.Event()

    def repeat() -> None:
        while not times_ms or not ended.wait(1):
            began = time.thread_time()
            sum(range(100_000))
            times_ms.append(1000 * (time.thread_time() - began))

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield times_ms
    finally:
        ended.set()
        thread.join()


def _cpu_seconds(pid: int) -> float:
    # The clock that clock_getcpuclockid(3) returns: all threads, and finer than /proc's ticks.
    return time.clock_gettime(~pid << 3 | 2)


def _status(pid: int) -> Status:
    return Status.parse(Path(f"/proc/{pid}/stat").read_text(errors="replace"))


def _status_field(pid: int, name: str) -> str:
    return Path(f"/proc/{pid}/status").read_text().split(f"\n{name}:")[1].split()[0]


def _all_processes() -> Iterator[Status]:
    for name in filter(str.isdigit, os.listdir("/proc")):
        try:
            yield _status(int(name))
        except OSError:
            continue
