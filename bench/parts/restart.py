"""The memory of one process, and how long it takes to stop and to start."""

from harness import partita
from harness.part import Bench, Kind, Part
from harness.processes import Failure, seconds_of, temporary_folder
from workloads import simple


def measure(bench: Bench) -> None:
    rows, updated = bench.scaled(1_000_000), bench.scaled(200_000)
    caption = f"A table of {rows:,} rows. The kill follows an UPDATE of {updated:,}."
    with (
        temporary_folder() as folder,
        partita.start(bench.binary) as server,
        bench.table(caption, "measure", "value") as table,
    ):
        (process,) = server.processes
        table.add("memory when idle (MB)", server.resident_megabytes())
        simple.write_accounts(folder / "accounts.tsv", rows)
        server.sql(simple.ACCOUNTS.format("accounts"))
        server.sql(f"\\copy accounts FROM '{folder}/accounts.tsv'")
        table.add("memory after COPY (MB)", server.resident_megabytes())
        table.add("clean stop (s)", seconds_of(process.stop_cleanly))
        table.add("start after a clean stop (s)", seconds_of(process.start))
        server.sql(f"UPDATE accounts SET abalance = 1 WHERE aid <= {updated}")
        process.kill()
        seconds, megabytes = seconds_of(process.start), server.resident_megabytes()
        if server.sql("SELECT sum(abalance) FROM accounts") != str(updated):
            raise Failure("the UPDATE did not survive the kill")
        table.add("start after SIGKILL (s)", seconds)
        table.add("memory after that start (MB)", megabytes)


RESTART = Part("restart", "memory, stops and starts", Kind.ALONE, ["restart"], measure, rounds=1)
