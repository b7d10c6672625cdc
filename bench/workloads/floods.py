"""Short transactions of many tenants, and heavy work that competes with them."""

from dataclasses import dataclass

from harness.partita import Partita
from harness.pgbench import Load
from harness.servers import Server

from workloads import simple

CLIENTS = 32
PARTITIONS = 6
TENANTS, ACCOUNTS_PER_TENANT = 100, 1000
JOIN = """SELECT count(*), sum(bytes) FROM (SELECT a.n % 100000, sum(length(b.note)) AS bytes
    FROM items a JOIN items b ON b.id = a.n GROUP BY 1) groups;"""
INSERT = """INSERT INTO loaded
    SELECT gen_random_uuid(), md5(i::text) FROM generate_series(1, 20000) i;"""
INDEX = "CREATE INDEX items_by_note ON items (note);\nDROP INDEX items_by_note;"
FIRST_PARTITION = "FROM partita.partitions WHERE relation = 'items'::regclass AND position = 1"
MOVE = f"""SELECT partita.wait_plan(partita.move_partition(partition_id, worker % 3 + 1))
    {FIRST_PARTITION};"""
SPLIT_AND_MERGE = f"""SELECT partition_id AS kept {FIRST_PARTITION} \\gset
SELECT partita.split_partition(:kept);
SELECT partita.merge_partitions(:kept, max(partition_id)) FROM partita.partitions;"""


@dataclass(frozen=True)
class Flood:
    name: str
    clients: Load
    reset: str = ""  # It gives each run the same start.
    runs_on_postgres: bool = True


def transactions(tenant: str, clients: int) -> Load:
    script = f"""\\set tenant {tenant}
\\set id random(1, {ACCOUNTS_PER_TENANT})
BEGIN;
SELECT balance FROM accounts WHERE tenant = :tenant AND id = :id;
UPDATE accounts SET balance = balance + 1 WHERE tenant = :tenant AND id = :id;
COMMIT;"""
    return Load(script, clients, options=["-Ushop"])


# Tenant 1 is left to its flood, so that the two never wait for each other's locks.
SHORT = transactions(f"random(2, {TENANTS})", clients=16)


def floods(nodes: int) -> list[Flood]:
    """A single process has one worker, so it can split and merge partitions but not move them."""
    rebalance = Load(MOVE if nodes > 1 else SPLIT_AND_MERGE, 1, "simple")
    return [
        Flood("joins", Load(JOIN, CLIENTS, options=["-Ubatch"])),
        Flood("bulk INSERTs", Load(INSERT, CLIENTS, options=["-Ubatch"]), "TRUNCATE loaded"),
        Flood("a hot tenant", transactions("1", CLIENTS)),
        Flood("index builds", Load(INDEX, 1, "simple"), "DROP INDEX IF EXISTS items_by_note"),
        Flood("a rebalance", rebalance, runs_on_postgres=False),
    ]


def create(server: Server, rows: int) -> None:
    is_partita = isinstance(server, Partita)

    def spread_by(key: str) -> str:
        return f"PARTITION BY HASH ({key}) WITH (partitions = {PARTITIONS})" if is_partita else ""

    simple.load_items(server, PARTITIONS if is_partita else None, rows, note_bytes=32)
    server.sql(f"""
        CREATE TABLE accounts (tenant int, id int, balance int, PRIMARY KEY (tenant, id))
            {spread_by("tenant")};
        INSERT INTO accounts SELECT tenant, id, 0
            FROM generate_series(1, {TENANTS}) tenant, generate_series(1, {ACCOUNTS_PER_TENANT}) id;
        CREATE TABLE loaded (id uuid PRIMARY KEY, note text) {spread_by("id")};
        CREATE ROLE shop LOGIN;
        CREATE ROLE batch LOGIN;
        GRANT SELECT, UPDATE ON accounts TO shop;
        GRANT SELECT, INSERT ON items, loaded TO batch;
        VACUUM ANALYZE""")
