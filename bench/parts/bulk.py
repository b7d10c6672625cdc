"""COPY, and queries that read many rows of one table."""

from functools import partial

from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.pgbench import Load
from harness.processes import temporary_folder
from harness.servers import Server, load
from workloads import simple

COPY_IN, COPY_OUT = "COPY in (rows)", "COPY out (rows)"
QUERIES = {
    "range of 1,000 rows by key": "SELECT * FROM accounts WHERE aid BETWEEN {first} AND {last}",
    "ORDER BY key LIMIT 10": "SELECT * FROM accounts ORDER BY aid LIMIT 10",
    "count(*)": "SELECT count(*) FROM accounts",
    "GROUP BY of 1,000 groups": "SELECT bid, count(*), sum(aid) FROM accounts GROUP BY bid",
    "filter without an index": "SELECT count(*) FROM accounts WHERE abalance = 1",
}


def answer(query: str, server: Server) -> str | None:
    return server.timed(query).answer


def compare(bench: Bench) -> None:
    rows = bench.scaled(1_000_000, least=2000)
    with temporary_folder() as folder, bench.pair() as servers:
        file = folder / "accounts.tsv"
        simple.write_accounts(file, rows)

        def load_accounts(server: Server) -> None:
            server.sql(simple.ACCOUNTS.format("accounts"))
            server.sql(f"\\copy accounts FROM '{file}'\nVACUUM ANALYZE accounts")

        measures = []
        for name, template in QUERIES.items():
            query = template.format(first=rows // 2, last=rows // 2 + 999)
            measures.append(Measure(name, Load(query, clients=1).run, check=partial(answer, query)))
        copy_out = Measure(
            COPY_OUT, lambda server, _: server.timed(f"\\copy accounts TO '{folder}/out'", rows)
        )
        copy_in = Measure(
            COPY_IN,
            lambda server, _: server.timed(f"\\copy copied FROM '{file}'", rows),
            set_up=lambda server: server.sql(simple.ACCOUNTS.format("copied")),
            tear_down=lambda server: server.sql("DROP TABLE copied"),
        )
        if bench.wants(COPY_OUT, *QUERIES):
            load(servers, load_accounts)
        bench.compare(f"One client, {rows:,} rows.", servers, *measures, copy_out, copy_in)


BULK = Part(
    "bulk",
    "scans and COPY of one large table",
    Kind.VERSUS,
    [*QUERIES, COPY_OUT, COPY_IN],
    compare,
)
