"""Statements whose time goes into parsing, binding and planning, and schemas with definitions."""

from collections import defaultdict
from collections.abc import Callable, Iterator
from itertools import count, islice

from harness.installation import postgres_program
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.processes import run, seconds_of
from harness.servers import Server, load
from harness.summary import Work

TABLES = """
CREATE TABLE customer (id int PRIMARY KEY, name text);
CREATE TABLE product (id int PRIMARY KEY, price int);
CREATE TABLE purchase (id int PRIMARY KEY, customer int, product int);
INSERT INTO customer SELECT n, 'c' || n FROM generate_series(1, 1000) n;
INSERT INTO product SELECT n, n % 90 FROM generate_series(1, 1000) n;
INSERT INTO purchase SELECT n, 1 + n % 1000, 1 + n % 997 FROM generate_series(1, 10000) n;
CREATE TABLE loaded (id int, name text);
ANALYZE;"""
# The alias makes each text new, also after its constants are taken out.
JOIN = """SELECT c.name AS a{n}, p.price FROM purchase o JOIN customer c ON c.id = o.customer
JOIN product p ON p.id = o.product WHERE o.id = 1 + {n} % 10000;
"""
JOINS = 500
DEFINITIONS = """
CREATE TABLE t{n} (id serial PRIMARY KEY, owner name, amount numeric CHECK (amount >= 0));
CREATE FUNCTION f{n}(x numeric) RETURNS numeric LANGUAGE sql AS 'SELECT x * {n}';
CREATE VIEW v{n} AS SELECT owner, sum(f{n}(amount)) FROM t{n} WHERE id > 0 GROUP BY owner;
ALTER TABLE t{n} ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON t{n} USING (owner = current_user);"""
SIZES = (10_000, 100_000)
SEEN_ONCE = "a join that is seen once"
LOAD, DUMP, DESCRIBE = "loading the schema", "pg_dump -s", "psql's list of relations"


def values(rows: int, n: int) -> str:
    listed = ",".join(f"({row + n}, 'row {row}')" for row in range(rows))
    return f"INSERT INTO loaded AS a{n} VALUES {listed};"


def members(items: int, n: int) -> str:
    listed = ",".join(str(3 * item) for item in range(items))
    return f"SELECT count(*) AS a{n} FROM purchase WHERE id IN ({listed});"


LONG = {
    f"{size:,} {what}": (size, write)
    for what, write in (("VALUES rows", values), ("IN items", members))
    for size in SIZES
}


def compare_statements(bench: Bench, servers: list[Server]) -> None:
    numbers: defaultdict[Server, Iterator[int]] = defaultdict(count)

    def joins(server: Server, _seconds: float) -> Work:
        script = "".join(JOIN.format(n=n) for n in islice(numbers[server], JOINS))
        return server.timed(script, JOINS)

    def long(name: str, size: int, write: Callable[[int, int], str]) -> Measure:
        return Measure(
            name,
            lambda server, _: server.timed(write(bench.scaled(size), next(numbers[server]))),
            tear_down=lambda server: server.sql("TRUNCATE loaded"),
        )

    load(servers, lambda server: server.sql(TABLES))
    with bench.comparison("One client. No text is sent twice.", servers, True) as comparison:
        measures = (long(name, *how) for name, how in LONG.items())
        bench.measure(comparison, Measure(SEEN_ONCE, joins), *measures)


def compare_schemas(bench: Bench, servers: list[Server]) -> None:
    tables = bench.scaled(300)
    script = "".join(DEFINITIONS.format(n=n) for n in range(tables))

    def fill(server: Server, _seconds: float = 0) -> Work:
        return server.timed(f"\\connect schema\n{script}")

    def renew(server: Server) -> None:
        server.sql("DROP DATABASE IF EXISTS schema; CREATE DATABASE schema;")

    def dump(server: Server, _seconds: float) -> Work:
        command = [str(postgres_program("pg_dump")), "-s", "-p", str(server.port), "schema"]
        return Work(1, seconds_of(lambda: run(*command)))

    def describe(server: Server, _seconds: float) -> Work:
        return Work(1, seconds_of(lambda: server.sql("\\connect schema\n\\d")))

    load(servers, renew, fill)
    caption = f"{tables} tables, each with a function, a view and a policy."
    with bench.comparison(caption, servers, True) as comparison:
        reads = Measure(DUMP, dump), Measure(DESCRIBE, describe)
        bench.measure(comparison, *reads, Measure(LOAD, fill, set_up=renew))


def compare(bench: Bench) -> None:
    with bench.pair() as servers:
        compare_statements(bench, servers)
        compare_schemas(bench, servers)


FRONT_END = Part(
    "front-end",
    "statements that are seen once, long statements, and a schema's definitions",
    Kind.VERSUS,
    [SEEN_ONCE, *LONG, DUMP, DESCRIBE, LOAD],
    compare,
)
