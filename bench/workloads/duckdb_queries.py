"""Runs statements on a file of DuckDB.

The arguments are that file and the megabytes of memory. Each line of input is a statement, and each
line of output its time in seconds. This program runs in the benchmark's virtual environment, which
has the package.
"""

import sys
import time

import duckdb  # type: ignore[import-not-found, unused-ignore]


def main() -> None:
    connection = duckdb.connect(sys.argv[1], config={"memory_limit": f"{sys.argv[2]}MiB"})
    connection.execute("SET enable_progress_bar = false")
    for statement in sys.stdin:
        began = time.perf_counter()
        connection.execute(statement).fetchall()
        print(time.perf_counter() - began, flush=True)


if __name__ == "__main__":
    main()
