import asyncio

import asyncpg
import numpy
import pgvector.asyncpg
import pgvector.psycopg
import psycopg
from pgvector import Bit, HalfVector, SparseVector, Vector

VALUES = Vector([1.5, -2, 0]), HalfVector([0.25, 0, 7]), SparseVector({2: 3.5}, 1_000_000)
POINTS = numpy.random.default_rng(1).normal(size=(1_000, 4)).astype(numpy.float32)
TARGET = POINTS[0] / 2
NEAREST = numpy.linalg.norm(POINTS - TARGET, axis=1).argsort()[:5].tolist()


def with_psycopg():
    with psycopg.connect(autocommit=True) as db:
        pgvector.psycopg.register_vector(db)
        for mark, binary in ("%t", False), ("%b", True), ("%b", False), ("%t", True):
            for value in (*VALUES, [VALUES[0], VALUES[0]]):
                assert db.execute(f"SELECT {mark}", [value], binary=binary).fetchone() == (value,)
            assert db.execute(f"SELECT {mark} <~> B'110'", [Bit("011")]).fetchone() == (2,)
        db.execute("CREATE TABLE points (id int PRIMARY KEY, v vector(4))")
        with db.cursor().copy("COPY points FROM STDIN (FORMAT binary)") as copy:
            copy.set_types(["int4", "vector"])
            for row in enumerate(POINTS):
                copy.write_row(row)
        db.execute("CREATE INDEX CONCURRENTLY ON points USING hnsw (v vector_l2_ops)")
        for _ in range(10):
            rows = db.execute("SELECT id FROM points ORDER BY v <-> %s LIMIT %s", [TARGET, 5])
            assert [id for (id,) in rows] == NEAREST
        for bad in Vector([1, 2]), Vector([1, 2, 3, numpy.nan]):
            try:
                db.execute("INSERT INTO points VALUES (-1, %b)", [bad])
                raise AssertionError(f"{bad} is accepted")
            except psycopg.Error as error:
                assert error.sqlstate == "22000", error


async def with_asyncpg():
    db = await asyncpg.connect()
    await pgvector.asyncpg.register_vector(db)
    row = await db.fetchrow("SELECT $1::vector, $2::halfvec, $3::sparsevec", *VALUES)
    assert tuple(row) == VALUES, row
    assert await db.fetchval("SELECT $1::vector[]", [VALUES[0]]) == [VALUES[0]]
    await db.copy_records_to_table("points", records=[(-1, TARGET)])
    rows = await db.fetch("SELECT id FROM points ORDER BY v <-> $1 LIMIT 6", TARGET)
    assert [id for (id,) in rows] == [-1, *NEAREST]
    await db.close()


with_psycopg()
asyncio.run(with_asyncpg())
