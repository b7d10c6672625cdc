"""The statistics, the order of runs, and what a comparison refuses to print."""

import unittest
from collections.abc import Callable
from unittest import mock

from harness import selection, summary
from harness.comparison import Comparison
from harness.measure import Measure
from harness.processes import Failure
from harness.report import Table, figure
from harness.servers import Server
from harness.summary import Sample, Spread, Work


def samples(*counts: int) -> list[Sample]:
    return [Sample(Work(count, 1), cpu_seconds=1) for count in counts]


class Statistics(unittest.TestCase):
    def test_ratios_are_taken_round_by_round(self) -> None:
        # The ratio of the medians would be 1.
        self.assertEqual(
            summary.ratio(samples(20, 40, 10), samples(10, 20, 40)), Spread(0.25, 2, 2)
        )

    def test_cpu_time_keeps_a_burst(self) -> None:
        rounds = [Sample(Work(100, 1), cpu_seconds) for cpu_seconds in (1, 1, 4)]
        self.assertEqual(summary.cpu_seconds_each(rounds), 0.02)

    def test_percentiles(self) -> None:
        values = list(range(200, 0, -1))
        found = [summary.percentile(values, percent) for percent in (0, 50, 99, 100)]
        self.assertEqual(found, [1, 100, 198, 200])
        self.assertEqual(summary.percentile([7], 99), 7)


class FakeServer(Server):
    used = 0.0

    def cpu_seconds(self) -> float:
        return self.used


class Comparisons(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(mock.patch("harness.comparison.await_quiet"))
        self.enterContext(mock.patch("harness.report.progress"))
        self.a, self.b = FakeServer("a"), FakeServer("b")
        self.comparison = Comparison("", [self.a, self.b], rounds=3, seconds=2, as_times=False)

    def assert_refused(self, measure: Measure) -> None:
        self.assertRaises(Failure, self.comparison.add, measure)
        self.comparison.add_geometric_mean([measure.name])
        self.assertEqual(self.comparison.table.rows, [])

    def test_a_warm_up_is_followed_by_alternating_rounds(self) -> None:
        runs = []

        def run(server: Server, seconds: float) -> Work:
            runs.append(f"{server.name}{seconds:g}")
            return Work(1, seconds)

        self.comparison.add(Measure("m", run))
        self.assertEqual(runs, ["a1", "b1", "a2", "b2", "b2", "a2", "a2", "b2"])

    def test_deferred_work_is_counted_and_setting_up_is_not(self) -> None:
        def use(seconds: float) -> Callable[[Server], None]:
            return lambda _: setattr(self.a, "used", self.a.used + seconds)

        def run(server: Server, seconds: float) -> Work:
            use(1)(server)
            return Work(4000 if server is self.a else 2000, seconds)

        self.comparison.add(Measure("m", run, set_up=use(50), tear_down=use(50)))
        row = ["m", "2,000", "1,000", "2.00", "2.00–2.00", "500", "0"]
        self.assertEqual(self.comparison.table.rows, [row])

    def test_different_answers_give_no_ratio(self) -> None:
        self.assert_refused(Measure("m", lambda server, _: Work(1, 1, answer=server.name)))

    def test_different_checks_give_no_ratio(self) -> None:
        self.assert_refused(Measure("m", lambda *_: Work(1, 1), check=lambda server: server.name))


class Presentation(unittest.TestCase):
    def test_figures(self) -> None:
        texts = [figure(value) for value in (0.634, 9.999, 41.28, 99.99, 16005.4, 3)]
        self.assertEqual(texts, ["0.63", "10.0", "41.3", "100", "16,005", "3"])

    def test_markdown(self) -> None:
        table = Table("Caption.", ["name", "a"], [["row", "1"]])
        self.assertEqual(
            table.markdown(), "Caption.\n\n| name | a |\n| --- | ---: |\n| row | 1 |\n"
        )

    def test_an_exact_name_selects_one_measure(self) -> None:
        names = ["query 1", "query 10", "TPC-B, 32 clients"]
        self.assertEqual(selection.matching(names, "query-1"), names[:1])
        self.assertEqual(selection.matching(names, "query"), names[:2])
        self.assertEqual(selection.matching(names, "tpc-b"), names[2:])
        self.assertEqual(selection.matching(names, ""), names)
