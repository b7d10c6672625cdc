"""Samples a server with perf while a measure runs, and draws the stacks with inferno."""

import signal
from pathlib import Path

from harness import report
from harness.installation import inferno_programs
from harness.measure import Measure
from harness.processes import Failure, background, require, run, temporary_folder, wait_until
from harness.servers import Server

# Not a round number, so that samples do not fall in step with timers.
SAMPLES_PER_SECOND = 199
# The binary has no frame pointers, so each sample copies the stack, and perf unwinds the copy with
# .eh_frame. This is the most that perf copies. A deeper stack loses its outermost frames.
STACK_BYTES = 65_528
FRAMES_MAX = 512


def require_programs() -> None:
    require("perf", "install it (Debian: linux-perf)")
    require("c++filt", "install binutils")
    inferno_programs()


def write(path: Path, server: Server, measure: Measure, seconds: float) -> None:
    if measure.is_repeatable:
        measure.set_up(server)
        measure.run(server, 1)
        measure.tear_down(server)
    with temporary_folder() as folder:
        samples = folder / "perf.data"
        measure.set_up(server)
        _record(samples, server, measure, seconds)
        measure.tear_down(server)
        measure.check(server)
        report.progress("unwinding")
        options = "--no-inline --no-demangle -F comm,tid,time,event,ip,sym,dso".split()
        stacks = run("perf", "script", "-i", samples, "--max-stack", FRAMES_MAX, *options)
    # Unlike older versions of perf, c++filt knows both of Rust's mangling schemes.
    stacks = run("c++filt", "--no-verbose", stdin=stacks)
    inferno = inferno_programs()
    folded = run(inferno / "inferno-collapse-perf", "--kernel", stdin=f"{stacks}\n\n")
    if not folded:
        raise Failure("perf took no samples")
    path.write_text(run(inferno / "inferno-flamegraph", "--title", measure.name, stdin=folded))
    report.note(f"wrote {path}")


def _record(samples: Path, server: Server, measure: Measure, seconds: float) -> None:
    # cpu-clock needs no hardware counters, which virtual machines often lack.
    options = f"-e cpu-clock -F {SAMPLES_PER_SECOND} --call-graph dwarf,{STACK_BYTES}".split()
    options += ["--no-buildid", "--no-buildid-cache", "-p", ",".join(map(str, server.pids()))]
    with background("perf", "record", *options, "-o", samples, stop=signal.SIGINT) as perf:
        wait_until("perf", lambda: not perf.is_running() or _has_content(samples))
        if not perf.is_running():
            raise Failure(f"perf cannot record:\n{perf.output()}")
        report.progress(f"{measure.name}: recording")
        measure.run(server, seconds)


def _has_content(path: Path) -> bool:
    return path.exists() and path.stat().st_size > 0
