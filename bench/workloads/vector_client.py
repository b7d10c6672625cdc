"""One client that loads and searches vectors: vector_client.py FOLDER SCALE OPERATOR.

Each line of input is a call as JSON, `[method, arguments…]`, and each line of output its result.
This program runs in the benchmark's virtual environment, which has the packages.
"""

import functools
import json
import struct
import sys
import time
from pathlib import Path
from typing import Any

import numpy  # type: ignore[import-not-found, unused-ignore]
import psycopg  # type: ignore[import-not-found, unused-ignore]

NEAREST = 10
# A row's tag is its position modulo this, so `tag < n` passes n in a thousand.
TAGS = 1_000

FOLDER, OPERATOR = Path(sys.argv[1]), sys.argv[3]
ROWS, QUERIES = numpy.load(FOLDER / "rows.npy"), numpy.load(FOLDER / "queries.npy")
ROWS = ROWS[: max(TAGS * NEAREST, round(len(ROWS) * float(sys.argv[2])))]


def binary(vector: Any) -> bytes:
    return struct.pack(">hh", len(vector), 0) + bytes(vector.astype(">f4").tobytes())


@functools.cache
def truth(tags: int) -> list[set[int]]:
    """Each query's nearest rows and their ties. Vectors for the cosine have unit length."""
    ids = numpy.flatnonzero(numpy.arange(len(ROWS)) % TAGS < tags)
    rows, nearest = ROWS[ids].astype(numpy.float64), []
    norms = (rows * rows).sum(axis=1)
    for some in numpy.array_split(QUERIES, 20):
        for ranks in norms - 2 * some.astype(numpy.float64) @ rows.T:
            last = numpy.partition(ranks, NEAREST - 1)[NEAREST - 1]
            nearest.append(set(ids[ranks <= last + 1e-7].tolist()))
    return nearest


def shape() -> list[int]:
    return list(ROWS.shape)


def load(port: int, table: str) -> None:
    statement = f"COPY {table} FROM STDIN (FORMAT binary)"
    with psycopg.connect(port=port) as connection, connection.cursor().copy(statement) as copy:
        copy.set_types(["int4", "int4", "bytea"])
        for position, row in enumerate(ROWS):
            copy.write_row((position, position % TAGS, binary(row)))


def search(port: int, table: str, width: int, tags: int, seconds: float) -> list[float]:
    """Returns the number of queries, their time, recall and p99. 0 seconds runs each query once."""
    condition = f"WHERE tag < {tags}" if tags < TAGS else ""
    query = f"SELECT id FROM {table} {condition} ORDER BY v {OPERATOR} $1 LIMIT {NEAREST}"
    targets, nearest = [binary(vector) for vector in QUERIES], truth(tags)
    times: list[float] = []
    with psycopg.connect(port=port, autocommit=True) as connection:
        connection.execute(f"SET hnsw.ef_search = {width}")
        connection.pgconn.prepare(b"nearest", query.encode())
        found, end = 0, time.perf_counter() + seconds
        while time.perf_counter() < end if seconds else len(times) < len(targets):
            at, begun = len(times) % len(targets), time.perf_counter()
            result = connection.pgconn.exec_prepared(b"nearest", [targets[at]], [1])
            times.append(time.perf_counter() - begun)
            if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
                sys.exit(result.error_message.decode())
            ids = {int(result.get_value(row, 0) or b"") for row in range(result.ntuples)}
            found += len(ids & nearest[at])
    count = len(times)
    return [count, sum(times), found / NEAREST / count, sorted(times)[count * 99 // 100]]


if __name__ == "__main__":
    methods: dict[str, Any] = {"shape": shape, "load": load, "search": search}
    for method, *arguments in map(json.loads, sys.stdin):
        print(json.dumps(methods[method](*arguments)), flush=True)
