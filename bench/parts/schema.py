"""Schema changes and catalog queries in databases with many tables."""

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from itertools import cycle, islice

from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import Partita
from harness.pgbench import Load
from harness.processes import seconds_of
from harness.servers import Server, load
from harness.summary import Work

FEW_TABLES = 100
REPETITIONS = 25
COLUMNS = "id serial PRIMARY KEY, code text UNIQUE, at timestamptz DEFAULT now(), other int"
CREATE_TABLE = f"CREATE TABLE s{{n}} ({COLUMNS} REFERENCES t{{n}})"
DROP_TABLE = "DROP TABLE s{n}"
CREATE_VIEW = "CREATE VIEW v{n} AS SELECT * FROM t{n}"
DROP_VIEW = "DROP VIEW v{n}"


@dataclass(frozen=True)
class Change:
    """Statements in which {n} is the number of the repetition. Only `timed` is measured."""

    timed: str
    before: str = ""
    after: str = ""
    in_one_transaction: bool = False


CHANGES = {
    "CREATE TABLE": Change(CREATE_TABLE, after=DROP_TABLE),
    "CREATE INDEX": Change("CREATE INDEX i{n} ON t{n} (other)", after="DROP INDEX i{n}"),
    "ALTER TABLE": Change("ALTER TABLE t{n} ADD more int", after="ALTER TABLE t{n} DROP more"),
    "CREATE VIEW": Change(CREATE_VIEW, after=DROP_VIEW),
    "DROP VIEW": Change(DROP_VIEW, before=CREATE_VIEW),
    "DROP TABLE": Change(DROP_TABLE, before=CREATE_TABLE),
    "CREATE TABLE in one transaction": Change(CREATE_TABLE, "", DROP_TABLE, True),
    "DROP TABLE in one transaction": Change(DROP_TABLE, CREATE_TABLE, "", True),
    "temporary table: create, insert, drop": Change(
        "CREATE TEMP TABLE x (a int); INSERT INTO x VALUES ({n}); DROP TABLE x"
    ),
    "function: create, drop": Change(
        "CREATE FUNCTION f{n}() RETURNS int LANGUAGE sql AS 'SELECT {n}'; DROP FUNCTION f{n}"
    ),
    "enum: create, alter, drop": Change(
        "CREATE TYPE e{n} AS ENUM ('a'); ALTER TYPE e{n} ADD VALUE 'b'; DROP TYPE e{n}"
    ),
}
COLUMNS_OF_TABLE, DESCRIBE = "columns of one table", "psql's description of one table"
COLUMNS_QUERY = """\\set n random(1, :tables)
SELECT attname, format_type(atttypid, atttypmod), attnotnull, pg_get_expr(adbin, adrelid)
FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE attrelid = ('t' || :n::int)::regclass AND attnum > 0 ORDER BY attnum;"""


def add_tables(existing: int, tables: int, server: Server) -> None:
    """Each table refers to the one before."""
    script = "" if existing else "CREATE TABLE t0 (id int PRIMARY KEY);"
    for n in range(existing + 1, tables + 1):
        script += f"CREATE TABLE t{n} ({COLUMNS} REFERENCES t{n - 1}); CREATE INDEX ON t{n} (at);\n"
    server.sql(script)


def repeated(statement: str, in_one_transaction: bool) -> str:
    script = "".join(f"{statement.format(n=n)};\n" for n in range(1, REPETITIONS + 1))
    return f"BEGIN;\n{script}COMMIT;" if in_one_transaction else script


def measure_of(name: str, change: Change) -> Measure:
    script = repeated(change.timed, change.in_one_transaction)
    return Measure(
        name,
        lambda server, _: server.timed(script, REPETITIONS),
        set_up=lambda server: change.before and server.sql(repeated(change.before, True)),
        tear_down=lambda server: change.after and server.sql(repeated(change.after, True)),
    )


def compare_changes(bench: Bench) -> None:
    sizes = sorted({FEW_TABLES, bench.scaled(10_000, least=FEW_TABLES)})
    with bench.pair() as servers:
        for existing, tables in zip([0, *sizes], sizes, strict=False):
            load(servers, partial(add_tables, existing, tables))
            # One flame graph is enough: that with many tables.
            if bench.flame_graph and tables != sizes[-1]:
                continue
            assert isinstance(servers[0], Partita)
            megabytes = servers[0].resident_megabytes()
            caption = f"{tables:,} tables, with which Partita's resident memory is {megabytes} MB."
            with bench.comparison(caption, servers, as_times=True) as comparison:
                bench.measure(comparison, *(measure_of(*entry) for entry in CHANGES.items()))


def compare_queries(bench: Bench) -> None:
    tables = bench.scaled(1000, least=REPETITIONS)
    numbers: defaultdict[Server, Iterator[int]] = defaultdict(lambda: cycle(range(tables, 0, -1)))

    def describe(server: Server, _seconds: float) -> Work:
        """Each run takes other tables, whose queries no cache has seen."""
        descriptions = "".join(f"\\d t{n}\n" for n in islice(numbers[server], REPETITIONS))
        return Work(REPETITIONS, seconds_of(lambda: server.sql(descriptions)))

    columns = Load(COLUMNS_QUERY, clients=1, variables={"tables": tables})
    with bench.pair() as servers:
        load(servers, partial(add_tables, 0, tables))
        measures = [Measure(COLUMNS_OF_TABLE, columns.run), Measure(DESCRIBE, describe)]
        bench.compare(f"One client, {tables:,} tables.", servers, *measures)


SCHEMA = Part(
    "schema", "schema changes with 100 and 10,000 tables", Kind.VERSUS, [*CHANGES], compare_changes
)
CATALOG = Part(
    "catalog",
    "catalog queries with 1,000 tables",
    Kind.VERSUS,
    [COLUMNS_OF_TABLE, DESCRIBE],
    compare_queries,
)
