"""pg8000: a driver in pure Python, with its own reading of the protocol. Takes a DSN."""

import datetime
import decimal
import io
import sys
import uuid

import pg8000.dbapi
import pg8000.native


def arguments(dsn):
    parts = dict(part.split("=", 1) for part in dsn.split())
    return {
        "host": parts["host"],
        "port": int(parts["port"]),
        "user": parts["user"],
        "database": parts["dbname"],
    }


def native(conn):
    for name, value in {
        "smallint": 12,
        "bigint": 1 << 60,
        "float8": 0.1,
        "numeric": decimal.Decimal("12.50"),
        "text": "täxt",
        "boolean": True,
        "date": datetime.date(2024, 2, 29),
        "time": datetime.time(1, 2, 3, 4),
        "timestamp": datetime.datetime(2024, 1, 2, 3, 4, 5, 6),
        "bytea": b"\x00\xff",
        "uuid": uuid.UUID(int=7),
        "jsonb": {"a": [1, None]},
        "int[]": [1, 2],
        "text[]": ["a", 'b"c'],
    }.items():
        found = conn.run(
            f"SELECT CAST(:value AS {name})", value=value if name != "jsonb" else '{"a": [1, null]}'
        )
        assert found == [[value]], (name, value, found)
    conn.run("DROP TABLE IF EXISTS pg8000_rows")
    conn.run("CREATE TABLE pg8000_rows (id int PRIMARY KEY, v text)")
    statement = conn.prepare("INSERT INTO pg8000_rows VALUES (:id, :v)")
    for n in range(30):
        statement.run(id=n, v=f"v{n}")
    statement.close()
    assert conn.run(
        "SELECT count(*) FROM pg8000_rows WHERE id = ANY(CAST(:ids AS int[]))", ids=[1, 2, 99]
    ) == [[2]]
    assert [
        (c["name"], c["type_oid"])
        for c in (conn.run("SELECT id, v FROM pg8000_rows LIMIT 1"), conn.columns)[1]
    ] == [("id", 23), ("v", 25)]
    conn.run("COPY pg8000_rows FROM STDIN", stream=io.StringIO("100\tcopied\n101\t\\N\n"))
    out = io.BytesIO()
    conn.run("COPY (SELECT * FROM pg8000_rows WHERE id >= 100 ORDER BY id) TO STDOUT", stream=out)
    assert out.getvalue() == b"100\tcopied\n101\t\\N\n", out.getvalue()
    try:
        conn.run("INSERT INTO pg8000_rows VALUES (1)")
        raise AssertionError("a duplicate was taken")
    except pg8000.native.DatabaseError as error:
        assert error.args[0]["C"] == "23505" and error.args[0]["n"] == "pg8000_rows_pkey", (
            error.args
        )


def dbapi(conn):
    cur = conn.cursor()
    cur.executemany("UPDATE pg8000_rows SET v = %s WHERE id = %s", [("new", 1), ("new", 2)])
    cur.execute("SELECT id FROM pg8000_rows WHERE v = %s ORDER BY id", ("new",))
    assert [row[0] for row in cur.fetchall()] == [1, 2]
    conn.rollback()
    cur.execute("DECLARE c SCROLL CURSOR FOR SELECT id FROM pg8000_rows ORDER BY id")
    cur.execute("FETCH FORWARD 3 FROM c")
    assert [row[0] for row in cur.fetchall()] == [0, 1, 2]
    cur.execute("FETCH PRIOR FROM c")
    assert [row[0] for row in cur.fetchall()] == [1]
    cur.execute("CLOSE c")
    conn.commit()
    cur.execute("SELECT v FROM pg8000_rows WHERE id = 1")
    assert list(cur.fetchone()) == ["v1"]
    conn.commit()


def main(dsn):
    conn = pg8000.native.Connection(**arguments(dsn))
    native(conn)
    conn.close()
    conn = pg8000.dbapi.connect(**arguments(dsn))
    dbapi(conn)
    conn.cursor().execute("DROP TABLE pg8000_rows")
    conn.commit()
    conn.close()


if __name__ == "__main__":
    main(sys.argv[1])
