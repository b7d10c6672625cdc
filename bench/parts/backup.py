"""The speed of backups and restores, and how backups delay clients."""

import shutil
import statistics
from pathlib import Path

from harness import partita
from harness.part import Bench, Kind, Part
from harness.partita import ONE_PROCESS, THREE_NODES, Deployment
from harness.pgbench import Load
from harness.processes import Failure, Word, run, seconds_of, temporary_folder
from harness.servers import Server, connection_string, load
from harness.summary import percentile
from workloads import simple

DEPLOYMENTS = [ONE_PROCESS, THREE_NODES]
ROWS = 1_000_000
NOTE_BYTES = 192
STATEMENTS_PER_SECOND = 500


def command_seconds(bench: Bench, server: Server, *arguments: Word) -> float:
    url = connection_string(server.port)
    return seconds_of(lambda: run(bench.binary, *arguments, "--url", url))


def effect_on(bench: Bench, server: Server, clients: Load) -> tuple[float, float, float]:
    """p99 at rest and while one backup follows another, and the seconds of such a backup."""
    at_rest, during, durations = [], [], []
    with temporary_folder() as folder:

        def back_up() -> None:
            arguments: list[Word] = ["backup", "--to", folder / "backups", "--hold-hours", 0]
            durations.append(command_seconds(bench, server, *arguments))
            for old in sorted((folder / "backups").glob("0*"))[:-1]:
                shutil.rmtree(old)

        for _ in range(bench.rounds):
            times = clients.latencies_ms(server, bench.seconds, STATEMENTS_PER_SECOND)
            at_rest.append(percentile(times, 99))
            times = clients.latencies_ms(server, bench.seconds, STATEMENTS_PER_SECOND, back_up)
            during.append(percentile(times, 99))
    return statistics.median(at_rest), statistics.median(during), statistics.median(durations)


def figures_of(bench: Bench, deployment: Deployment, backup: Path) -> dict[str, float]:
    rows = bench.scaled(ROWS)
    with partita.start(bench.binary, deployment) as server:
        load([server], lambda server: simple.load_items(server, 16, rows, NOTE_BYTES))
        options = "--rate-mb 0 --hold-hours 0".split()
        seconds = command_seconds(bench, server, "backup", "--to", backup, *options)
        megabytes = sum(file.stat().st_size for file in backup.rglob("*") if file.is_file()) / 1e6
        figures = {"size (MB)": megabytes, "backup without a limit (MB/s)": megabytes / seconds}
        loads = {"reads": simple.read_item(rows), "updates": simple.update_item(rows)}
        for name, clients in loads.items():
            at_rest, during, seconds = effect_on(bench, server, clients)
            figures[f"p99 of {name} at rest (ms)"] = at_rest
            figures[f"p99 of {name} during backups (ms)"] = during
            figures[f"backup at the default limit, beside {name} (MB/s)"] = megabytes / seconds
    with partita.start(bench.binary, deployment) as server:
        figures["restore (MB/s)"] = megabytes / command_seconds(
            bench, server, "restore", "--from", backup
        )
        if server.sql("SELECT count(*) FROM items") != str(rows):
            raise Failure("the restored table lacks rows")
    return figures


def measure(bench: Bench) -> None:
    columns = {}
    for deployment in DEPLOYMENTS:
        if bench.wants(deployment.name):
            with temporary_folder() as folder:
                columns[deployment.name] = figures_of(bench, deployment, folder / "backup")
    caption = f"{bench.scaled(ROWS):,} rows in 16 partitions."
    with bench.table(caption, "measure", *columns) as table:
        for name in next(iter(columns.values())):
            table.add(name, *(figures[name] for figures in columns.values()))


BACKUP = Part(
    "backup",
    "backups, restores, and the latency of clients meanwhile",
    Kind.ALONE,
    [deployment.name for deployment in DEPLOYMENTS],
    measure,
    rounds=3,
    seconds=5,
)
