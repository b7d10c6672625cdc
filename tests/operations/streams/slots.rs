//! Replication slots through SQL, beside PostgreSQL's.

use tests::client::{Client, psql};
use tests::partita::Partita;
use tests::postgres::{self, Postgres};

use super::{LOGICAL, Pair, alone, subscribe};
use crate::cluster::replication::{await_rows, refusal, run};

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
const CHANGES: [&str; 18] = [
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
    "TRUNCATE log",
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

#[test]
fn physical_work_is_not_in_the_stream() {
    let (mut client, _partita, _directory) = alone(
        "CREATE PUBLICATION everything FOR ALL TABLES; CREATE TYPE pair AS (a int);
        CREATE TABLE t (id int PRIMARY KEY, n int, p pair); CREATE TABLE heap (n int NOT NULL);
        INSERT INTO t SELECT i, i, ROW(i)::pair FROM generate_series(1, 9) i; INSERT INTO heap VALUES (1), (2)",
    );
    run(&mut client, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    let kinds = "SELECT split_part(data, ': ', 2) FROM pg_logical_slot_get_changes('s', NULL, NULL)
        WHERE data LIKE 'table%'";
    let work = [
        "CREATE INDEX ON t (n); CREATE INDEX ON t (p); CREATE INDEX ON heap (n)",
        "CREATE UNIQUE INDEX ON t ((-id)) WITH (scope = global)",
        "ALTER TABLE t ADD UNIQUE (id, n)",
        "REINDEX TABLE t; REINDEX TABLE heap",
        "ALTER TABLE t ALTER n TYPE bigint; ALTER TABLE heap ADD r float8 DEFAULT random()",
        "ALTER TYPE pair ADD ATTRIBUTE b int",
        "ALTER TABLE t DROP CONSTRAINT t_pkey; ALTER TABLE t ADD PRIMARY KEY (id)",
    ];
    for (statements, id) in work.iter().zip(10..) {
        let write = format!("INSERT INTO t VALUES ({id}); INSERT INTO heap VALUES ({id})");
        run(&mut client, &format!("BEGIN; {write}; {statements}; COMMIT"));
        assert_eq!(run(&mut client, kinds), "INSERT INSERT", "{statements}");
    }
    run(&mut client, "ALTER TABLE t PARTITION BY HASH (id) WITH (partitions = 3)");
    assert_eq!(run(&mut client, kinds), "");
}

#[test]
fn types_are_announced_as_their_writer_saw_them() {
    let mut pair = Pair::new("CREATE SCHEMA other");
    let types = "SELECT encode(substr(data, 6), 'escape') FROM pg_logical_slot_get_binary_changes('s', NULL, NULL,
        'proto_version', '1', 'publication_names', 'p') WHERE get_byte(data, 0) = ascii('Y')";
    run(&mut pair.target, "CREATE PUBLICATION p FOR ALL TABLES");
    let [theirs, ours] = [&mut pair.source, &mut pair.target].map(|side| {
        run(side, "SELECT pg_create_logical_replication_slot('s', 'pgoutput')");
        run(
            side,
            "CREATE EXTENSION citext; CREATE EXTENSION hstore SCHEMA other; CREATE TYPE other.mood AS ENUM ('low');
            CREATE DOMAIN name_of AS citext; CREATE DOMAIN amount AS int; CREATE DOMAIN amounts AS int[];
            CREATE TABLE t (a citext, b other.hstore[], c other.mood, d other.mood[], e name_of, f amount, g amount[], h amounts, i int)",
        );
        run(side, "INSERT INTO t DEFAULT VALUES");
        run(side, "DROP TABLE t; DROP DOMAIN amount; ALTER TYPE other.mood SET SCHEMA public");
        run(side, types)
    });
    assert!(ours.contains("citext") && ours == theirs, "{ours}\n{theirs}");
}

#[test]
fn generated_columns_are_published_on_request() {
    let (mut client, partita, _directory) = alone(
        "ALTER DATABASE postgres SET partita.postgres_version = 18;
        CREATE TABLE t (a int, b int GENERATED ALWAYS AS (2 * a) STORED, c int GENERATED ALWAYS AS (3 * a) VIRTUAL);
        ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1);
        CREATE PUBLICATION p FOR TABLE t WITH (publish_generated_columns = stored)",
    );
    let (mut subscriber, _second, _other) = alone("CREATE TABLE t (a int, b int, c int)");
    subscribe(&mut subscriber, partita.address(), "p");
    await_rows(&mut subscriber, "TABLE t", "1|2|NULL");
    run(&mut client, "UPDATE t SET a = 5");
    await_rows(&mut subscriber, "TABLE t", "5|10|NULL");
}
