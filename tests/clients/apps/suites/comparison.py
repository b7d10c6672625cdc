"""Counts how many of the tests that pass on PostgreSQL pass on Partita, and lists the others."""

from __future__ import annotations

import dataclasses
import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

import installation
from processes import Failure
from servers import Database
from suites.batches import REPORTS, Runner
from suites.suite import Suite
from tables import print_table

PERCENT_MIN = 99
# Of the tests of one batch.
RERUNS_MAX = 12
OUTCOMES = installation.CACHE / "outcomes"

Start = Callable[[], Database]


def compare(
    suites: Sequence[Suite],
    postgresql: Start,
    partita: Start | None,
    only: str,
    seconds_max: float,
    version: int,
) -> bool:
    """Returns whether each suite reached `PERCENT_MIN`."""
    rows, reports, is_ok = (
        [["suite", "passed on PostgreSQL", "of these on Partita", "percent"]],
        [],
        True,
    )
    for suite in suites:
        library = re.sub(r"\[.*\]", "", suite.pins[0])
        environment = installation.python_packages(f"suite-{suite.name}", suite.pins)
        source = installation.source_package(f"source-{suite.name}", library, environment)
        if not (source / suite.tests_folder).is_dir():
            print(f"skipped {suite.name}: the source package of {library} has no tests", flush=True)
            rows.append([library, "no tests", "-", "-"])
            continue
        expected = passed_on_postgresql(
            Runner(suite, environment, source, only, seconds_max), postgresql, version
        )
        total = sum(map(len, expected.values()))
        if partita is None or not total:
            rows.append([library, str(total), "-", "-"])
            continue
        errors = failed_on_partita(
            Runner(suite, environment, source, only, seconds_max), partita(), expected
        )
        passed = total - len(errors)
        is_ok &= 100 * passed >= PERCENT_MIN * total
        # Rounded down, so that a near miss does not look like the goal.
        rows.append([library, str(total), str(passed), f"{1000 * passed // total / 10:.1f}"])
        reports.append(write_report(suite, errors))
    print_table(rows)
    for report in reports:
        print(
            f"tests that pass only on PostgreSQL: {report} (the runner's output is in "
            f"{report.with_suffix('')})"
        )
    return is_ok


def passed_on_postgresql(runner: Runner, postgresql: Start, version: int) -> dict[str, list[str]]:
    """The tests of each batch. Only a whole batch is cached."""
    passed = {}
    for selector in runner.suite.selectors:
        key = hashlib.sha256(repr((runner.suite.pins, selector)).encode()).hexdigest()[:16]
        cache = OUTCOMES / str(version) / runner.suite.name / f"{key}.json"
        if cache.exists():
            tests = json.loads(cache.read_text())
        else:
            outcomes = runner.run(selector, postgresql())
            if not outcomes.is_complete:
                raise Failure(
                    f"{runner.suite.name} {selector} does not run on PostgreSQL: "
                    f"{outcomes.ending}; see {REPORTS / runner.suite.name}"
                )
            tests = outcomes.passed()
            if not runner.only:
                cache.parent.mkdir(parents=True, exist_ok=True)
                cache.write_text(json.dumps(tests, indent=0))
        passed[selector] = [test for test in tests if re.search(runner.only, test)]
    return passed


def failed_on_partita(
    runner: Runner, server: Database, expected: Mapping[str, Sequence[str]]
) -> dict[str, str]:
    """The error of each expected test that does not pass."""
    errors = {}
    for selector, tests in expected.items():
        if tests:
            outcomes = runner.run(selector, server)
            failed = {test: error for test in tests if (error := outcomes.error(test))}
            errors |= (
                failed
                if len(failed) > RERUNS_MAX
                else failed_alone(runner, server, selector, failed)
            )
    return errors


def failed_alone(
    runner: Runner, server: Database, selector: str, failed: Mapping[str, str]
) -> dict[str, str]:
    """A test that fails may skip its cleanup, and so fail the later ones of its batch. These run
    again, each in a new database.
    """
    errors = dict([*failed.items()][:1])
    for test in [*failed][1:]:
        if (
            error := dataclasses.replace(runner, only=f"^{re.escape(test)}$")
            .run(selector, server)
            .error(test)
        ):
            errors[test] = error
    return errors


def write_report(suite: Suite, errors: Mapping[str, str]) -> Path:
    """Groups the tests by their errors, the most frequent first."""
    groups = defaultdict(list)
    for test, error in errors.items():
        groups[re.sub(r"\b0x[0-9a-f]{8,}", "0x…", error)].append(test)
    lines = []
    for error, tests in sorted(groups.items(), key=lambda group: (-len(group[1]), group[0])):
        lines += [f"{len(tests)}  {error}", *(f"    {test}" for test in sorted(tests))]
    path = REPORTS / f"{suite.name}.txt"
    path.write_text("".join(f"{line}\n" for line in lines))
    return path
