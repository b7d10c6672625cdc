"""Parses what pgbench, sysbench and psql print. Failed transactions are a Failure, or counted."""

import re

from harness.processes import Failure
from harness.summary import Work

_TIMING = re.compile(r"^Time: ([\d.]+) ms.*\n?", re.MULTILINE)


def pgbench(output: str) -> Work:
    count = int(_field(r"^number of transactions actually processed: (\d+)", output))
    failed = int(_field(r"^number of failed transactions: (\d+)", output))
    if failed or not count or "aborted" in output:
        raise Failure(f"transactions failed:\n{output}")
    retries = re.search(r"^total number of retries: (\d+)", output, re.MULTILINE)
    rate = float(_field(r"^tps = ([\d.]+)", output))
    return Work(count, count / rate, int(retries[1]) if retries else 0)


def pgbench_with_errors(output: str) -> tuple[int, list[str]]:
    """The transactions that succeeded, and a message for each error.

    A client goes on after a deadlock or a serialization failure, and stops at any other error.
    """
    count = int(_field(r"^number of transactions actually processed: (\d+)", output))
    conflicts = int(_field(r"^number of failed transactions: (\d+)", output))
    stops = re.findall(r"client \d+ (?:script \d+ )?aborted.*", output)
    return count, [*stops, *["a deadlock or a serialization failure"] * conflicts]


def pgbench_latencies_ms(log: str, without_client_lag: bool = False) -> list[float]:
    """Reads the log of `pgbench -l`.

    At a fixed rate, a latency counts from the scheduled start. The seventh column is the part of
    it that passed before the client sent the statement.
    """
    rows = [line.split() for line in log.splitlines()]
    if not all(row[2].isdigit() for row in rows):
        raise Failure("pgbench logged a transaction that failed or was skipped")
    return [(int(row[2]) - (int(row[6]) if without_client_lag else 0)) / 1000 for row in rows]


def sysbench(output: str) -> Work:
    """sysbench restarts a transaction after a conflict, and calls that an ignored error."""
    count = int(_field(r"^\s*transactions:\s+(\d+)", output))
    if not count or "FATAL" in output or int(_field(r"^\s*reconnects:\s+(\d+)", output)):
        raise Failure(f"transactions failed:\n{output}")
    seconds = float(_field(r"^\s*total time:\s+([\d.]+)s", output))
    return Work(count, seconds, int(_field(r"^\s*ignored errors:\s+(\d+)", output)))


def psql_timed(output: str) -> tuple[float, str]:
    r"""The seconds of all statements by `\timing`, and the other lines, sorted.

    Rows that an ORDER BY leaves equal may come in either order.
    """
    lines = sorted(_TIMING.sub("", output).splitlines())
    return sum(psql_times_ms(output)) / 1000, "\n".join(lines)


def psql_times_ms(output: str) -> list[float]:
    milliseconds = _TIMING.findall(output)
    if not milliseconds:
        raise Failure(f"psql printed no time:\n{output}")
    return list(map(float, milliseconds))


def rows_read(plan: str) -> int:
    """Reads the output of Partita's EXPLAIN ANALYZE."""
    return int(_field(r"^Rows Read: (\d+)", plan))


def _field(pattern: str, output: str) -> str:
    found = re.search(pattern, output, re.MULTILINE)
    if not found:
        raise Failure(f"the client's output lacks {pattern!r}:\n{output}")
    return found[1]
