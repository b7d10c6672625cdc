"""psycopg2: client-side parameters, named cursors, COPY, errors, types that are registered from the
catalogs. Takes a DSN.
"""

import datetime
import decimal
import io
import sys
import uuid

import psycopg2
import psycopg2.extras


def values(cur):
    psycopg2.extras.register_uuid()
    for name, value in {
        "smallint": 12,
        "bigint": 1 << 60,
        "float8": 0.1,
        "numeric": decimal.Decimal("12.50"),
        "text": "täxt \\ '",
        "boolean": True,
        "date": datetime.date(2024, 2, 29),
        "time": datetime.time(1, 2, 3, 4),
        "timestamp": datetime.datetime(2024, 1, 2, 3, 4, 5, 6),
        "interval": datetime.timedelta(days=3, seconds=5),
        "uuid": uuid.UUID(int=7),
        "int[]": [1, 2, None],
        "text[]": ["a", 'b"c', ""],
    }.items():
        cur.execute(f"SELECT %s::{name}", [value])
        found = cur.fetchone()[0]
        assert found == value, (name, value, found)
    cur.execute("SELECT %s::bytea", [psycopg2.Binary(b"\x00\xff\\")])
    assert bytes(cur.fetchone()[0]) == b"\x00\xff\\"
    cur.execute("SELECT %s::jsonb", [psycopg2.extras.Json({"a": [1, None]})])
    assert cur.fetchone()[0] == {"a": [1, None]}
    cur.execute("SELECT int4range(1, 5)")
    assert cur.fetchone()[0] == psycopg2.extras.NumericRange(1, 5)
    cur.execute(
        "SELECT id, n FROM (VALUES (1, 'one'), (2, 'two')) AS v (id, n) WHERE id IN %s", [(1, 2, 3)]
    )
    assert cur.fetchall() == [(1, "one"), (2, "two")]


def rows(conn, cur):
    cur.execute("DROP TABLE IF EXISTS psycopg2_rows")
    cur.execute("CREATE TABLE psycopg2_rows (id serial PRIMARY KEY, v text UNIQUE, n numeric)")
    found = psycopg2.extras.execute_values(
        cur,
        "INSERT INTO psycopg2_rows (v, n) VALUES %s RETURNING id",
        [(f"v{n}", n) for n in range(250)],
        page_size=100,
        fetch=True,
    )
    assert sorted(row[0] for row in found) == list(range(1, 251)), found
    cur.executemany(
        "UPDATE psycopg2_rows SET n = %s WHERE id = %s", [(n * 2, n) for n in range(1, 11)]
    )
    cur.execute("UPDATE psycopg2_rows SET n = 0 WHERE id <= %s", [10])
    assert cur.rowcount == 10 and cur.statusmessage == "UPDATE 10"
    conn.commit()
    try:
        cur.execute("INSERT INTO psycopg2_rows (v) VALUES ('v1')")
        raise AssertionError("a duplicate was taken")
    except psycopg2.errors.UniqueViolation as error:
        assert error.pgcode == "23505" and error.diag.constraint_name == "psycopg2_rows_v_key", (
            error.diag.constraint_name
        )
        conn.rollback()
    with conn, conn.cursor(cursor_factory=psycopg2.extras.RealDictCursor) as dicts:
        dicts.execute("SELECT id, v FROM psycopg2_rows WHERE id = 7")
        assert dicts.fetchone() == {"id": 7, "v": "v6"}


def named_cursors(conn):
    with conn.cursor("big") as cur:
        cur.itersize = 40
        cur.execute("SELECT id FROM psycopg2_rows WHERE id > %s ORDER BY id", [50])
        assert [row[0] for row in cur] == list(range(51, 251))
    conn.commit()
    with conn.cursor("scrolled", scrollable=True) as cur:
        cur.execute("SELECT id FROM psycopg2_rows ORDER BY id")
        assert cur.fetchmany(3) == [(1,), (2,), (3,)]
        cur.scroll(10)
        assert cur.fetchone() == (14,)
        cur.scroll(0, mode="absolute")
        assert cur.fetchone() == (1,)
        cur.scroll(249, mode="absolute")
        assert cur.fetchall() == [(250,)]
    with conn.cursor("forward", scrollable=False) as cur:
        cur.execute("SELECT id FROM psycopg2_rows ORDER BY id")
        cur.fetchmany(3)
        try:
            cur.scroll(-1)
            raise AssertionError("a forward cursor went back")
        except psycopg2.OperationalError as error:
            assert error.pgcode == "55000", error.pgcode
    conn.rollback()
    held = conn.cursor("held", withhold=True)
    held.execute("SELECT id FROM psycopg2_rows ORDER BY id LIMIT 5")
    conn.commit()
    assert held.fetchall() == [(n,) for n in range(1, 6)]
    held.close()
    conn.commit()


def copies(conn, cur):
    cur.copy_from(
        io.StringIO("1001\tx\t1.5\n1002\t\\N\t\\N\n"), "psycopg2_rows", columns=("id", "v", "n")
    )
    out = io.StringIO()
    cur.copy_expert(
        "COPY (SELECT * FROM psycopg2_rows WHERE id > 1000 ORDER BY id) TO STDOUT WITH (FORMAT "
        "csv, HEADER)",
        out,
    )
    assert out.getvalue() == "id,v,n\n1001,x,1.5\n1002,,\n", out.getvalue()
    conn.commit()


def catalog_types(conn, cur):
    cur.execute("DROP TYPE IF EXISTS psycopg2_mood")
    cur.execute("CREATE TYPE psycopg2_mood AS ENUM ('sad', 'ok')")
    cur.execute("SELECT 'sad'::psycopg2_mood, ARRAY['ok']::psycopg2_mood[]")
    assert cur.fetchone() == ("sad", "{ok}")
    assert [c.name for c in cur.description] == ["psycopg2_mood", "array"]
    cur.execute("DROP TYPE psycopg2_mood")
    conn.commit()


def main(dsn):
    conn = psycopg2.connect(dsn)
    cur = conn.cursor()
    assert conn.server_version // 10000 == 15 and conn.encoding == "UTF8"
    values(cur)
    rows(conn, cur)
    named_cursors(conn)
    copies(conn, cur)
    catalog_types(conn, cur)
    conn.set_session(isolation_level="SERIALIZABLE", readonly=True)
    cur.execute("SHOW transaction_isolation")
    assert cur.fetchone() == ("serializable",)
    conn.rollback()
    conn.set_session(readonly=False, autocommit=True)
    cur.execute("DROP TABLE psycopg2_rows")
    conn.close()


if __name__ == "__main__":
    main(sys.argv[1])
