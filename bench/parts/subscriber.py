"""A subscriber's first copy and its catching up, with PostgreSQL as the publisher."""

import statistics
import time

from harness import postgres
from harness.installation import postgres_program
from harness.part import Bench, Kind, Part
from harness.pgbench import Load
from harness.processes import run, wait_until
from harness.servers import Server, connection_string, psql

SCALE = 10
ACCOUNTS_PER_SCALE = 100_000
LOOK_SECONDS = 0.02
COPY, CATCH_UP = "first copy (rows/s)", "catching up with TPC-B (transactions/s)"
PIPE = "COPY through psql (rows/s)"
TABLES = "pgbench_accounts, pgbench_branches, pgbench_history, pgbench_tellers"
IS_COPIED = "SELECT bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel"
MARKER = "CREATE TABLE marker (id int PRIMARY KEY)"


def create_tables(server: Server, steps: str, scale: int) -> None:
    run(postgres_program("pgbench"), "-i", "-q", "-I", steps, "-s", scale, "-p", server.port)
    server.sql(MARKER)


def seconds_until(server: Server, statement: str, condition: str) -> float:
    began = time.monotonic()
    server.sql(statement)
    wait_until(condition, lambda: server.sql(condition) == "t", step_seconds=LOOK_SECONDS)
    return time.monotonic() - began


def seconds_to_copy(source: Server, target: Server) -> float:
    """The accounts, through a pipe between two psql."""
    target.sql(f"TRUNCATE {TABLES}")
    sender = " ".join([*psql(source.port), '-c "COPY pgbench_accounts TO STDOUT"'])
    return target.timed(f"\\copy pgbench_accounts FROM PROGRAM '{sender}'").seconds


def one_round(bench: Bench, source: Server, targets: list[Server], rows: int) -> list[list[float]]:
    """The rates of each subscriber. They work one after another, on the same transactions."""
    piped, copies = [rows / seconds_to_copy(source, target) for target in targets], []
    for number, target in enumerate(targets):
        target.sql(f"TRUNCATE {TABLES}, marker")
        create = f"CREATE SUBSCRIPTION s{number} CONNECTION '{connection_string(source.port)}'"
        copies.append(rows / seconds_until(target, f"{create} PUBLICATION p", IS_COPIED))
        target.sql(f"ALTER SUBSCRIPTION s{number} DISABLE")
    # PostgreSQL starts a subscription's worker at most once in five seconds.
    count = Load(options=["--builtin=tpcb-like"]).run(source, max(bench.seconds, 6)).count
    source.sql("INSERT INTO marker VALUES (1)")
    rates = []
    for number, target in enumerate(targets):
        enable, is_there = f"ALTER SUBSCRIPTION s{number} ENABLE", "SELECT count(*) = 1 FROM marker"
        rates.append(count / seconds_until(target, enable, is_there))
        target.sql(f"DROP SUBSCRIPTION s{number}")
    source.sql("TRUNCATE marker, pgbench_history")
    return [piped, copies, rates]


def measure(bench: Bench) -> None:
    scale, settings = bench.scaled(SCALE), ["--wal_level=logical", "--fsync=off"]
    rows = scale * ACCOUNTS_PER_SCALE
    with (
        postgres.start(settings=settings) as source,
        bench.pair() as targets,
        bench.table(
            f"{rows:,} accounts.", "measure", *(target.name for target in targets), "ratio"
        ) as table,
    ):
        create_tables(source, "dtgp", scale)
        source.sql("CREATE PUBLICATION p FOR ALL TABLES")
        for target in targets:
            create_tables(target, "dtp", scale)
        rounds = [one_round(bench, source, targets, rows) for _ in range(bench.rounds)]
        for name, *found in zip((PIPE, COPY, CATCH_UP), *rounds, strict=True):
            rates = [statistics.median(own) for own in zip(*found, strict=True)]
            table.add(name, *rates, rates[0] / rates[-1])


SUBSCRIBER = Part(
    "subscriber",
    "a subscription's first copy, and its catching up",
    Kind.VERSUS,
    [PIPE, COPY, CATCH_UP],
    measure,
    rounds=3,
    seconds=10,
)
