"""Drives pgcli below its prompt, which needs a terminal. `load` runs schema.sql; `explore`
describes the schema and completes names from it.
"""

import os
import sys
from pathlib import Path

from pgcli.completion_refresher import CompletionRefresher
from pgcli.main import OutputSettings, format_output
from pgcli.pgcompleter import PGCompleter
from pgcli.pgexecute import PGExecute
from pgspecial.main import PGSpecial
from prompt_toolkit.document import Document

# A command, and what its output must contain.
DESCRIPTIONS = {
    r"\l": [os.environ["PGDATABASE"]],
    r"\dn+": ["archive", "public"],
    r"\du": [os.environ["PGUSER"]],
    r"\d": ["authors", "books", "thick_books"],
    r"\dt+": ["authors", "books"],
    r"\dv": ["thick_books"],
    r"\dm": ["book_counts"],
    r"\di": ["books_by_title", "authors_pkey"],
    r"\ds": ["authors_id_seq"],
    r"\df+": ["reading_hours", "per_hour integer DEFAULT 40"],
    r"\dT": ["binding"],
    r"\dD": ["page_count", "VALUE > 0"],
    r"\dp": ["books"],
    r"\ddp": [],
    r"\db": ["pg_default"],
    r"\dE": [],
    r"\dx": ["plpgsql"],
    r"\dF": ["english"],
    r"\d authors": ["Referenced by", "books_author_id_fkey"],
    r"\d+ books": [
        "character varying(200)",
        "as on the cover",
        "books_by_title",
        "title_given",
        "REFERENCES authors(id)",
        "keep_books",
    ],
    r"\d+ archive.loans": ["RANGE (due)", "loans_early"],
    r"\d archive.loans_early": ["Partition of"],
    r"\d+ thick_books": ["View definition", "500"],
    r"\d books_by_title": ["lower"],
    r"\d authors_id_seq": ["last_value"],
    r"\sf reading_hours": ["SELECT pages / per_hour"],
}
# What has been typed, and how one of the completions must begin.
COMPLETIONS = {
    "SELECT * FROM boo": "books",
    "SELECT * FROM thi": "thick_books",
    "SELECT * FROM archive.": "loans",
    "SELECT * FROM books WHERE tit": "title",
    "SELECT * FROM books JOIN ": "authors ON authors.id = books.author_id",
    "SELECT reading": "reading_hours(",
    "SELECT NULL::bind": "binding",
    r"\c apps": os.environ["PGDATABASE"],
}


def output_of(text: str) -> str:
    lines = []
    for title, rows, headers, status, statement, is_ok, _ in executor.run(text, special):
        assert is_ok, f"{statement}: {status}"
        lines += format_output(
            title,
            rows,
            headers,
            status,
            OutputSettings(table_format="psql", dcmlfmt="", floatfmt=""),
        )
    return "\n".join(lines)


def explore() -> None:
    for command, parts in DESCRIPTIONS.items():
        print(command, flush=True)
        output = output_of(command)
        assert all(part in output for part in parts), f"{command} lacks one of {parts}:\n{output}"
    completer = PGCompleter(smart_completion=True, pgspecial=special)
    # pgcli calls these in a thread, where an error would go unnoticed.
    for refresh in CompletionRefresher.refreshers.values():
        refresh(completer, executor)
    for typed, wanted in COMPLETIONS.items():
        found = [completion.text for completion in completer.get_completions(Document(typed), None)]
        assert any(text.startswith(wanted) for text in found), (
            f"{typed!r} is not completed with {wanted!r}: {found}"
        )


executor, special = PGExecute(dsn=os.environ["DATABASE_URL"]), PGSpecial()
if sys.argv[1] == "load":
    output_of(Path("schema.sql").read_text())
else:
    explore()
