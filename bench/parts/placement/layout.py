"""Proposed layouts: against explicit ones, the time to find them, and the cost of samples."""

import statistics
from functools import partial

from harness import machine, partita, report
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import THREE_NODES, Partita
from harness.pgbench import Load
from harness.processes import Failure
from harness.report import Table
from harness.servers import Server, load
from workloads import simple
from workloads.layouts import APPLICATIONS, Application

CLIENTS = 12
# The load from which the layout is proposed, and the one that is measured afterwards.
SAMPLED_SECONDS = 8
UNHURRIED = """ALTER SYSTEM SET partita.rebalance = 'manual';
    ALTER SYSTEM SET partita.rebalance_rate = 0"""
STEPS = "SELECT what FROM partita.rebalance_steps WHERE plan = :plan ORDER BY step"
FORECAST = """SELECT 100 * single_group_predicted, 100 * single_group_measured, expected_gain,
    estimated_seconds FROM partita.layout_plans JOIN partita.rebalance_plans USING (plan)
    WHERE plan = :plan"""


def speeds(cluster: Partita, mix: Load) -> tuple[float, float]:
    """Transactions for a CPU second of the busiest node, and for a second."""
    before = {pid: machine.tree_cpu_seconds(pid) for pid in cluster.pids()}
    work = mix.run(cluster, SAMPLED_SECONDS)
    used = max(machine.tree_cpu_seconds(pid) - then for pid, then in before.items())
    return work.count / used, work.rate


def lay_out(cluster: Partita, mix: Load) -> tuple[list[str], list[float]]:
    """Applies the proposal. Returns its steps, and the figures of the second table."""
    before = speeds(cluster, mix)
    plan = int(cluster.sql("SELECT partita.plan_layout()"))
    if not (steps := cluster.sql(STEPS, plan=plan).splitlines()):
        raise Failure(
            cluster.sql(f"SELECT reason FROM partita.rebalance_plans WHERE plan = {plan}")
        )
    took = cluster.timed(f"SELECT partita.approve_plan({plan}), partita.wait_plan({plan})").seconds
    load([cluster], lambda server: server.sql("ANALYZE"))
    gains = [now / then for now, then in zip(speeds(cluster, mix), before, strict=True)]
    *forecast, estimated = map(float, cluster.sql(FORECAST, plan=plan).split("|"))
    return steps, [*forecast, *gains, estimated, took]


def check(application: Application, server: Server) -> None:
    if set(violations := server.sql(application.checks).split()) != {"0"}:
        raise Failure(f"{server.name} is inconsistent: {violations}")


def compare_one(bench: Bench, application: Application, forecasts: Table) -> None:
    size = {application.size[0]: bench.scaled(application.size[1], least=3)}
    mix = Load(application.mix, CLIENTS, variables=size, options=[simple.RETRY])
    with (
        partita.start(bench.binary, THREE_NODES, name="proposed") as proposed,
        partita.start(bench.binary, THREE_NODES, name="explicit") as explicit,
    ):
        servers = [proposed, explicit]
        load(servers, lambda server: server.sql(f"{UNHURRIED};\n{application.schema}", **size))
        explicit.sql(application.explicit, **size)
        steps, figures = lay_out(proposed, mix)
        report.note("\n  ".join([f"the layout of {application.name}:", *steps]))
        forecasts.add(application.name, *figures)
        load([explicit], lambda server: server.sql("ANALYZE"))
        measure = Measure(application.name, mix.run, check=partial(check, application))
        bench.compare(f"Three nodes, {CLIENTS} clients.", servers, measure)


def compare(bench: Bench) -> None:
    header = ["schema", "in one group, predicted (%)", "measured (%)", "expected gain"]
    header += ["gain in capacity", "gain on shared cores", "estimated (s)", "took (s)"]
    with bench.table("What the plan has predicted, and what was measured.", *header) as table:
        for application in APPLICATIONS:
            if bench.wants(application.name):
                with bench.attempt(table, application.name):
                    compare_one(bench, application, table)


FAMILY = 10
# Each table has a parent in its family, whose first table is a child of the first of all.
TABLE = """CREATE TABLE t{0} (tenant int, id int, owner int, code text, PRIMARY KEY (tenant, id),
    FOREIGN KEY (tenant, owner) REFERENCES t{1});
    CREATE INDEX ON t{0} (code); CREATE INDEX ON t{0} (owner);
"""
USE = """BEGIN;
    SELECT * FROM t{0} a JOIN t{1} b ON (b.tenant, b.id) = (a.tenant, a.owner)
    WHERE a.tenant = {2} AND a.id = {3};
    INSERT INTO t{0} VALUES ({2}, {3}, NULL, 'c{3}');
    SELECT * FROM t{0} WHERE code = 'c{3}';
    END;
"""


def parent_of(table: int) -> int:
    return table - 1 if table % FAMILY else 0


def measure_proposing(bench: Bench) -> None:
    count = bench.scaled(500)
    header = ["tables", "sampled transactions", "steps", "median (s)", "highest (s)"]
    with (
        partita.start(bench.binary, THREE_NODES) as cluster,
        bench.table("The time of partita.plan_layout on three nodes.", *header) as table,
    ):
        cluster.sql("".join(TABLE.format(at, parent_of(at)) for at in range(count)))
        uses = [(n % count, parent_of(n % count), n % 997, n) for n in range(10 * count)]
        cluster.sql("".join(USE.format(*use) for use in uses))
        runs = [cluster.timed("SELECT partita.plan_layout()") for _ in range(bench.rounds)]
        plan, times = int(runs[-1].answer or 0), [run.seconds for run in runs]
        sampled = cluster.sql(f"SELECT transactions FROM partita.layout_plans WHERE plan = {plan}")
        steps = len(cluster.sql(STEPS, plan=plan).splitlines())
        table.add(str(count), sampled, steps, statistics.median(times), max(times))


ROWS = 100_000
SAMPLED = ["read by key", "TPC-B"]


def compare_sampling(bench: Bench) -> None:
    rows = bench.scaled(ROWS)
    with (
        partita.start(bench.binary, name="sampling") as sampling,
        partita.start(bench.binary, name="plain") as plain,
    ):
        plain.sql("ALTER DATABASE postgres SET partita.sample_transactions = off")
        load(
            [sampling, plain],
            lambda server: simple.load_items(server, 16, rows, 192),
            lambda server: simple.load_pgbench(server, bench.scaled(simple.PGBENCH_SCALE)),
        )
        runs = [simple.read_item(rows).run, simple.tpc_b(8).run]
        bench.compare("One process, 8 clients.", [sampling, plain], *map(Measure, SAMPLED, runs))


LAYOUT = Part(
    "layout",
    "the proposed layout against an explicit one, on three nodes",
    Kind.VARIANTS,
    [application.name for application in APPLICATIONS],
    compare,
)
PROPOSING = Part(
    "proposing", "the time to propose a layout", Kind.ALONE, ["500 tables"], measure_proposing
)
SAMPLING = Part(
    "sampling",
    "transactions that are sampled for a layout, against those that are not",
    Kind.VARIANTS,
    SAMPLED,
    compare_sampling,
    rounds=60,
    seconds=0.25,
)
