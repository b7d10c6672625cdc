"""A log of events, whose keys and times ascend and whose other values are random."""

import hashlib
import random
from datetime import UTC, datetime, timedelta
from pathlib import Path

from harness.installation import CACHE

TABLE = """CREATE TABLE events (id bigint PRIMARY KEY, created timestamptz, token uuid,
    account int, kind text, amount numeric(10, 2), url text, details jsonb)"""
UUID_TABLE = TABLE.replace(" PRIMARY KEY", "").replace("uuid", "uuid PRIMARY KEY")
# The size of a row's values, uncompressed.
VALUE_BYTES = 170
INDEXES = "CREATE INDEX ON events (token); CREATE INDEX ON events (account, created);"
GROUP_BY = "SELECT kind, count(*), sum(amount) FROM events GROUP BY kind"
BY_KEY = "SELECT account, amount, url FROM events WHERE id = :id;"
# It moves an entry of the index on the account.
UPDATE = "UPDATE events SET account = (account + 1) % 50000, amount = amount + 1 WHERE id = :id;"
# pgbench draws only numbers, so each UUID is a hash of its row's key.
BY_UUID = "SELECT account, amount, url FROM events WHERE token = md5(:id::text)::uuid;"

KINDS = ["view", "click", "search", "purchase", "refund"]
DEVICES = ["phone", "tablet", "desktop"]
START = datetime(2025, 1, 1, tzinfo=UTC)


def one_hour(key: int) -> str:
    """Sums the events of the hour that begins with this one."""
    start = START + timedelta(seconds=key)
    return (
        "SELECT count(*), sum(amount) FROM events "
        f"WHERE created >= '{start}' AND created < '{start + timedelta(hours=1)}'"
    )


def insert(rows: int) -> str:
    """A script for pgbench that adds an event after so many. It takes its key from `keys`."""
    return f"""\\set account random(0, 49999)
INSERT INTO events VALUES ({rows} + nextval('keys'), now(), gen_random_uuid(), :account, 'view',
    1.5, 'https://shop.example.com/category/1/item/1', '{{"device": "phone", "version": 1}}');"""


def data_file(rows: int) -> Path:
    """The events in COPY's text format. The file stays in the cache."""
    file = CACHE / f"events-{rows}.tsv"
    if not file.exists():
        CACHE.mkdir(parents=True, exist_ok=True)
        unfinished = file.with_suffix(".new")
        source = random.Random(0)
        with unfinished.open("w") as lines:
            lines.writelines(_line(key, source) for key in range(1, rows + 1))
        unfinished.rename(file)
    return file


def _line(key: int, source: random.Random) -> str:
    below = source.randrange
    token = hashlib.md5(str(key).encode(), usedforsecurity=False).hexdigest()
    url = f"https://shop.example.com/category/{below(300)}/item/{below(90_000)}"
    details = (
        f'{{"device": "{source.choice(DEVICES)}", "version": {below(30)}, '
        f'"country": "c{below(80)}", "campaign": {below(900)}}}'
    )
    return (
        f"{key}\t{START + timedelta(seconds=key)}\t{token}\t{below(50_000)}\t"
        f"{source.choice(KINDS)}\t{below(100_000) / 100:.2f}\t{url}\t{details}\n"
    )
