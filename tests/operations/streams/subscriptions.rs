//! What a subscription applies, and the statements about one.

use std::process::Command;

use tests::client::Client;
use tests::partita::{Partita, command};
use tests::postgres;

use super::Pair;
use crate::cluster::replication::{await_rows, directory, refusal, run};

const SCHEMA: &str = r#"
    CREATE TYPE mood AS ENUM ('sad', 'glad');
    CREATE TYPE pair AS (a int, b text);
    CREATE DOMAIN code AS varchar(5) CHECK (VALUE <> '');
    CREATE SCHEMA "Odd.schema";
    CREATE TABLE "Odd.schema"."a""b" ("k 1" code, k2 timestamptz, v text, PRIMARY KEY ("k 1", k2));
    CREATE TABLE typed (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, n int UNIQUE,
        twice int GENERATED ALWAYS AS (2 * n) STORED, m mood, p pair, j jsonb, a text[], b bytea,
        f float8, i interval, d numeric(8, 2), c char(4), long text);
    CREATE TABLE by_array (k int[] PRIMARY KEY, v int);
    CREATE TABLE by_index (u int NOT NULL, v int); CREATE UNIQUE INDEX u ON by_index (u);
    CREATE TABLE keyless (v int, j json); CREATE TABLE bare ();
    CREATE TABLE split (id int PRIMARY KEY, v int) PARTITION BY RANGE (id);
    CREATE TABLE low PARTITION OF split FOR VALUES FROM (0) TO (100);
    CREATE TABLE high PARTITION OF split FOR VALUES FROM (100) TO (999);
    CREATE TABLE child (id int PRIMARY KEY, parent bigint REFERENCES typed ON DELETE CASCADE ON UPDATE CASCADE);
    ALTER TABLE typed ALTER long SET STORAGE EXTERNAL;
    ALTER TABLE by_index REPLICA IDENTITY USING INDEX u;
    ALTER TABLE keyless REPLICA IDENTITY FULL"#;
const TABLES: [&str; 8] = [
    r#""Odd.schema"."a""b""#,
    "typed",
    "by_array",
    "by_index",
    "keyless",
    "split",
    "child",
    "bare",
];

/// Rows with the numbers from `$` on.
const INSERTS: &str = r#"
    CREATE TEMPORARY TABLE g ON COMMIT DROP AS SELECT generate_series($, $ + 19) g;
    INSERT INTO "Odd.schema"."a""b" SELECT g, to_timestamp(g), E'\\.\t\n\r\\N''é' FROM g;
    INSERT INTO typed (n, m, p, j, a, b, f, i, d, c, long) SELECT g, 'sad', (g, 'x,"')::pair,
        '{"a": [1.50]}', '{a,NULL,"b c"}', '\x005c', g / 7.0, '-1 mon 2 s', g, 'a', repeat(g::text, 9000) FROM g;
    INSERT INTO by_array SELECT ARRAY[g, g], g FROM g; INSERT INTO by_index SELECT g, g FROM g;
    INSERT INTO keyless SELECT nullif(g % 3, 0), '{}' FROM g; INSERT INTO split SELECT g, g FROM g;
    INSERT INTO bare DEFAULT VALUES;
    INSERT INTO child SELECT n, id FROM typed WHERE n IN (TABLE g)"#;
const CHANGES: [&str; 10] = [
    r#"UPDATE "Odd.schema"."a""b" SET v = NULL WHERE "k 1" LIKE '%1'"#,
    r#"UPDATE "Odd.schema"."a""b" SET k2 = k2 + '1 h'; DELETE FROM "Odd.schema"."a""b" WHERE "k 1" LIKE '%2'"#,
    "UPDATE typed SET m = 'glad'; UPDATE typed SET n = -n WHERE n % 2 = 0; UPDATE typed SET n = -n WHERE n < 0",
    "UPDATE typed SET long = 'short', id = DEFAULT WHERE n % 5 = 0; DELETE FROM typed WHERE n % 10 = 3",
    "UPDATE by_array SET k = k || 0, v = 0 WHERE v % 2 = 1; DELETE FROM by_array WHERE v % 10 = 4",
    "UPDATE by_index SET u = u + 1000 WHERE v % 2 = 0; DELETE FROM by_index WHERE v % 10 = 5",
    "UPDATE keyless SET j = '[]' WHERE ctid = (SELECT min(ctid) FROM keyless WHERE v IS NULL)",
    "DELETE FROM keyless WHERE ctid = (SELECT max(ctid) FROM keyless WHERE v = 1)",
    "UPDATE split SET id = id + 300 WHERE id % 10 = 6",
    "UPDATE child SET parent = NULL WHERE id % 10 = 7",
];

#[test]
fn every_kind_of_table_and_change_arrives() {
    let mut pair = Pair::new(SCHEMA);
    run(&mut pair.source, &INSERTS.replace('$', "1"));
    pair.subscribe("p");
    pair.assert_equal(&TABLES);
    for change in CHANGES {
        run(&mut pair.source, change);
        pair.assert_equal(&TABLES);
    }
    // The same as a backlog, in which rows change before they are written.
    run(&mut pair.target, "ALTER SUBSCRIPTION s DISABLE");
    await_rows(&mut pair.target, "SELECT pid FROM pg_stat_subscription", "NULL");
    run(&mut pair.source, &INSERTS.replace('$', "21"));
    CHANGES.iter().for_each(|change| _ = run(&mut pair.source, change));
    run(
        &mut pair.source,
        "INSERT INTO low VALUES (0, 0); TRUNCATE low; INSERT INTO low VALUES (0, 1)",
    );
    run(&mut pair.target, "ALTER SUBSCRIPTION s ENABLE");
    pair.assert_equal(&TABLES);
    assert_eq!(run(&mut pair.target, "SELECT DISTINCT srsubstate FROM pg_subscription_rel"), "r");
    run(&mut pair.target, "DROP SUBSCRIPTION s");
    assert_eq!(run(&mut pair.source, "SELECT count(*) FROM pg_replication_slots"), "0");
    assert_eq!(
        run(&mut pair.target, "SELECT count(*) FROM pg_namespace WHERE nspname ~ 'subscription'"),
        "0"
    );
}

#[test]
fn changes_reach_a_table_that_is_renamed_while_they_wait() {
    let mut pair = Pair::new(
        "CREATE TABLE gate (id int PRIMARY KEY, v int); CREATE TABLE t (id int PRIMARY KEY)",
    );
    run(&mut pair.source, "INSERT INTO gate VALUES (1, 0); INSERT INTO t VALUES (0)");
    run(
        &mut pair.target,
        "CREATE TABLE other (LIKE t INCLUDING ALL); INSERT INTO other VALUES (0)",
    );
    pair.subscribe("p");
    pair.assert_equal(&["gate", "t"]);
    let mut holder = Client::connect(pair.partita.address()).unwrap();
    run(&mut holder, "BEGIN; SELECT FROM gate FOR UPDATE");
    run(
        &mut pair.source,
        "UPDATE gate SET v = 1; DELETE FROM t; INSERT INTO t SELECT generate_series(1, 500)",
    );
    await_rows(&mut pair.target, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1");
    run(&mut pair.target, "ALTER TABLE t RENAME TO renamed; ALTER TABLE other RENAME TO t");
    run(&mut holder, "COMMIT");
    pair.assert_equal(&["gate"]);
    assert_eq!(run(&mut pair.target, "SELECT sum(id) FROM renamed WHERE id < 3"), "3");
    assert_eq!(run(&mut pair.target, "TABLE t"), "0");
}

#[test]
fn filters_local_columns_and_triggers_act_as_in_postgresql() {
    let mut pair = Pair::new(
        "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE u (LIKE t INCLUDING ALL)",
    );
    run(
        &mut pair.source,
        "ALTER TABLE t ADD secret text; INSERT INTO t SELECT g, g, 'x' FROM generate_series(1, 9) g;
        CREATE PUBLICATION a FOR TABLE t (id, v) WHERE (id < 3);
        CREATE PUBLICATION \"B'\" FOR TABLE t (id, v) WHERE (id > 8); INSERT INTO u VALUES (1, 1)",
    );
    run(
        &mut pair.target,
        "ALTER TABLE t ADD own serial; CREATE TABLE seen (n serial, what text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO public.seen (what) VALUES (TG_NAME || NEW.v); RETURN NULL; END $$;
        CREATE TRIGGER origin AFTER INSERT OR UPDATE ON u FOR EACH ROW EXECUTE FUNCTION note();
        CREATE TRIGGER replica AFTER INSERT OR UPDATE ON u FOR EACH ROW EXECUTE FUNCTION note();
        ALTER TABLE u ENABLE REPLICA TRIGGER replica",
    );
    pair.subscribe("a, \"B'\"");
    pair.catch_up();
    run(&mut pair.target, "DELETE FROM t WHERE id = 2");
    run(
        &mut pair.source,
        "UPDATE t SET v = -v; ALTER PUBLICATION a ADD TABLE u; UPDATE u SET v = 2",
    );
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "TABLE t ORDER BY id"), "1|-1|1 9|-9|3");
    // A missing row interrupts the stream only once.
    let sender = "SELECT active_pid FROM pg_replication_slots";
    run(&mut pair.source, "DELETE FROM t WHERE id = 2; INSERT INTO t VALUES (0, 0), (2, 2)");
    pair.catch_up();
    let before = run(&mut pair.source, sender);
    run(&mut pair.target, "DELETE FROM t WHERE id = 2");
    run(&mut pair.source, "DELETE FROM t WHERE id IN (0, 2)");
    pair.catch_up();
    assert_eq!(run(&mut pair.source, sender), before);
    assert_eq!(run(&mut pair.target, "SELECT id FROM t ORDER BY id"), "1 9");
    assert_eq!(run(&mut pair.target, "TABLE u"), "");
    run(&mut pair.target, "ALTER SUBSCRIPTION s REFRESH PUBLICATION");
    pair.catch_up();
    run(&mut pair.source, "UPDATE u SET v = 3; UPDATE u SET v = 4");
    pair.assert_equal(&["u"]);
    assert_eq!(
        run(&mut pair.target, "SELECT what FROM seen ORDER BY n"),
        "replica2 replica3 replica4"
    );
}

#[test]
fn a_new_identity_value_keeps_the_columns_that_are_not_sent() {
    let mut pair = Pair::new(
        "CREATE TABLE t (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, long text);
        ALTER TABLE t ALTER long SET STORAGE EXTERNAL",
    );
    run(&mut pair.target, "ALTER TABLE t ADD own serial UNIQUE");
    run(&mut pair.source, "INSERT INTO t (long) VALUES (repeat('x', 9000))");
    pair.subscribe("p");
    pair.catch_up();
    run(&mut pair.source, "UPDATE t SET long = long; UPDATE t SET id = DEFAULT");
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "SELECT id, length(long), own FROM t"), "2|9000|1");
}

#[test]
fn a_row_without_columns_is_deleted() {
    let mut pair = Pair::new("CREATE TABLE t (); ALTER TABLE t REPLICA IDENTITY FULL");
    run(&mut pair.source, "INSERT INTO t SELECT FROM generate_series(1, 3)");
    pair.subscribe("p");
    pair.catch_up();
    run(&mut pair.source, "DELETE FROM t WHERE ctid = (SELECT min(ctid) FROM t)");
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "SELECT count(*) FROM t"), "2");
}

#[test]
fn a_new_identity_value_beside_a_replica_trigger_is_refused() {
    let mut pair =
        Pair::new("CREATE TABLE t (id int PRIMARY KEY, n int GENERATED ALWAYS AS IDENTITY, v int)");
    run(
        &mut pair.target,
        "CREATE FUNCTION positive() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            RETURN CASE WHEN NEW.v > 0 THEN NEW END; END $$;
        CREATE TRIGGER positive BEFORE UPDATE ON t FOR EACH ROW EXECUTE FUNCTION positive();
        ALTER TABLE t ENABLE REPLICA TRIGGER positive",
    );
    run(&mut pair.source, "INSERT INTO t (id, v) VALUES (1, 1)");
    pair.subscribe("p");
    pair.catch_up();
    run(&mut pair.source, "UPDATE t SET v = 2; UPDATE t SET v = -1");
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "TABLE t"), "1|1|2");

    run(&mut pair.source, "UPDATE t SET n = DEFAULT, v = 3");
    let state = "SELECT state, error ~ 'identity column' FROM partita.subscriptions";
    await_rows(&mut pair.target, state, "failing|t");
    run(&mut pair.target, "DROP TRIGGER positive ON t");
    pair.assert_equal(&["t"]);
}

#[test]
fn a_conflict_is_named_and_can_be_skipped() {
    let mut pair = Pair::new("CREATE TABLE t (id int PRIMARY KEY, v int)");
    pair.subscribe("p WITH (enabled = false, copy_data = false)");
    run(&mut pair.target, "INSERT INTO t VALUES (2, 0); CREATE ROLE other");
    (1..=3).for_each(|id| {
        _ = run(&mut pair.source, &format!("INSERT INTO t VALUES ({id}, 1), (-{id}, 1)"))
    });
    run(&mut pair.target, "ALTER SUBSCRIPTION s ENABLE");
    await_rows(&mut pair.target, "SELECT kind FROM partita.health", "failing_subscription");
    let error = run(&mut pair.target, "SELECT error FROM partita.subscriptions");
    assert!(error.contains("t_pkey") && error.contains("INSERT into public.t, id = 2"), "{error}");
    assert_eq!(run(&mut pair.target, "SELECT id FROM t ORDER BY 1"), "-1 1 2");
    let hidden = "SET LOCAL ROLE other; SELECT state, error FROM partita.subscriptions";
    assert_eq!(run(&mut pair.target, hidden), "failing|NULL");

    let lsn = error.rsplit(' ').next().unwrap();
    run(&mut pair.target, &format!("ALTER SUBSCRIPTION s SKIP (lsn = '{lsn}')"));
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "SELECT id FROM t ORDER BY 1"), "-3 -1 1 2 3");
    await_rows(&mut pair.target, "SELECT subskiplsn FROM pg_subscription", "0/0");

    run(&mut pair.target, "ALTER SUBSCRIPTION s SET (disable_on_error)");
    run(&mut pair.source, "ALTER TABLE t ADD late int; INSERT INTO t VALUES (4, 4, 4)");
    let state =
        "SELECT state, error ~ 'missing replicated column: \"late\"' FROM partita.subscriptions";
    await_rows(&mut pair.target, state, "disabled|t");
    run(&mut pair.target, "ALTER TABLE t ADD late int; ALTER SUBSCRIPTION s ENABLE");
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "SELECT late FROM t WHERE id = 4"), "4");
}

#[test]
fn a_restored_subscription_is_detached_and_notices_the_changes_that_it_has_missed() {
    let mut pair = Pair::new("CREATE TABLE t (id int PRIMARY KEY)");
    pair.subscribe("p");
    run(&mut pair.source, "INSERT INTO t VALUES (1)");
    pair.catch_up();
    let (other, backups) = (directory(), pair.directory.path().join("backups"));
    let restored = Partita::start(other.path(), 1).unwrap();
    for (verb, flag, server) in
        [("backup", "--to", &pair.partita), ("restore", "--from", &restored)]
    {
        let output = command(&[verb, "--url", &server.address().dsn(), flag])
            .arg(&backups)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let end =
        run(&mut pair.source, "INSERT INTO t VALUES (2) RETURNING pg_current_wal_insert_lsn()");
    await_rows(
        &mut pair.source,
        &format!("SELECT confirmed_flush_lsn > '{end}' FROM pg_replication_slots"),
        "t",
    );
    pair.target = Client::connect(restored.address()).unwrap();
    assert_eq!(
        run(&mut pair.target, "SELECT subenabled, subslotname FROM pg_subscription"),
        "f|NULL"
    );

    run(&mut Client::connect(pair.partita.address()).unwrap(), "ALTER SUBSCRIPTION s DISABLE");
    await_rows(&mut pair.source, "SELECT active FROM pg_replication_slots", "f");
    run(&mut pair.target, "ALTER SUBSCRIPTION s SET (slot_name = s); ALTER SUBSCRIPTION s ENABLE");
    await_rows(
        &mut pair.target,
        "SELECT error ~ 'no longer has the changes' FROM partita.subscriptions",
        "t",
    );
    let remedy = run(
        &mut pair.target,
        "SELECT substring(error FROM 'ALTER SUBSCRIPTION.*') FROM partita.subscriptions",
    );
    run(&mut pair.source, "INSERT INTO t VALUES (3)");
    run(&mut pair.target, &remedy);
    pair.catch_up();
    assert_eq!(run(&mut pair.target, "TABLE t ORDER BY 1"), "1 3");
}

/// None of them reaches a publisher.
const STATEMENTS: [&str; 36] = [
    "CREATE ROLE plain; CREATE ROLE chief SUPERUSER",
    "CREATE SUBSCRIPTION s CONNECTION 'nonsense' PUBLICATION p",
    "CREATE SUBSCRIPTION s CONNECTION 'port=1 host=127.0.0.1' PUBLICATION p",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p, p WITH (connect = false)",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false, enabled)",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = perhaps)",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false, colour = 1)",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false, slot_name = 'a\"')",
    "BEGIN; CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p",
    "ROLLBACK",
    "SET LOCAL ROLE plain; CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false)",
    "BEGIN; CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false); ROLLBACK",
    "CREATE SUBSCRIPTION s CONNECTION 'password=hidden' PUBLICATION p WITH (connect = false, binary)",
    "CREATE SUBSCRIPTION s CONNECTION '' PUBLICATION p WITH (connect = false)",
    "SET LOCAL ROLE plain; SELECT subname, subenabled FROM pg_subscription",
    "SET LOCAL ROLE plain; SELECT subconninfo FROM pg_subscription",
    "SET LOCAL ROLE plain; ALTER SUBSCRIPTION s ENABLE",
    "SET LOCAL ROLE plain; DROP SUBSCRIPTION s",
    "SET TRANSACTION READ ONLY; ALTER SUBSCRIPTION s DISABLE",
    "ALTER SUBSCRIPTION s REFRESH PUBLICATION",
    "ALTER SUBSCRIPTION s ADD PUBLICATION q, r WITH (refresh = false)",
    "ALTER SUBSCRIPTION s DROP PUBLICATION p, q, r WITH (refresh = false)",
    "ALTER SUBSCRIPTION s DROP PUBLICATION q WITH (refresh = false)",
    "ALTER SUBSCRIPTION s SET (slot_name = NONE, synchronous_commit = local, streaming = on)",
    "ALTER SUBSCRIPTION s ENABLE",
    "ALTER SUBSCRIPTION s SKIP (lsn = '0/0')",
    "ALTER SUBSCRIPTION s SKIP (lsn = 'A/12')",
    "ALTER SUBSCRIPTION s OWNER TO plain",
    "ALTER SUBSCRIPTION s OWNER TO chief",
    "DROP ROLE chief",
    "ALTER SUBSCRIPTION s RENAME TO t",
    "SELECT subname, subowner::regrole, subskiplsn, subbinary, substream, subtwophasestate,
        subconninfo, subslotname, subsynccommit, subpublications FROM pg_subscription",
    "SELECT subname, pid, received_lsn FROM pg_stat_subscription",
    "DROP SUBSCRIPTION s",
    "DROP SUBSCRIPTION IF EXISTS s",
    "ALTER SUBSCRIPTION t CONNECTION 'password=changed'",
];

#[test]
fn statements_answer_as_in_postgresql() {
    let mut pair = Pair::new("");
    for sql in STATEMENTS {
        let [theirs, ours] =
            [&mut pair.source, &mut pair.target].map(|client| match client.execute(sql) {
                Err(tests::client::ClientError::Server(report)) => Err(report.code),
                answer => Ok(answer.map(|answer| (answer.tag, answer.rows)).unwrap()),
            });
        assert_eq!(ours, theirs, "{sql}");
    }
    let dump = |user: &str| {
        let mut dump = Command::new(postgres::program("pg_dump"));
        let output =
            dump.arg(format!("{} user={user}", pair.partita.address().dsn())).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    run(&mut pair.target, "ALTER ROLE plain LOGIN");
    let whole = dump("postgres");
    assert!(
        whole.contains("CREATE SUBSCRIPTION t CONNECTION 'password=changed'")
            && !whole.contains("progress")
    );
    assert!(!dump("plain").contains("changed"));
    run(&mut pair.target, "CREATE DATABASE other");
    let other =
        tests::client::Address { database: "other".to_owned(), ..pair.partita.address().clone() };
    run(
        &mut Client::connect(&other).unwrap(),
        "CREATE SUBSCRIPTION t CONNECTION '' PUBLICATION p WITH (connect = off)",
    );
    assert_eq!(refusal(&mut pair.target, "DROP DATABASE other").code, "55006");
    run(&mut pair.target, "DROP SUBSCRIPTION t; DROP ROLE chief");
}

#[test]
fn rows_are_found_by_rounded_keys_and_pass_deferrable_constraints() {
    let mut pair = Pair::new(
        "CREATE TABLE booking (id int PRIMARY KEY, n int UNIQUE DEFERRABLE, during int4range, EXCLUDE USING gist (during WITH &&) DEFERRABLE);
        ALTER TABLE booking ADD filler text; ALTER TABLE booking ALTER filler SET STORAGE EXTERNAL;
        CREATE TABLE batch (id int PRIMARY KEY);
        CREATE TABLE line (id int PRIMARY KEY, batch int REFERENCES batch) PARTITION BY LIST (id);
        CREATE TABLE line_rest PARTITION OF line DEFAULT;
        CREATE TABLE unused (line int REFERENCES line) PARTITION BY LIST (line)",
    );
    let tables = |time: &str, number: &str| {
        format!(
            "CREATE TABLE one (k {time} PRIMARY KEY, v int);
            CREATE TABLE two (a {number}, b {time}, v int, PRIMARY KEY (a, b));
            CREATE TABLE whole (k {number}, v int); ALTER TABLE whole REPLICA IDENTITY FULL"
        )
    };
    run(&mut pair.source, &tables("time", "numeric"));
    run(&mut pair.target, &tables("time(1)", "numeric(4, 1)"));
    run(
        &mut pair.source,
        "INSERT INTO booking SELECT i, i, int4range(i, i + 1), repeat('x', 9000) FROM generate_series(1, 4) i;
        INSERT INTO one SELECT time '10:00:00.123' + i * interval '1 s', i FROM generate_series(1, 2) i;
        INSERT INTO two SELECT v + 0.26, k, v FROM one; INSERT INTO whole SELECT a, v FROM two;
        INSERT INTO batch VALUES (1); INSERT INTO line VALUES (1, 1)",
    );
    pair.subscribe("p");
    pair.catch_up();
    run(&mut pair.source, "UPDATE booking SET n = n + 1, during = int4range(id + 1, id + 2)");
    run(&mut pair.source, "TRUNCATE batch CASCADE");
    pair.assert_equal(&["booking", "batch", "line"]);
    for table in ["one", "two", "whole"] {
        run(
            &mut pair.source,
            &format!("DELETE FROM {table} WHERE v = 1; UPDATE {table} SET v = 7"),
        );
        pair.catch_up();
        assert_eq!(run(&mut pair.target, &format!("SELECT v FROM {table}")), "7", "{table}");
    }
}

#[test]
fn changes_are_passed_on_as_they_came() {
    let mut pair = Pair::new(
        "CREATE TABLE item (id int PRIMARY KEY, v int); CREATE TABLE outbox (id int PRIMARY KEY, about regclass)",
    );
    pair.subscribe("p");
    run(&mut pair.source, "INSERT INTO item VALUES (1, 1)");
    pair.catch_up();
    for side in [&mut pair.source, &mut pair.target] {
        run(side, "SELECT pg_create_logical_replication_slot('onward', 'test_decoding')");
    }
    run(
        &mut pair.source,
        "UPDATE item SET v = 2; INSERT INTO outbox VALUES (1, 'item'), (2, 'outbox'); INSERT INTO item VALUES (2, 2);
        INSERT INTO outbox VALUES (3); UPDATE item SET id = 3 WHERE id = 1; DELETE FROM outbox WHERE id = 1",
    );
    pair.catch_up();
    let changes = "SELECT data FROM pg_logical_slot_get_changes('onward', NULL, NULL) WHERE data LIKE 'table%'";
    assert_eq!(run(&mut pair.target, changes), run(&mut pair.source, changes));
}
