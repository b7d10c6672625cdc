//! Rows that expire.

use tests::client::Client;

use super::{Pair, alone};
use crate::cluster::replication::{await_rows, run};

#[test]
fn expired_rows_go_as_by_a_delete_of_the_owner() {
    let (mut client, partita, _directory) = alone(
        "CREATE ROLE keeper; GRANT CREATE ON SCHEMA public TO keeper; SET LOCAL ROLE keeper;
        CREATE TABLE sessions (id int PRIMARY KEY, last_seen timestamptz) WITH (partitions = 4);
        CREATE INDEX ON sessions (last_seen);
        CREATE TABLE carts (session int REFERENCES sessions ON DELETE CASCADE);
        CREATE TABLE pinned (session int REFERENCES sessions);
        CREATE TABLE audit (who name);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (current_user); RETURN NULL; END';
        CREATE TRIGGER note AFTER DELETE ON sessions FOR EACH ROW EXECUTE FUNCTION note();
        INSERT INTO sessions SELECT i, now() - interval '31 days' FROM generate_series(1, 700) i;
        INSERT INTO sessions VALUES (1001, NULL), (1002, now() - interval '29 days');
        INSERT INTO carts VALUES (5), (1002); INSERT INTO pinned VALUES (9)",
    );
    run(
        &mut client,
        "CREATE MATERIALIZED VIEW live WITH (maintenance = async) AS SELECT count(*) FROM sessions",
    );
    run(&mut client, "ALTER SYSTEM SET partita.expiry_rate = 0");
    run(&mut client, "ALTER TABLE sessions SET (expire_at = 'last_seen + interval ''30 days''')");
    let mut user = Client::connect(partita.address()).unwrap();
    run(&mut user, "BEGIN; UPDATE sessions SET last_seen = now() WHERE id = 7");
    run(&mut client, "ALTER SYSTEM RESET partita.expiry_rate");
    await_rows(&mut client, "SELECT id FROM sessions ORDER BY id", "7 9 1001 1002");
    run(&mut user, "COMMIT");
    let effects = "SELECT (TABLE live), (TABLE carts), min(who::text), count(*) FROM audit";
    assert_eq!(run(&mut client, effects), "4|1002|keeper|698");
}

#[test]
fn tables_with_any_key_expire() {
    let (mut client, _partita, _directory) = alone(
        "CREATE TABLE heap (until date) WITH (expire_at = 'until');
        CREATE TABLE pair (a text, \"B\" int, born timestamp, life int, PRIMARY KEY (a, \"B\")) WITH (expire_at = 'born + life * interval ''1 hour''');
        CREATE TABLE tree (n int PRIMARY KEY, born date) PARTITION BY LIST (n); CREATE TABLE leaf PARTITION OF tree DEFAULT;
        ALTER TABLE leaf SET (expire_at = 'born + 30');
        INSERT INTO heap VALUES ('2000-01-01'), ('2000-01-01'), ('infinity');
        INSERT INTO pair VALUES ('x', 1, '2000-01-01', 1), ('y', 2, '2000-01-01', 1), ('x', 2, '2000-01-01', 9999999);
        INSERT INTO tree VALUES (1, '2000-01-01'), (2, current_date);
        ALTER TABLE pair RENAME born TO begun",
    );
    let left = "SELECT until::text FROM heap UNION ALL SELECT a || \"B\" FROM pair UNION ALL SELECT n::text FROM tree ORDER BY 1";
    await_rows(&mut client, left, "2 infinity x2");
}

#[test]
fn the_settings_of_the_owner_do_not_move_the_time_of_expiry() {
    let (mut client, _partita, _directory) = alone(
        "CREATE ROLE keeper; GRANT CREATE ON SCHEMA public TO keeper;
        ALTER ROLE keeper SET timezone = 'Asia/Tokyo'; ALTER ROLE keeper SET datestyle = 'ISO, DMY';
        SET LOCAL ROLE keeper;
        CREATE TABLE zoneless (id int, ends timestamp) WITH (expire_at = 'ends');
        INSERT INTO zoneless SELECT i, now() AT TIME ZONE 'UTC' + i * interval '1 hour'
            FROM generate_series(-1, 1, 2) i;
        CREATE TABLE written (ends text) WITH (expire_at = 'ends::timestamptz');
        INSERT INTO written VALUES ('01/31/2000')",
    );
    await_rows(&mut client, "SELECT id FROM zoneless WHERE id < 0", "");
    assert_eq!(run(&mut client, "SELECT id FROM zoneless"), "1");
    await_rows(&mut client, "TABLE written", "");
}

#[test]
fn a_user_defined_operator_does_not_decide_what_has_expired() {
    let (mut client, _partita, _directory) = alone(
        "CREATE DOMAIN moment AS timestamptz;
        CREATE FUNCTION always(moment, timestamptz) RETURNS bool RETURN true;
        CREATE OPERATOR <= (function = always, leftarg = moment, rightarg = timestamptz);
        CREATE TABLE leases (id int PRIMARY KEY, ends moment) WITH (expire_at = 'ends');
        INSERT INTO leases VALUES (1, '2000-01-01'), (2, 'infinity')",
    );
    await_rows(&mut client, "SELECT id FROM leases", "2");
}

#[test]
fn expired_rows_are_not_chosen_by_a_column_that_was_renamed_meanwhile() {
    let (mut client, partita, _directory) = alone(
        "CREATE TABLE leases (id int PRIMARY KEY, born date, ends date) WITH (expire_at = 'ends')",
    );
    run(&mut client, "ALTER SYSTEM SET partita.expiry_rate = 0");
    run(&mut client, "INSERT INTO leases VALUES (1, '2000-01-01', '2000-01-01')");
    let mut user = Client::connect(partita.address()).unwrap();
    run(&mut user, "BEGIN; LOCK leases IN EXCLUSIVE MODE; UPDATE leases SET ends = 'infinity'");
    run(&mut client, "ALTER SYSTEM RESET partita.expiry_rate");
    await_rows(&mut client, "SELECT count(*) FROM pg_locks WHERE NOT granted", "1");
    run(
        &mut user,
        "ALTER TABLE leases RENAME born TO other; ALTER TABLE leases RENAME ends TO born;
        ALTER TABLE leases RENAME other TO ends;
        INSERT INTO leases VALUES (2, '2000-01-01', '2000-01-01'); COMMIT",
    );
    await_rows(&mut client, "SELECT id FROM leases", "1");
}

#[test]
fn rules_and_deferred_triggers_act_on_expired_rows() {
    let (mut client, _partita, _directory) = alone(
        "CREATE ROLE keeper; GRANT CREATE ON SCHEMA public TO keeper; SET LOCAL ROLE keeper;
        CREATE TABLE seen (what text);
        CREATE TABLE ruled (a int, b int, ends date, PRIMARY KEY (a, b)) WITH (expire_at = 'ends');
        CREATE RULE keep AS ON DELETE TO ruled DO ALSO INSERT INTO seen VALUES ('rule' || old.a || old.b);
        CREATE TABLE soft (ends date) WITH (expire_at = 'ends');
        CREATE RULE hide AS ON DELETE TO soft DO INSTEAD UPDATE soft SET ends = NULL WHERE ends = old.ends;
        CREATE TABLE late (id int PRIMARY KEY, ends date) WITH (expire_at = 'ends');
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO seen VALUES (current_user); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER note AFTER DELETE ON late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION note();
        INSERT INTO ruled VALUES (1, 1, '2000-01-01'), (2, 2, '2000-01-01'), (1, 2, NULL);
        INSERT INTO soft VALUES ('2000-01-01'); INSERT INTO late VALUES (1, '2000-01-01')",
    );
    await_rows(&mut client, "TABLE seen ORDER BY 1", "keeper rule11 rule22");
    await_rows(&mut client, "TABLE soft", "NULL");
    assert_eq!(run(&mut client, "SELECT a, b, (SELECT count(*) FROM late) FROM ruled"), "1|2|0");
}

#[test]
fn rows_that_cannot_expire_keep_no_others_and_are_reported() {
    let (mut client, _partita, _directory) = alone(
        "CREATE TABLE keyed (id int PRIMARY KEY, ends bigint) WITH (expire_at = 'to_timestamp(ends)');
        CREATE TABLE heap (ends int) WITH (expire_at = 'to_timestamp(1000 / ends)');
        CREATE TABLE parent (id int PRIMARY KEY, ends date) PARTITION BY RANGE (id) WITH (expire_at = 'ends');
        CREATE TABLE child (parent int REFERENCES parent); CREATE INDEX ON child (parent);
        INSERT INTO keyed VALUES (1, 1), (2, 9223372036854775807), (3, 1), (4, 99999999999);
        INSERT INTO heap VALUES (1), (0), (2);
        INSERT INTO parent SELECT i, '2000-01-01' FROM generate_series(1, 220) i;
        INSERT INTO child SELECT generate_series(1, 210)",
    );
    await_rows(&mut client, "SELECT id FROM keyed ORDER BY 1", "2 4");
    await_rows(&mut client, "TABLE heap", "0");
    await_rows(&mut client, "SELECT count(*) FROM parent", "210");
    let failing = "SELECT substring(problem FROM 'public.(\\w+)') FROM partita.health
        WHERE kind = 'failing_expiry' ORDER BY 1";
    await_rows(&mut client, failing, "heap keyed parent");
    run(
        &mut client,
        "DELETE FROM keyed WHERE id = 2; DROP TABLE heap; ALTER TABLE parent RESET (expire_at)",
    );
    await_rows(&mut client, failing, "");
}

#[test]
fn locked_and_hanging_tables_hold_up_no_other() {
    let (mut client, partita, _directory) = alone(
        "CREATE FUNCTION hang() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(3600); RETURN NULL; END'",
    );
    let create = |name: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY, ends date) WITH (expire_at = 'ends');
            INSERT INTO {name} SELECT i, '2000-01-01' FROM generate_series(1, 300) i"
        )
    };
    run(&mut client, "ALTER SYSTEM SET partita.expiry_rate = 0");
    run(&mut client, &create("locked"));
    // These are more than can have a pass at once.
    for name in (0..9).map(|number| format!("hanging{number}")) {
        let trigger =
            format!("CREATE TRIGGER hang BEFORE DELETE ON {name} EXECUTE FUNCTION hang()");
        run(&mut client, &format!("{}; {trigger}", create(&name)));
    }
    run(&mut client, &create("free"));
    let mut holder = Client::connect(partita.address()).unwrap();
    run(&mut holder, "BEGIN; LOCK TABLE locked IN SHARE MODE");
    run(&mut client, "ALTER SYSTEM RESET partita.expiry_rate");
    await_rows(&mut client, "SELECT count(*) FROM free", "0");
    assert_eq!(run(&mut holder, "SELECT count(*) FROM locked"), "300");
    run(&mut holder, "COMMIT");
    await_rows(&mut client, "SELECT count(*) FROM locked", "0");
}

#[test]
fn subscribed_rows_stay_under_whichever_table_of_a_tree_they_expire() {
    let mut pair = Pair::new(
        "CREATE TABLE up (id int PRIMARY KEY, ends date) PARTITION BY LIST (id);
        CREATE TABLE up_one PARTITION OF up FOR VALUES IN (1)",
    );
    run(
        &mut pair.source,
        "CREATE TABLE down (id int PRIMARY KEY, ends date);
        INSERT INTO up VALUES (1, '2000-01-01'); INSERT INTO down VALUES (1, '2000-01-01')",
    );
    run(
        &mut pair.target,
        "CREATE TABLE down (id int PRIMARY KEY, ends date) PARTITION BY LIST (id);
        CREATE TABLE down_rest PARTITION OF down DEFAULT; CREATE TABLE up_own PARTITION OF up DEFAULT",
    );
    pair.subscribe("p");
    pair.catch_up();
    run(
        &mut pair.target,
        "ALTER TABLE down_rest SET (expire_at = 'ends'); ALTER TABLE up SET (expire_at = 'ends')",
    );
    // The other table has had its pass when the second of these is over.
    for _ in 0..2 {
        run(&mut pair.target, "INSERT INTO up VALUES (2, '2000-01-01')");
        await_rows(&mut pair.target, "TABLE up_own", "");
    }
    pair.assert_equal(&["up", "down"]);
}
