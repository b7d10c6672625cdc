"""What the harness knows of a library's test suite."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from servers import Database


@dataclass(frozen=True)
class Batch:
    """Tests that share a process and a fresh database, so that a failed setup or a leftover spoils
    only these.
    """

    # What the suite's runner takes to select the tests.
    selector: str
    source: Path
    # An empty folder, where the process runs.
    folder: Path
    database: Database


@dataclass(frozen=True)
class Suite:
    name: str
    # The first is the library, whose source package has the tests.
    pins: tuple[str, ...]
    tests_folder: str
    selectors: tuple[str, ...]
    # Prepares a batch, and returns the arguments of Python that run it with one of `recorders`.
    prepare: Callable[[Batch], list[str]]
