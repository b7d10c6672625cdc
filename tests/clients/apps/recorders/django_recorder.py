"""A test runner for Django that selects tests and records their outcomes."""

from __future__ import annotations

import re
from typing import Any
from unittest import TestCase, TestSuite, TextTestResult

from django.test.runner import DiscoverRunner
from django.test.utils import iter_test_cases
from recording import is_selected, one_line, record, start_alarm, stop_alarm


class RecordingRunner(DiscoverRunner):
    def build_suite(self, *arguments: Any, **options: Any) -> TestSuite:
        return self.test_suite(
            test
            for test in iter_test_cases(super().build_suite(*arguments, **options))
            if is_selected(test.id())
        )

    def get_resultclass(self) -> type[TextTestResult]:
        return RecordingResult


class RecordingResult(TextTestResult):
    def startTest(self, test: TestCase) -> None:
        super().startTest(test)
        start_alarm()

    def stopTest(self, test: TestCase) -> None:
        stop_alarm()
        super().stopTest(test)

    def addSuccess(self, test: TestCase) -> None:
        super().addSuccess(test)
        record(name_of(test), None)

    def addError(self, test: TestCase, error: Any) -> None:
        super().addError(test, error)
        record(name_of(test), one_line(error[1]))

    def addFailure(self, test: TestCase, error: Any) -> None:
        super().addFailure(test, error)
        record(name_of(test), one_line(error[1]))

    def addSubTest(self, test: TestCase, subtest: TestCase, error: Any) -> None:
        super().addSubTest(test, subtest, error)
        if error:
            record(name_of(test), one_line(error[1]))

    def addSkip(self, test: TestCase, reason: str) -> None:
        super().addSkip(test, reason)
        record(name_of(test), f"Skipped: {reason}")


def name_of(test: TestCase) -> str:
    """A failure in the setup of a class is reported as "setUpClass (module.Class)", and is recorded
    under the name of the class.
    """
    return re.sub(r"^setUpClass \((.*)\)$", r"\1", test.id())
