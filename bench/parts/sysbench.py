"""sysbench's OLTP tests."""

import math
from functools import partial

from harness import client_output
from harness.measure import Measure
from harness.part import Bench, Kind, Part
from harness.processes import require, run
from harness.servers import HOST, Server, load
from harness.summary import Work

TESTS = ["point_select", "read_only", "read_write"]


def compare(bench: Bench) -> None:
    require("sysbench", "install it (Debian: sysbench)")
    rows = bench.scaled(1_000_000, least=1000)

    def sysbench(server: Server, test: str, *arguments: str) -> str:
        options = "--db-driver=pgsql --pgsql-user=postgres --pgsql-db=postgres".split()
        options += [f"--pgsql-host={HOST}", f"--pgsql-port={server.port}", f"--table-size={rows}"]
        return run("sysbench", f"oltp_{test}", *options, *arguments)

    def prepare(server: Server) -> None:
        sysbench(server, "read_write", "prepare")
        server.sql("VACUUM ANALYZE sbtest1")

    def run_test(test: str, server: Server, seconds: float) -> Work:
        output = sysbench(server, test, "--threads=8", f"--time={math.ceil(seconds)}", "run")
        return client_output.sysbench(output)

    with bench.pair() as servers:
        load(servers, prepare)
        measures = [Measure(test, partial(run_test, test)) for test in TESTS]
        bench.compare(f"sysbench with 8 clients and {rows:,} rows.", servers, *measures)


SYSBENCH = Part("sysbench", "sysbench's OLTP tests, with 8 clients", Kind.VERSUS, TESTS, compare)
