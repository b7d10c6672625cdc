//! Locks, deferred checks and snapshots survive a change of their table's storage.

use std::thread::ScopedJoinHandle;
use std::time::Duration;

use tests::client::{Address, Client, ClientError};
use tests::wait;

use super::{on_one_process, on_three_nodes, sessions};
use crate::cluster::replication::{SOON, run};

/// Each case has these tables in a schema of its own.
const TABLES: &str = "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1); \
    CREATE TABLE t (id int PRIMARY KEY, shop int NOT NULL, code int UNIQUE, \
    seat int UNIQUE DEFERRABLE, during int4range, EXCLUDE USING gist (during WITH &&), \
    parent int REFERENCES parent DEFERRABLE INITIALLY DEFERRED); \
    INSERT INTO t SELECT g, g % 3, g, g FROM generate_series(1, 9) g";
const NEW_KEY: &str = "ALTER TABLE t PARTITION BY HASH (shop) WITH (partitions = 3)";
const MORE_PARTITIONS: &str = "ALTER TABLE t SET (partitions = 3)";
const NEW_INDEX: &str = "REINDEX INDEX CONCURRENTLY t_seat_key";
const BUILD_LIMIT: Duration = Duration::from_secs(10);

/// What a transaction does during a change, and a statement that must wait for it afterwards.
const LOCKS: [(&str, &str); 7] = [
    ("SELECT * FROM t WHERE id = 1 FOR UPDATE", "UPDATE t SET parent = 1 WHERE id = 1"),
    ("SELECT * FROM t WHERE id < 3 FOR KEY SHARE", "DELETE FROM t WHERE id = 1"),
    ("UPDATE t SET code = 50 WHERE id = 1", "SELECT * FROM t WHERE id = 1 FOR KEY SHARE"),
    (
        "INSERT INTO t (id, shop, during) VALUES (20, 1, '[1,5)')",
        "INSERT INTO t (id, shop, during) VALUES (21, 2, '[3,8)')",
    ),
    SEATS,
    ("LOCK t IN ACCESS SHARE MODE", "TRUNCATE t"),
    ("LOCK t IN ROW EXCLUSIVE MODE", "BEGIN; LOCK t IN SHARE MODE"),
];
const SEATS: (&str, &str) = (
    "INSERT INTO t (id, shop, seat) VALUES (20, 1, 50)",
    "INSERT INTO t (id, shop, seat) VALUES (21, 2, 50)",
);

/// The sessions of one case, in a new schema with [`TABLES`].
fn prepared<const N: usize>(addresses: &[Address], schema: &str) -> [Client; N] {
    let mut clients = sessions(addresses, N);
    for client in &mut clients {
        run(client, &format!("SET search_path = {schema}"));
    }
    run(&mut clients[0], &format!("CREATE SCHEMA {schema}; {TABLES}"));
    clients.try_into().unwrap_or_else(|_| unreachable!("there are N sessions"))
}

/// The rows of a query, or the SQLSTATE of its error.
fn answer(client: &mut Client, sql: &str) -> String {
    match client.execute(sql) {
        Ok(answer) => answer.rows.concat().into_iter().flatten().collect::<Vec<_>>().join(" "),
        Err(ClientError::Server(report)) => report.code,
        Err(error) => panic!("{sql}: {error}"),
    }
}

fn pid(client: &Client) -> i32 {
    client.backend_key().0
}

/// Returns once a statement has ended, or waits for the session `blocker`.
fn await_blocked<T>(
    watcher: &mut Client,
    (statement, waiter): (&ScopedJoinHandle<'_, T>, i32),
    blocker: i32,
) {
    let sql = format!("SELECT {blocker} = ANY (pg_blocking_pids({waiter}))");
    let is_there = || (statement.is_finished() || run(watcher, &sql) == "t").then_some(());
    wait::until(SOON, is_there).expect("the statement neither ends nor waits");
}

/// Runs `work` in a transaction that begins in the middle of an online change. Returns the answer
/// of `probe` in another session after the change, and that of the transaction's COMMIT.
fn across(
    addresses: &[Address],
    schema: &str,
    change: &str,
    (work, probe): (&str, &str),
) -> [String; 2] {
    let [mut operator, mut early, mut late, mut holder, mut other] = prepared(addresses, schema);
    let waiter = pid(&operator);
    run(&mut early, "BEGIN; SELECT * FROM t WHERE id = 9 FOR KEY SHARE");
    std::thread::scope(|scope| {
        let changing = scope.spawn(|| run(&mut operator, change));
        await_blocked(&mut other, (&changing, waiter), pid(&early));
        // The copy of a table stops at a locked row, after it has passed all others.
        if change != NEW_INDEX {
            run(&mut late, "BEGIN; SELECT * FROM t WHERE id >= 9 FOR NO KEY UPDATE");
            run(&mut early, "COMMIT");
            await_blocked(&mut other, (&changing, waiter), pid(&late));
        }
        assert!(!changing.is_finished(), "{change}");
        run(&mut holder, &format!("BEGIN; {work}"));
        run(if change == NEW_INDEX { &mut early } else { &mut late }, "COMMIT");
        if change == NEW_INDEX {
            // An index build also waits for the open writer if the catalog has changed meanwhile.
            wait::until(BUILD_LIMIT, || changing.is_finished().then_some(()));
        } else {
            await_blocked(&mut other, (&changing, waiter), pid(&holder));
        }
        run(&mut other, "SET lock_timeout = '200ms'");
        [answer(&mut other, probe), answer(&mut holder, "COMMIT")]
    })
}

fn locks_and_checks_survive(addresses: &[Address], changes: &[&str]) {
    let orphan = "INSERT INTO t (id, shop, parent) VALUES (20, 1, 404)";
    let moved = format!("{orphan}; UPDATE t SET shop = 2 WHERE id = 20");
    let repaired = format!("{orphan}; UPDATE t SET parent = 1 WHERE id = 20");
    assert_eq!(across(addresses, "rebuilt", NEW_INDEX, SEATS), ["55P03", ""]);
    let mut cases = Vec::new();
    for &change in changes {
        cases.extend(LOCKS.map(|case| (change, case, ["55P03", ""])));
        cases.push((change, (orphan, "SELECT"), ["", "23503"]));
        cases.push((change, (moved.as_str(), "SELECT"), ["", "23503"]));
        cases.push((change, (repaired.as_str(), "SELECT"), ["", ""]));
    }
    // Each change waits a while for open transactions, so they run side by side.
    std::thread::scope(|scope| {
        for (at, (change, case, expected)) in cases.into_iter().enumerate() {
            scope.spawn(move || {
                let found = across(addresses, &format!("case_{at}"), change, case);
                assert_eq!(found, expected, "{change}: {case:?}");
            });
        }
    });
}

#[test]
fn locks_and_checks_survive_an_online_change_on_one_process() {
    on_one_process(|addresses| locks_and_checks_survive(addresses, &[NEW_KEY, MORE_PARTITIONS]));
}

#[test]
fn locks_and_checks_survive_an_online_change_on_three_nodes() {
    on_three_nodes(|addresses| locks_and_checks_survive(addresses, &[NEW_KEY]));
}

#[test]
fn an_online_change_and_a_table_lock_wait_for_each_other_on_one_process() {
    on_one_process(|addresses| {
        let [mut operator, mut early, mut locker, mut other] = prepared(addresses, "s");
        let (changer, waiter) = (pid(&operator), pid(&locker));
        run(&mut early, "BEGIN; LOCK t IN ACCESS SHARE MODE");
        std::thread::scope(|scope| {
            let changing = scope.spawn(|| run(&mut operator, NEW_KEY));
            await_blocked(&mut other, (&changing, changer), pid(&early));
            assert!(!changing.is_finished());
            let locking = scope.spawn(|| run(&mut locker, "BEGIN; LOCK t IN EXCLUSIVE MODE"));
            await_blocked(&mut other, (&locking, waiter), changer);
            run(&mut early, "COMMIT");
        });
        run(&mut other, "SET lock_timeout = '200ms'");
        assert_eq!(answer(&mut other, "UPDATE t SET parent = 1"), "55P03");
    });
}

#[test]
fn a_deadlock_with_an_online_change_is_found_on_one_process() {
    on_one_process(|addresses| {
        let [mut operator, mut writer, mut other] = prepared(addresses, "s");
        let changer = pid(&operator);
        run(&mut writer, "SET deadlock_timeout = '50ms'; BEGIN; DELETE FROM t WHERE id = 1");
        std::thread::scope(|scope| {
            let changing = scope.spawn(|| answer(&mut operator, NEW_KEY));
            await_blocked(&mut other, (&changing, changer), pid(&writer));
            let mut answers = [answer(&mut writer, "LOCK t"), changing.join().unwrap()];
            answers.sort();
            assert_eq!(answers, ["", "40P01"]);
        });
    });
}

fn snapshots_survive(addresses: &[Address]) {
    let in_block = format!("BEGIN; {NEW_KEY}; COMMIT");
    let after_index = format!("BEGIN; CREATE INDEX ON t (shop); {NEW_KEY}; COMMIT");
    let cases: [(&[&str], bool); 8] = [
        (&[after_index.as_str()], true),
        (&["TRUNCATE t"], true),
        (&[in_block.as_str()], true),
        (&[in_block.as_str(), "TRUNCATE t", "INSERT INTO t VALUES (1, 1, 70)"], true),
        (&["ALTER TABLE t ALTER code TYPE bigint"], false),
        (&["ALTER TABLE t ADD n serial"], false),
        (&["ALTER TABLE t ALTER code TYPE bigint", "TRUNCATE t"], false),
        (&["TRUNCATE t"; 4], false),
    ];
    let queries = [
        ("SELECT count(*) FROM t", "9"),
        ("SELECT code FROM t WHERE id = 1", "1"),
        ("SELECT id FROM t WHERE code = 2", "2"),
        ("SELECT count(*) FROM parent JOIN t USING (id)", "1"),
    ];
    for (at, (changes, is_readable)) in cases.into_iter().enumerate() {
        let [mut operator, mut reader] = prepared(addresses, &format!("case_{at}"));
        run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1; SAVEPOINT s");
        changes.iter().for_each(|change| _ = run(&mut operator, change));
        for (query, rows) in queries {
            let expected = if is_readable { rows } else { "40001" };
            assert_eq!(answer(&mut reader, query), expected, "{changes:?}: {query}");
            run(&mut reader, "ROLLBACK TO s");
        }
        for write in ["UPDATE t SET shop = 0 WHERE id = 2", "DELETE FROM t"] {
            assert_eq!(answer(&mut reader, write), "40001", "{changes:?}: {write}");
            run(&mut reader, "ROLLBACK TO s");
        }
    }
    let [mut operator, mut reader] = prepared(addresses, "refreshed");
    run(&mut operator, "CREATE MATERIALIZED VIEW v AS SELECT id FROM t");
    run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1");
    run(&mut operator, "DELETE FROM t WHERE id > 2; REFRESH MATERIALIZED VIEW v");
    assert_eq!(answer(&mut reader, "SELECT count(*) FROM v"), "9");
    assert_eq!(answer(&mut reader, "COMMIT; SELECT count(*) FROM v"), "2");
}

#[test]
fn an_old_snapshot_sees_its_rows_or_fails_on_one_process() {
    on_one_process(snapshots_survive);
}

#[test]
fn an_old_snapshot_sees_its_rows_or_fails_on_three_nodes() {
    on_three_nodes(snapshots_survive);
}
