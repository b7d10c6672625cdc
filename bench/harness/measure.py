"""A measure: one workload whose speed is compared between two servers."""

from collections.abc import Callable
from dataclasses import dataclass

from harness.servers import Server
from harness.summary import Work


def _nothing(_server: Server) -> None:
    pass


@dataclass(frozen=True)
class Measure:
    name: str
    # Runs for the given seconds, or does a fixed amount of work and ignores them.
    run: Callable[[Server, float], Work]
    # Before and after each round. Neither is timed.
    set_up: Callable[[Server], object] = _nothing
    tear_down: Callable[[Server], object] = _nothing
    # After the last round. It raises Failure, or returns what must be equal on both servers.
    check: Callable[[Server], str | None] = _nothing
    # Without it there is one round and no warm-up.
    is_repeatable: bool = True
