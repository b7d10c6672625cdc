"""pgbench's own tables and scripts, and the small tables that several parts share."""

from pathlib import Path

from harness.installation import postgres_program
from harness.pgbench import Load
from harness.processes import Failure, run
from harness.servers import Server

PGBENCH_SCALE = 10
# Deadlocks and serialization failures are retried, as an application would.
RETRY = "--max-tries=10"
RANDOM_KEY = "\\set id random(1, 9000000000000000000)\n"
ACCOUNTS = "CREATE TABLE {} (aid int PRIMARY KEY, bid int, abalance int, filler char(84))"
ITEMS_PER_INSERT = 50_000


def load_pgbench(server: Server, scale: int) -> None:
    # Keys before rows: a key that is added later rewrites Partita's table, and the old rows would
    # be removed in the middle of a measure.
    run(postgres_program("pgbench"), "-i", "-q", "-Idtpgv", f"-s{scale}", f"-p{server.port}")


def check_balances(server: Server) -> None:
    """Holds after any mix of TPC-B and simple updates."""
    difference = server.sql("""SELECT (SELECT sum(abalance) FROM pgbench_accounts)
        - (SELECT coalesce(sum(delta), 0) FROM pgbench_history)""")
    if difference != "0":
        raise Failure(f"{server.name}'s balances differ from their history by {difference}")


def read_by_key(clients: int = 8, protocol: str = "prepared") -> Load:
    return Load(clients=clients, protocol=protocol, options=["-S"])


def simple_update(clients: int = 8) -> Load:
    return Load(clients=clients, options=["-N", RETRY])


def tpc_b(clients: int = 8) -> Load:
    return Load(clients=clients, options=[RETRY])


def create_inserted(server: Server) -> None:
    server.sql("CREATE TABLE inserted (id bigint PRIMARY KEY, note text)")


def insert(clients: int = 8) -> Load:
    statement = "INSERT INTO inserted VALUES (:id, 'some text of a common length');"
    return Load(RANDOM_KEY + statement, clients)


def write_accounts(path: Path, rows: int) -> None:
    """A file for COPY into ACCOUNTS."""
    with path.open("w") as file:
        file.writelines(f"{n}\t{n % 1000}\t0\t{'':84}\n" for n in range(1, rows + 1))


def load_items(server: Server, partitions: int | None, rows: int, note_bytes: int = 0) -> None:
    note = f"left(repeat(md5(i::text), {note_bytes // 32 + 1}), {note_bytes})"
    clause = f"WITH (partitions = {partitions})" if partitions else ""
    script = f"CREATE TABLE items (id int PRIMARY KEY, n int, note text) {clause};"
    for first in range(1, rows + 1, ITEMS_PER_INSERT):
        last = min(first + ITEMS_PER_INSERT - 1, rows)
        script += f"INSERT INTO items SELECT i, i, {note} FROM generate_series({first}, {last}) i;"
    server.sql(script)


def read_item(rows: int, clients: int = 8) -> Load:
    return Load(f"\\set id random(1, {rows})\nSELECT n FROM items WHERE id = :id;", clients)


def update_item(rows: int) -> Load:
    return Load(f"\\set id random(1, {rows})\nUPDATE items SET n = n + 1 WHERE id = :id;")
