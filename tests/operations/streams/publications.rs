//! PostgreSQL and Partita as subscribers of Partita.

use tests::client::Client;
use tests::postgres::{self, Postgres};

use super::{alone, assert_equal, subscribe};
use crate::cluster::replication::{await_rows, refusal, run};

const SCHEMA: &str = "
    CREATE TYPE mood AS ENUM ('low', 'high');
    CREATE TABLE item (id int PRIMARY KEY, name text NOT NULL, doc jsonb, at timestamptz, mood mood, twice int GENERATED ALWAYS AS (2 * id) STORED);
    CREATE TABLE heap (n int, b bytea); ALTER TABLE heap REPLICA IDENTITY FULL;
    CREATE TABLE marker (n serial PRIMARY KEY)";
const ROWS: &str = "
    INSERT INTO item SELECT i, 'é' || i, jsonb_build_object('i', i), '2020-01-01 UTC', 'low' FROM generate_series(1, 300) i;
    INSERT INTO heap VALUES (1, '\\x00ff'), (1, '\\x00ff'), (NULL, NULL)";

/// Waits until a subscriber has all that was committed so far.
#[track_caller]
pub(super) fn await_marker(publisher: &mut Client, subscriber: &mut Client) {
    let marker = run(publisher, "INSERT INTO marker DEFAULT VALUES RETURNING n");
    await_rows(subscriber, "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'", "0");
    await_rows(subscriber, &format!("SELECT count(*) FROM marker WHERE n = {marker}"), "1");
}

fn start_subscriber() -> (Client, Postgres) {
    let server = Postgres::start_with(postgres::program, &["wal_retrieve_retry_interval=200"]);
    let mut client = Client::connect(server.address()).unwrap();
    run(&mut client, SCHEMA);
    (client, server)
}

#[test]
fn postgresql_copies_and_follows() {
    let (mut publisher, partita, _directory) =
        alone(&format!("{SCHEMA}; {ROWS}; CREATE PUBLICATION p FOR ALL TABLES"));
    let (mut subscriber, _server) = start_subscriber();
    subscribe(&mut subscriber, partita.address(), "p WITH (streaming = on)");
    for change in [
        "UPDATE item SET id = id + 1000, mood = 'high' WHERE id % 7 = 0; UPDATE heap SET n = 2 WHERE n IS NULL",
        "ALTER TABLE item PARTITION BY HASH (name) WITH (partitions = 5)",
        "UPDATE item SET name = 'moved' || id WHERE id < 50; DELETE FROM item WHERE id % 5 = 0",
        "DELETE FROM heap WHERE n = 1; INSERT INTO heap SELECT i, repeat('ab', 4000)::bytea FROM generate_series(1, 200) i",
        "TRUNCATE heap; INSERT INTO heap VALUES (9)",
    ] {
        run(&mut publisher, change);
        await_marker(&mut publisher, &mut subscriber);
        assert_equal(&mut publisher, &mut subscriber, &["item", "heap"]);
    }
    let senders =
        "SELECT application_name, state, sent_lsn = pg_current_wal_lsn() FROM pg_stat_replication";
    await_rows(&mut publisher, senders, "s|streaming|t");
    assert_eq!(refusal(&mut publisher, "SELECT pg_drop_replication_slot('s')").code, "55006");
    run(&mut subscriber, "DROP SUBSCRIPTION s");
    await_rows(&mut publisher, "SELECT count(*) FROM pg_replication_slots", "0");
}

#[test]
fn filters_and_later_tables_reach_postgresql() {
    let publish = "CREATE PUBLICATION p FOR TABLE marker, item (id, name) WHERE (id <= 3)";
    let (mut publisher, partita, _directory) = alone(&format!("{SCHEMA}; {ROWS}; {publish}"));
    let (mut subscriber, _server) = start_subscriber();
    subscribe(&mut subscriber, partita.address(), "p WITH (binary)");
    await_marker(&mut publisher, &mut subscriber);
    run(
        &mut publisher,
        "UPDATE item SET id = 400 WHERE id = 1; UPDATE item SET id = 0 WHERE id = 9",
    );
    run(&mut publisher, "ALTER PUBLICATION p ADD TABLE heap");
    run(&mut subscriber, "ALTER SUBSCRIPTION s REFRESH PUBLICATION");
    run(&mut publisher, "INSERT INTO heap VALUES (5)");
    await_marker(&mut publisher, &mut subscriber);
    assert_eq!(
        run(&mut subscriber, "SELECT id, name, doc FROM item ORDER BY id"),
        "0|é9|NULL 2|é2|NULL 3|é3|NULL"
    );
    assert_equal(&mut publisher, &mut subscriber, &["heap"]);
}

#[test]
fn partita_follows_partita() {
    let (mut publisher, partita, _directory) =
        alone(&format!("{SCHEMA}; {ROWS}; CREATE PUBLICATION p FOR ALL TABLES"));
    let (mut subscriber, _second, _other) = alone(SCHEMA);
    subscribe(&mut subscriber, partita.address(), "p");
    await_marker(&mut publisher, &mut subscriber);
    run(
        &mut publisher,
        "UPDATE item SET doc = NULL WHERE id > 100; DELETE FROM heap WHERE n IS NULL",
    );
    await_marker(&mut publisher, &mut subscriber);
    assert_equal(&mut publisher, &mut subscriber, &["item", "heap"]);
}
