"""A plugin of pytest that selects tests and records their outcomes."""

from __future__ import annotations

import re
from collections.abc import Generator

import pytest
from recording import is_selected, one_line, record, start_alarm, stop_alarm

# SQLAlchemy appends the driver and the server's version to the names of classes.
BACKEND = re.compile(r"_postgresql\+[a-z0-9]+(_\d+)+")


def name_of(item: pytest.Item) -> str:
    return BACKEND.sub("", item.nodeid)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None, None, None]:
    yield
    items[:] = [item for item in items if is_selected(name_of(item))]


def pytest_sessionfinish(session: pytest.Session, exitstatus: int) -> None:
    """It is no error if the selection leaves nothing of a batch."""
    if exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        session.exitstatus = pytest.ExitCode.OK


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Generator[None, None, None]:
    """Limits the time of one phase of a test."""
    start_alarm()
    try:
        yield
    finally:
        stop_alarm()


pytest_runtest_call = pytest_runtest_teardown = pytest_runtest_setup


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if not report.passed:
        record(name_of(item), one_line(call.excinfo.value) if call.excinfo else report.outcome)
    elif report.when == "call":
        record(name_of(item), None)
    return report
