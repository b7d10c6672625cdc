//! Replication slots through SQL, beside PostgreSQL's.

use tests::client::{Client, psql};
use tests::partita::Partita;
use tests::postgres::{self, Postgres};

use super::{LOGICAL, Pair, alone};
use crate::replication::{await_rows, refusal, run};

const SCHEMA: &str = "
    CREATE TYPE mood AS ENUM ('low', 'high');
    CREATE TABLE item (id int PRIMARY KEY, name text, price numeric(8,2), tags int[], mood mood, seen bool, bits bit(3));
    CREATE TABLE whole (a int, b text); ALTER TABLE whole REPLICA IDENTITY FULL;
    CREATE TABLE by_index (a int NOT NULL UNIQUE, \"B b\" date); ALTER TABLE by_index REPLICA IDENTITY USING INDEX by_index_a_key;
    CREATE TABLE child (id int PRIMARY KEY, item int REFERENCES item ON DELETE CASCADE ON UPDATE CASCADE);
    CREATE TABLE log (day int PRIMARY KEY, note text) PARTITION BY RANGE (day);
    CREATE TABLE early PARTITION OF log FOR VALUES FROM (0) TO (10);
    CREATE TABLE late (note text, day int NOT NULL); ALTER TABLE log ATTACH PARTITION late FOR VALUES FROM (10) TO (20);
    CREATE UNLOGGED TABLE quiet (id int PRIMARY KEY);
    CREATE PUBLICATION everything FOR ALL TABLES;
    CREATE PUBLICATION few FOR TABLE item (id, name) WHERE (id < 10), log WITH (publish_via_partition_root)";
const CHANGES: [&str; 17] = [
    "INSERT INTO item VALUES (1, 'it''s', 1.5, '{1,NULL}', 'low', true, '101'), (20, NULL, NULL, NULL, NULL, NULL, NULL)",
    "BEGIN; INSERT INTO child VALUES (1, 1); SAVEPOINT s; UPDATE item SET name = 'undone'; ROLLBACK TO s;
     UPDATE item SET name = 'hôtel' WHERE id = 1; COMMIT",
    "BEGIN; INSERT INTO item VALUES (3); ROLLBACK",
    "UPDATE item SET id = 30 WHERE id = 1",
    "UPDATE item SET id = 2 WHERE id = 20",
    "INSERT INTO item VALUES (2, 'x') ON CONFLICT (id) DO UPDATE SET price = 7",
    "DELETE FROM item WHERE id = 30",
    "INSERT INTO whole VALUES (1, NULL); UPDATE whole SET b = 'b'; DELETE FROM whole",
    "INSERT INTO by_index VALUES (1, '2020-02-29'); UPDATE by_index SET \"B b\" = NULL; UPDATE by_index SET a = 2",
    "INSERT INTO log VALUES (1, 'one'); UPDATE log SET day = 11; UPDATE log SET note = 'eleven'",
    "INSERT INTO quiet VALUES (1)",
    "ALTER TABLE whole ADD c int DEFAULT 4; INSERT INTO whole VALUES (2)",
    "ALTER TABLE whole DROP b; ALTER TABLE whole RENAME TO renamed; UPDATE renamed SET c = 5",
    "MERGE INTO item USING (VALUES (2)) v (id) ON v.id = item.id WHEN MATCHED THEN UPDATE SET seen = false",
    "BEGIN; INSERT INTO child VALUES (5, 2); SELECT pg_logical_emit_message(true, 'outbox', 'hello'); COMMIT",
    "TRUNCATE item CASCADE",
    "CREATE TABLE made AS SELECT 1 AS n",
];

/// Both have the slots `text` and `bytes`, and have then made the changes.
fn changed() -> Pair {
    let mut pair = Pair::of(Postgres::start_with(postgres::program, &LOGICAL));
    for client in [&mut pair.source, &mut pair.target] {
        run(client, SCHEMA);
        run(client, "SELECT pg_create_logical_replication_slot('text', 'test_decoding')");
        run(client, "SELECT pg_create_logical_replication_slot('bytes', 'pgoutput')");
        CHANGES.iter().for_each(|change| drop(run(client, change)));
    }
    pair
}

#[track_caller]
fn assert_same(pair: &mut Pair, sql: &str) {
    let [theirs, ours] =
        [&mut pair.source, &mut pair.target].map(|it| it.execute(sql).unwrap().rows);
    let first = theirs.iter().zip(&ours).find(|(theirs, ours)| theirs != ours);
    assert_eq!((first, theirs.len()), (None, ours.len()), "{sql}");
    assert!(!ours.is_empty(), "{sql}");
}

#[test]
fn both_plugins_say_what_postgresql_says() {
    let mut pair = changed();
    let options = "NULL, NULL, 'include-xids', 'off', 'skip-empty-xacts', 'on'";
    assert_same(
        &mut pair,
        &format!("SELECT data FROM pg_logical_slot_peek_changes('text', {options})"),
    );
    // Positions, times and oids differ, and so does the moment at which a table is described.
    for (publication, binary) in [("everything", false), ("few", false), ("everything", true)] {
        let options = format!(
            "'proto_version', '1', 'publication_names', '{publication}', 'binary', '{binary}'"
        );
        let shown = "CASE WHEN kind IN ('I', 'U', 'D') THEN substr(data, 6) END";
        let messages =
            format!("pg_logical_slot_peek_binary_changes('bytes', NULL, NULL, {options})");
        let kinds = format!("(SELECT chr(get_byte(data, 0)) AS kind, data FROM {messages}) m");
        assert_same(
            &mut pair,
            &format!("SELECT kind, {shown} FROM {kinds} WHERE kind NOT IN ('R', 'Y')"),
        );
    }
    assert_same(
        &mut pair,
        "SELECT slot_name, plugin, slot_type, database, temporary, active, wal_status FROM pg_replication_slots ORDER BY 1",
    );
}

#[test]
fn a_slot_repeats_its_positions_until_they_are_confirmed_also_after_a_crash() {
    let (mut client, mut partita, directory) =
        alone("CREATE TABLE t (id int PRIMARY KEY) WITH (partitions = 4)");
    run(&mut client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    (0..3).for_each(|n| {
        drop(run(&mut client, &format!("INSERT INTO t SELECT {n} + 10 * generate_series(1, 8)")))
    });
    let changes = |client: &mut Client, verb: &str, count: &str| {
        run(client, &format!("SELECT * FROM pg_logical_slot_{verb}_changes('s', NULL, {count})"))
    };
    let (all, first) = (changes(&mut client, "peek", "NULL"), changes(&mut client, "get", "1"));
    assert_eq!((all.matches("INSERT").count(), first.matches("INSERT").count()), (24, 8));
    partita.process.kill();
    partita = Partita::start(directory.path(), 2).unwrap();
    client = Client::connect(partita.address()).unwrap();
    assert_eq!(format!("{first} {}", changes(&mut client, "get", "NULL")), all);
    assert_eq!(changes(&mut client, "peek", "NULL"), "");
    let lag = "SELECT pg_current_wal_lsn() - confirmed_flush_lsn FROM pg_replication_slots";
    assert_eq!(run(&mut client, lag), "0");
}

#[test]
fn a_forgotten_slot_is_reported_and_then_lost_while_writers_go_on() {
    let (mut client, _partita, _directory) =
        alone("CREATE TABLE t (id serial PRIMARY KEY, filler text)");
    run(&mut client, "ALTER SYSTEM SET partita.stream_size = '1MB'");
    run(&mut client, "SELECT pg_create_logical_replication_slot('forgotten', 'test_decoding')");
    let write = "INSERT INTO t (filler) SELECT repeat('x', 1000) FROM generate_series(1, 700)";
    let problems = "SELECT kind FROM partita.health WHERE kind LIKE '%slot'";
    run(&mut client, write);
    await_rows(&mut client, problems, "lagging_slot");
    run(&mut client, write);
    await_rows(&mut client, problems, "lost_slot");
    assert_eq!(run(&mut client, "SELECT wal_status FROM pg_replication_slots"), "lost");
    assert_eq!(
        refusal(&mut client, "SELECT * FROM pg_logical_slot_get_changes('forgotten', NULL, NULL)")
            .code,
        "55000"
    );
    run(&mut client, write);
    run(&mut client, "SELECT pg_drop_replication_slot('forgotten')");
    run(&mut client, "SELECT pg_create_logical_replication_slot('new', 'test_decoding')");
    run(&mut client, "DELETE FROM t WHERE id = 1");
    let changes =
        "SELECT data FROM pg_logical_slot_get_changes('new', NULL, NULL, 'include-xids', '0')";
    assert_eq!(run(&mut client, changes), "BEGIN table public.t: DELETE: id[integer]:1 COMMIT");
}

#[test]
fn slots_are_for_replication_roles_and_temporary_ones_end_with_their_sessions() {
    let (mut client, partita, _directory) =
        alone("CREATE ROLE plain LOGIN; CREATE ROLE feeder LOGIN REPLICATION");
    let connection = |user: &str, kind: &str| {
        format!("{} user={user} replication={kind}", partita.address().dsn())
    };
    psql::refused(&connection("plain", "database"), "must be superuser or replication role");
    psql::refused(&connection("feeder", "true"), "physical replication");
    let created = psql::run(
        &connection("feeder", "database"),
        "CREATE_REPLICATION_SLOT kept LOGICAL pgoutput",
    );
    assert!(created.unwrap().starts_with("kept|"));
    psql::run(
        &connection("feeder", "database"),
        "CREATE_REPLICATION_SLOT brief TEMPORARY LOGICAL pgoutput",
    )
    .unwrap();
    await_rows(&mut client, "SELECT slot_name FROM pg_replication_slots", "kept");
    run(&mut client, "SET ROLE plain");
    for call in [
        "pg_create_logical_replication_slot('own', 'pgoutput')",
        "pg_logical_slot_peek_binary_changes('kept', NULL, NULL)",
        "pg_replication_slot_advance('kept', '1/0')",
        "pg_drop_replication_slot('kept')",
    ] {
        assert_eq!(refusal(&mut client, &format!("SELECT {call}")).code, "42501");
    }
}
