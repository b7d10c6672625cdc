"""LISTEN and NOTIFY between clients: psycopg 3, psycopg 2 and asyncpg. Takes a DSN."""

import asyncio
import select
import sys
import threading
import time

import asyncpg
import psycopg
import psycopg2

LIMIT = 20


def heard(connection, count):
    """The next notifications of a psycopg connection, as many as are expected."""
    found = []
    for notify in connection.notifies(timeout=LIMIT, stop_after=count):
        found.append((notify.channel, notify.payload, notify.pid))
    return found


def transactions(dsn):
    with psycopg.connect(dsn, autocommit=True) as listener, psycopg.connect(dsn) as sender:
        pid = sender.info.backend_pid
        listener.execute("LISTEN jobs")
        listener.execute('LISTEN "Other Jobs"')
        sender.execute("CREATE TABLE notified (id int PRIMARY KEY)")
        sender.execute("NOTIFY jobs, 'one'")
        sender.execute("NOTIFY jobs, 'one'")
        sender.execute("SELECT pg_notify('Other Jobs', 'zwölf')")
        sender.execute("SAVEPOINT a")
        sender.execute("NOTIFY jobs, 'never'")
        sender.execute("ROLLBACK TO a")
        sender.execute("NOTIFY unheard, 'x'")
        sender.execute("NOTIFY jobs")
        sender.commit()
        expected = [("jobs", "one", pid), ("Other Jobs", "zwölf", pid), ("jobs", "", pid)]
        assert (found := heard(listener, 3)) == expected, found
        sender.execute("NOTIFY jobs, 'rolled back'")
        sender.rollback()
        sender.execute("NOTIFY jobs, 'next'")
        sender.commit()
        assert (found := heard(listener, 1)) == [("jobs", "next", pid)], found
        # Inside of a transaction nothing comes. What comes with the answer to a statement is passed
        # to handlers alone.
        arrived = []
        listener.add_notify_handler(arrived.append)
        with listener.transaction():
            listener.execute("SELECT 1")
            sender.execute("NOTIFY jobs, 'later'")
            sender.commit()
            time.sleep(0.2)
            listener.execute("SELECT 1")
            assert not arrived, arrived
        listener.execute("NOTIFY jobs, 'own'")
        found = [(notify.payload, notify.pid) for notify in arrived]
        assert found == [("later", pid), ("own", listener.info.backend_pid)], found
        listener.remove_notify_handler(arrived.append)
        listener.execute("UNLISTEN jobs")
        sender.execute("NOTIFY jobs, 'too late'")
        sender.execute("NOTIFY \"Other Jobs\", 'x'")
        sender.execute("DROP TABLE notified")
        sender.commit()
        assert (found := heard(listener, 1)) == [("Other Jobs", "x", pid)], found


def triggers(dsn):
    """The common way: a trigger notifies of each row."""
    with (
        psycopg.connect(dsn, autocommit=True) as connection,
        psycopg.connect(dsn, autocommit=True) as listener,
    ):
        connection.execute("CREATE TABLE told (id int PRIMARY KEY, v text)")
        connection.execute(
            "CREATE FUNCTION tell() RETURNS trigger LANGUAGE plpgsql AS "
            "$$ BEGIN PERFORM pg_notify('told', TG_OP || ' ' || row_to_json(NEW)::text); RETURN "
            "NEW; END $$"
        )
        connection.execute(
            "CREATE TRIGGER tell AFTER INSERT OR UPDATE ON told FOR EACH ROW EXECUTE FUNCTION "
            "tell()"
        )
        listener.execute("LISTEN told")
        connection.execute("INSERT INTO told VALUES (1, 'a'), (2, 'b')")
        connection.execute("UPDATE told SET v = 'c' WHERE id = 2")
        found = [payload for _, payload, _ in heard(listener, 3)]
        assert found == [
            'INSERT {"id":1,"v":"a"}',
            'INSERT {"id":2,"v":"b"}',
            'UPDATE {"id":2,"v":"c"}',
        ], found
        connection.execute("DROP TABLE told")
        connection.execute("DROP FUNCTION tell")


def polling(dsn):
    """psycopg 2 waits for its socket."""
    listener, sender = psycopg2.connect(dsn), psycopg2.connect(dsn)
    listener.autocommit = sender.autocommit = True
    listener.cursor().execute("LISTEN polled")
    threading.Timer(0.2, lambda: sender.cursor().execute("NOTIFY polled, 'now'")).start()
    assert select.select([listener], [], [], LIMIT) != ([], [], []), "nothing came"
    listener.poll()
    assert [(n.channel, n.payload) for n in listener.notifies] == [("polled", "now")]
    listener.close()
    sender.close()


def many(dsn):
    """Several senders at once: nothing is lost, and each one's messages keep their order."""
    senders, each = 4, 100
    with psycopg.connect(dsn, autocommit=True) as listener:
        listener.execute("LISTEN many")

        def send(number):
            with psycopg.connect(dsn, autocommit=True) as sender:
                for at in range(each):
                    sender.execute("SELECT pg_notify('many', %s)", [f"{number} {at}"])

        threads = [threading.Thread(target=send, args=[number]) for number in range(senders)]
        for thread in threads:
            thread.start()
        payloads = [payload for _, payload, _ in heard(listener, senders * each)]
        for thread in threads:
            thread.join()
    for number in range(senders):
        own = [int(payload.split()[1]) for payload in payloads if payload.startswith(f"{number} ")]
        assert own == list(range(each)), own


async def callbacks(dsn):
    parts = dict(part.split("=", 1) for part in dsn.split())
    arguments = {
        "host": parts["host"],
        "port": int(parts["port"]),
        "user": parts["user"],
        "database": parts["dbname"],
    }
    listener, sender = await asyncpg.connect(**arguments), await asyncpg.connect(**arguments)
    found = asyncio.Queue()
    await listener.add_listener(
        "called",
        lambda _connection, pid, channel, payload: found.put_nowait((pid, channel, payload)),
    )
    await sender.execute("SELECT pg_notify('called', $1)", "back")
    assert await asyncio.wait_for(found.get(), LIMIT) == (sender.get_server_pid(), "called", "back")
    async with sender.transaction():
        await sender.execute("NOTIFY called, 'first'")
        await sender.execute("NOTIFY called, 'second'")
    assert [(await asyncio.wait_for(found.get(), LIMIT))[2] for _ in range(2)] == [
        "first",
        "second",
    ]
    await listener.close()
    await sender.close()


def main(dsn):
    transactions(dsn)
    triggers(dsn)
    polling(dsn)
    many(dsn)
    asyncio.run(callbacks(dsn))


if __name__ == "__main__":
    main(sys.argv[1])
