"""Which measures an argument such as `core/tpc-b` names."""

import re
from collections.abc import Sequence


def slug(name: str) -> str:
    """A measure's name as it is typed: "TPC-B, 8 clients" is `tpc-b-8-clients`."""
    return "-".join(re.findall(r"[a-z0-9]+", name.lower()))


def matching(names: Sequence[str], word: str) -> list[str]:
    """The measure with exactly this name, or else all whose names contain it."""
    exact = [name for name in names if slug(name) == slug(word)]
    return exact or [name for name in names if slug(word) in slug(name)]
