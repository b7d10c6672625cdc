"""Runs programs on each server, and reports their results and the times of their migrations."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from processes import Failure, temporary_folder
from programs.program import Program
from servers import Database, fresh_database
from tables import print_table


@dataclass
class Result:
    """Of one program on one server. There is no time if the migrations did not succeed."""

    is_ok: bool = False
    migration_seconds: float | None = None


def compare(
    programs: Mapping[str, type[Program]], servers_of: Callable[[type[Program]], Sequence[Database]]
) -> bool:
    """Returns whether no program failed. With two servers, the ratio is the second one's time over
    the first one's.
    """
    servers = servers_of(next(iter(programs.values())))
    heading = [
        "program",
        "result",
        *(f"migrations on {server.server}" for server in servers),
        *(["ratio"] if len(servers) == 2 else []),
    ]
    rows, is_ok = [heading], True
    for name, program in programs.items():
        installed = program.install()
        results = [try_program(program, installed, server) for server in servers_of(program)]
        is_ok &= all(result.is_ok for result in results)
        rows.append([name, *cells(results)])
    print_table(rows)
    return is_ok


def try_program(program: type[Program], installed: Path, server: Database) -> Result:
    result, begun = Result(), time.monotonic()
    try:
        with (
            temporary_folder() as folder,
            fresh_database(server, program.database_options) as database,
        ):
            instance = program(installed, folder, database)
            instance.prepare()
            prepared = time.monotonic()
            instance.migrate()
            result.migration_seconds = time.monotonic() - prepared
            instance.work()
    except Failure as failure:
        step = "migrations" if result.migration_seconds is None else "task"
        print(f"{program.name} on {server.server}: FAILED in its {step}: {failure}\n", flush=True)
        return result
    print(
        f"{program.name} on {server.server}: ok, {time.monotonic() - begun:.1f} s in all",
        flush=True,
    )
    result.is_ok = True
    return result


def cells(results: Sequence[Result]) -> list[str]:
    times = [result.migration_seconds for result in results]
    row = [
        "ok" if all(result.is_ok for result in results) else "failed",
        *("-" if seconds is None else f"{seconds:.2f} s" for seconds in times),
    ]
    if len(times) == 2:
        row.append(f"{times[1] / times[0]:.2f}" if times[0] and times[1] else "-")
    return row
