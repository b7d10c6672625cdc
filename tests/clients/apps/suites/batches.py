"""Runs the batches of a suite on a server, and reads the outcomes that the recorders wrote."""

from __future__ import annotations

import json
import re
import time
from dataclasses import dataclass
from pathlib import Path

import installation
from processes import Failure, started, temporary_folder
from servers import Database, fresh_database
from suites.suite import Batch, Suite

RECORDERS = Path(__file__).resolve().parent.parent / "recorders"
REPORTS = installation.CACHE / "reports"
EXCEPTION_LINE = re.compile(
    r"^(?:INTERNALERROR> |E +)?([\w.]+(?:Error|Exception|Warning): .*)$", re.MULTILINE
)
OUT_OF_TIME = "the suite's time ran out"


@dataclass(frozen=True)
class Outcomes:
    """Of one batch on one server."""

    # For each test that ran: None if it passed, or else why not. The name of a class stands for all
    # its tests.
    errors: dict[str, str | None]
    # Why a test may be missing.
    ending: str
    is_complete: bool = False

    def passed(self) -> list[str]:
        return [test for test, error in self.errors.items() if error is None]

    def error(self, test: str) -> str | None:
        if test in self.errors:
            return self.errors[test]
        return self.errors.get(test.rpartition(".")[0]) or f"not run: {self.ending}"


@dataclass
class Runner:
    """Runs batches of one suite on one server, until their time is used up."""

    suite: Suite
    environment: Path
    source: Path
    only: str
    seconds_left: float

    def run(self, selector: str, server: Database) -> Outcomes:
        if self.seconds_left <= 0:
            return Outcomes({}, OUT_OF_TIME)
        begun = time.monotonic()
        log = (
            REPORTS
            / self.suite.name
            / server.server.lower()
            / (re.sub(r"\W+", "_", selector) + ".log")
        )
        log.parent.mkdir(parents=True, exist_ok=True)
        try:
            with temporary_folder() as folder, fresh_database(server) as database:
                outcomes = self.run_batch(Batch(selector, self.source, folder, database), log)
        except Failure as failure:
            outcomes = Outcomes({}, " ".join(str(failure).splitlines()[1:2]) or str(failure))
        seconds = time.monotonic() - begun
        self.seconds_left -= seconds
        note = "" if outcomes.is_complete else f" ({outcomes.ending})"
        print(
            f"{self.suite.name} {selector} on {server.server}: {len(outcomes.passed())} of "
            f"{len(outcomes.errors)} passed, {seconds:.0f} s{note}",
            flush=True,
        )
        return outcomes

    def run_batch(self, batch: Batch, log: Path) -> Outcomes:
        records = batch.folder / "outcomes.jsonl"
        records.touch()
        command = [self.environment / "bin" / "python", *self.suite.prepare(batch)]
        # Some of Django's tests need temporary files to lie outside of the current folder.
        with temporary_folder() as scratch:
            variables = {
                "PYTHONPATH": str(RECORDERS),
                "TMPDIR": str(scratch),
                "APPS_OUTCOMES": str(records),
                "APPS_ONLY": self.only,
            }
            with started(
                command, log, folder=batch.folder, variables=batch.database.variables() | variables
            ) as process:
                code = process.finish(self.seconds_left)
        errors = read_records(records)
        if code is None:
            return Outcomes(errors, OUT_OF_TIME)
        # Both runners exit with 1 if tests failed. Django's also does if its setup failed.
        if code == 0 or (code == 1 and errors):
            return Outcomes(errors, "the runner did not report it", is_complete=True)
        exceptions = EXCEPTION_LINE.findall(process.output())
        return Outcomes(
            errors, exceptions[-1] if exceptions else f"the runner ended with code {code}"
        )


def read_records(path: Path) -> dict[str, str | None]:
    """A test may have several records, of its phases or subtests. The first error counts."""
    errors: dict[str, str | None] = {}
    for line in path.read_text().splitlines():
        test, error = json.loads(line)
        errors[test] = errors.get(test) or error
    return errors
