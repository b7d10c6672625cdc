//! Rows that expire.

use tests::client::Client;

use super::alone;
use crate::replication::{await_rows, run};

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
