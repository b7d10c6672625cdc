"""The statistics of interleaved rounds."""

import math
import statistics
from collections.abc import Sequence
from dataclasses import dataclass


@dataclass(frozen=True)
class Work:
    """What a client did in one run."""

    count: int  # Transactions, statements or rows.
    seconds: float
    retries: int = 0
    answer: str | None = None  # If given, it must be the same on both servers.

    @property
    def rate(self) -> float:
        return self.count / self.seconds


@dataclass(frozen=True)
class Sample:
    """One server's share of one round."""

    work: Work
    cpu_seconds: float


@dataclass(frozen=True)
class Spread:
    lowest: float
    median: float
    highest: float

    @staticmethod
    def of(values: Sequence[float]) -> "Spread":
        return Spread(min(values), statistics.median(values), max(values))


def order(round_number: int) -> tuple[int, int]:
    """Which server runs first and second. Alternating cancels a drift of the machine's speed."""
    return (1, 0) if round_number % 2 else (0, 1)


def ratio(first: Sequence[Sample], second: Sequence[Sample]) -> Spread:
    """Divides the rates round by round, so that noise that slows a whole round cancels."""
    return Spread.of([a.work.rate / b.work.rate for a, b in zip(first, second, strict=True)])


def median_rate(samples: Sequence[Sample]) -> float:
    return statistics.median(sample.work.rate for sample in samples)


def cpu_seconds_each(samples: Sequence[Sample]) -> float:
    """A mean, because a median would leave out background work that comes in bursts."""
    return sum(s.cpu_seconds for s in samples) / sum(s.work.count for s in samples)


def retry_share(samples: Sequence[Sample]) -> float:
    return sum(s.work.retries for s in samples) / sum(s.work.count for s in samples)


def percentile(values: Sequence[float], percent: int) -> float:
    """The smallest value that is not below this percentage of the values."""
    return sorted(values)[max(0, math.ceil(percent * len(values) / 100) - 1)]
