"""Tables on standard output, as aligned text or Markdown; everything else on standard error."""

import sys
from collections.abc import Sequence
from dataclasses import dataclass, field


@dataclass
class Table:
    """The first column names the row, and the others hold figures."""

    caption: str
    header: Sequence[str]
    rows: list[Sequence[str]] = field(default_factory=list)

    def add(self, name: str, *cells: str | float) -> None:
        texts = [cell if isinstance(cell, str) else figure(cell) for cell in cells]
        self.rows.append([name, *texts, *[""] * (len(self.header) - 1 - len(texts))])
        progress("")

    def markdown(self) -> str:
        rule = ["---", *["---:"] * (len(self.header) - 1)]
        lines = [f"| {' | '.join(row)} |" for row in (self.header, rule, *self.rows)]
        return "\n".join([self.caption, "", *lines, ""])

    def text(self) -> str:
        rows = [self.header, *self.rows]
        widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
        lines = [
            "  ".join([row[0].ljust(widths[0]), *map(str.rjust, row[1:], widths[1:])]).rstrip()
            for row in rows
        ]
        return "\n".join([self.caption, *lines, ""])


def figure(value: float) -> str:
    """About three significant digits, or a whole number."""
    if isinstance(value, int) or value == 0 or abs(value) >= 99.95:
        return f"{value:,.0f}"
    return f"{value:.1f}" if abs(value) >= 9.995 else f"{value:.2f}"


def note(message: str) -> None:
    progress("")
    print(f"bench/run: {message}", file=sys.stderr, flush=True)


def progress(message: str) -> None:
    """Replaces the status line of a terminal."""
    if sys.stderr.isatty():
        print(f"\r\x1b[K{message}", end="", file=sys.stderr, flush=True)
