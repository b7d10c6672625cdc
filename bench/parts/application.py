"""Statements as ORMs send them, on a shop's tables."""

from collections.abc import Callable
from functools import partial

from harness import partita
from harness.installation import WORKLOADS, named_scripts
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.pgbench import Load
from harness.servers import Server, load
from harness.summary import Work

ORDERS = 1_000_000
ORDERS_LEAST = 1000
STATEMENTS = named_scripts("application.sql")


def row_counts(orders: int) -> dict[str, int]:
    """The largest value of each variable of the statements."""
    return {"order": orders, "user": orders // 10, "product": orders // 10, "team": orders // 100}


def load_shop(orders_of: Callable[[Server], int], server: Server) -> None:
    schema = (WORKLOADS / "application_schema.sql").read_text()
    server.sql(f"{schema}VACUUM;", rows=orders_of(server))


def run_statement(
    statement: str, orders_of: Callable[[Server], int], server: Server, seconds: float
) -> Work:
    counts = row_counts(orders_of(server))
    variables = "".join(f"\\set {name} random(1, {count})\n" for name, count in counts.items())
    return Load(variables + statement, clients=1).run(server, seconds)


def sample_answer(statement: str, orders: int, server: Server) -> str | None:
    """A query's rows for fixed values. All queries run before the first write."""
    if not statement.startswith(("SELECT", "WITH")):
        return None
    values = {name: count // 2 for name, count in row_counts(orders).items()}
    return "\n".join(sorted(server.sql(statement, **values).splitlines()))


def compare(bench: Bench) -> None:
    orders = bench.scaled(ORDERS, ORDERS_LEAST)
    caption = f"One client, {orders:,} orders."
    with bench.pair() as servers, bench.comparison(caption, servers) as comparison:
        load(servers, partial(load_shop, lambda _: orders))
        for name, statement in STATEMENTS.items():
            run = partial(run_statement, statement, lambda _: orders)
            check = partial(sample_answer, statement, orders)
            bench.measure(comparison, Measure(name, run, check=check))
        comparison.add_geometric_mean(list(STATEMENTS))


def compare_sizes(bench: Bench) -> None:
    many, few = bench.scaled(10 * ORDERS, ORDERS_LEAST), bench.scaled(ORDERS // 10, ORDERS_LEAST)
    caption = f"One client; {many:,} orders (large) against {few:,} (small)."
    with (
        partita.start(bench.binary, name="large") as large,
        partita.start(bench.binary, name="small") as small,
        bench.comparison(caption, [large, small]) as comparison,
    ):

        def orders_of(server: Server) -> int:
            return many if server is large else few

        load([large, small], partial(load_shop, orders_of))
        for name, statement in STATEMENTS.items():
            bench.measure(comparison, Measure(name, partial(run_statement, statement, orders_of)))
        comparison.add_geometric_mean(list(STATEMENTS))


APPLICATION = Part(
    "application",
    "statements as ORMs send them, with one client",
    Kind.VERSUS,
    list(STATEMENTS),
    compare,
    seconds=0.3,
)
GROWTH = Part(
    "growth",
    "the application's statements on 10,000,000 orders against 100,000",
    Kind.VARIANTS,
    list(STATEMENTS),
    compare_sizes,
    seconds=0.3,
)
