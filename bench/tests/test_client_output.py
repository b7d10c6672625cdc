"""Parsing the output of clients."""

import unittest

from harness import client_output
from harness.processes import Failure
from harness.summary import Work

PGBENCH = """\
transaction type: multiple scripts
number of transactions actually processed: 1000
number of failed transactions: 0 (0.000%)
number of transactions retried: 2 (0.200%)
total number of retries: 3
initial connection time = 12.345 ms
tps = 500.000000 (without initial connection time)
SQL script 1: 0.sql
 - 450 transactions (45.0% of total, tps = 225.000000)
 - number of failed transactions: 0 (0.000%)
"""
SYSBENCH = """\
SQL statistics:
    transactions:                        900    (449.55 per sec.)
    queries:                             18000  (8991.01 per sec.)
    ignored errors:                      4      (2.00 per sec.)
    reconnects:                          0      (0.00 per sec.)

General statistics:
    total time:                          2.0020s
"""


class Pgbench(unittest.TestCase):
    def test_totals(self) -> None:
        self.assertEqual(client_output.pgbench(PGBENCH), Work(1000, 2, retries=3))

    def test_bad_runs(self) -> None:
        for output in [
            PGBENCH.replace("failed transactions: 0", "failed transactions: 1", 1),
            PGBENCH.replace("processed: 1000", "processed: 0"),
            PGBENCH + "pgbench: error: Run was aborted; the above results are incomplete.",
            "",
        ]:
            with self.subTest(output):
                self.assertRaises(Failure, client_output.pgbench, output)

    def test_errors_are_listed(self) -> None:
        self.assertEqual(client_output.pgbench_with_errors(PGBENCH), (1000, []))
        output = (
            "pgbench: error: client 3 script 0 aborted in command 0 query 0: ERROR:  no memory\n"
            "pgbench: error: client 4 aborted in command 0 (SQL) of script 0; perhaps it died\n"
            + PGBENCH.replace("failed transactions: 0", "failed transactions: 2", 1)
            + "pgbench: error: Run was aborted; the above results are incomplete."
        )
        count, errors = client_output.pgbench_with_errors(output)
        self.assertEqual((count, len(errors)), (1000, 4))
        self.assertIn("ERROR:  no memory", errors[0])

    def test_latencies(self) -> None:
        log = "0 1 1500 0 1700000000 1 500\n1 1 250 0 1700000000 2 0\n"
        self.assertEqual(client_output.pgbench_latencies_ms(log), [1.5, 0.25])
        self.assertEqual(client_output.pgbench_latencies_ms(log, True), [1, 0.25])
        self.assertRaises(Failure, client_output.pgbench_latencies_ms, "0 1 failed 0 1 1")


class Sysbench(unittest.TestCase):
    def test_totals(self) -> None:
        self.assertEqual(client_output.sysbench(SYSBENCH), Work(900, 2.002, retries=4))

    def test_bad_runs(self) -> None:
        for output in [SYSBENCH.replace(" 0      (0.00", " 1 (0.5"), f"FATAL: x\n{SYSBENCH}", ""]:
            with self.subTest(output):
                self.assertRaises(Failure, client_output.sysbench, output)


class Psql(unittest.TestCase):
    def test_times_are_summed_and_rows_sorted(self) -> None:
        output = "b|2\na|1\nTime: 500.000 ms\nTime: 1500.000 ms (00:01.500)"
        self.assertEqual(client_output.psql_timed(output), (2, "a|1\nb|2"))

    def test_no_time(self) -> None:
        self.assertRaises(Failure, client_output.psql_timed, "a|1")
