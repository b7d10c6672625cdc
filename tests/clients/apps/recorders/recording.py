"""What the recorders share. They run inside a suite's process, and write each outcome at once, so
that it survives a time limit.

The file that APPS_OUTCOMES names gets lines of JSON: [test, error], where the error is null for a
pass. APPS_ONLY selects tests.
"""

from __future__ import annotations

import json
import os
import re
import signal

TEST_SECONDS_MAX = 120
ERROR_COLUMNS_MAX = 300
# Read now, since tests change the environment.
OUTCOMES, ONLY = os.environ["APPS_OUTCOMES"], re.compile(os.environ["APPS_ONLY"])


class TestTakesTooLong(Exception):
    pass


def is_selected(test: str) -> bool:
    return ONLY.search(test) is not None


def record(test: str, error: str | None) -> None:
    with open(OUTCOMES, "a") as outcomes:
        print(json.dumps([test, error and error[:ERROR_COLUMNS_MAX]]), file=outcomes)


def one_line(error: BaseException) -> str:
    return f"{type(error).__name__}: {next(iter(str(error).strip().splitlines()), '')}"


def start_alarm() -> None:
    """Makes a test that hangs fail, so that the following ones still run."""

    def interrupt(*_: object) -> None:
        raise TestTakesTooLong(f"no end after {TEST_SECONDS_MAX} s")

    signal.signal(signal.SIGALRM, interrupt)
    signal.alarm(TEST_SECONDS_MAX)


def stop_alarm() -> None:
    signal.alarm(0)
