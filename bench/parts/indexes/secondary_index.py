"""Reads through a local and a global index of a partitioned table."""

from functools import partial

from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.partita import Partita
from harness.pgbench import Load
from harness.servers import Server, load

SCOPES = {f"row by a {scope} index": scope for scope in ("local", "global")}


def load_table(scope: str, rows: int, server: Server) -> None:
    is_partita = isinstance(server, Partita)
    server.sql(f"""
        CREATE TABLE by_{scope} (id int PRIMARY KEY, code int, note text)
            {"WITH (partitions = 8)" if is_partita else ""};
        CREATE INDEX ON by_{scope} (code) {f"WITH (scope = {scope})" if is_partita else ""};
        INSERT INTO by_{scope}
            SELECT i, {rows} + 1 - i, md5(i::text) FROM generate_series(1, {rows}) i;
        VACUUM ANALYZE by_{scope};""")


def compare(bench: Bench) -> None:
    rows = bench.scaled(1_000_000)
    wanted = {name: scope for name, scope in SCOPES.items() if bench.wants(name)}
    read = f"\\set code random(1, {rows})\nSELECT * FROM by_{{}} WHERE code = :code;"
    with bench.pair() as servers:
        load(servers, *(partial(load_table, scope, rows) for scope in wanted.values()))
        measures = [Measure(name, Load(read.format(scope)).run) for name, scope in wanted.items()]
        caption = f"8 clients, {rows:,} rows, which Partita keeps in 8 partitions."
        bench.compare(caption, servers, *measures)


INDEXES = Part("indexes", "reads through secondary indexes", Kind.VERSUS, list(SCOPES), compare)
