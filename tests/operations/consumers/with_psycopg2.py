"""Appends a slot's changes to a file, each transaction once: with_psycopg2.py DSN FILE"""

import sys
import time

import psycopg2
from psycopg2.extras import LogicalReplicationConnection

dsn, path = sys.argv[1:]


def connect():
    return psycopg2.connect(dsn, connection_factory=LogicalReplicationConnection).cursor()


def follow(cursor, file, position):
    """Yields the position after each transaction that it has written."""
    cursor.start_replication(
        "python", start_lsn=position, options={"include-xids": "0"}, decode=True
    )
    lines = []
    while True:
        message = cursor.read_message()
        if message is None:
            time.sleep(0.02)
            continue
        assert message.data_start > position, "a transaction has come twice"
        lines.append(message.payload)
        if message.payload == "COMMIT":
            print(*lines, sep="\n", file=file, flush=True)
            lines, position = [], message.data_start
            yield position
            cursor.send_feedback(flush_lsn=position)


connect().create_replication_slot("python", output_plugin="test_decoding")
reached = 0
with open(path, "w") as changes:
    while True:
        try:
            for position in follow(connect(), changes, reached):
                reached = position
        except psycopg2.Error as error:
            print(error, file=sys.stderr, flush=True)
            time.sleep(0.2)
