//! Replicated clusters of real processes, as clients and operators see them.
//!
//! On a busy machine a leader can change at any moment. So these tests assert no duration but
//! generous ones, and repeat what may fail with 40001.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod damage;
mod failover;
mod fixtures;
mod groups;
mod growth;
mod handover_kills;
mod hindrances;
mod hot_spots;
pub(crate) mod key_changes;
mod large_moves;
mod layouts;
pub(crate) mod load;
mod majority;
mod moves;
mod rebalancing;
mod recipes;
mod regions;
mod repair;
mod round_trips;
mod routing;
pub(crate) mod saas;
mod sequences;
mod timing;
pub(crate) mod transfers;
mod vectors;

use std::time::Duration;

use tempfile::TempDir;
use tests::client::{Client, ClientError, Report};
use tests::nodes::Nodes;
use tests::wait;

/// Long enough for a machine that does much else.
pub(crate) const SOON: Duration = Duration::from_secs(60);
/// How often a scenario is tried that an unplanned change of leader can spoil.
const ATTEMPTS: usize = 4;
const SERIALIZATION_FAILURE: &str = "40001";
/// Rows in every group, with a global index.
pub(crate) const ITEMS: &str = "
    CREATE TABLE items (id int PRIMARY KEY, v int) WITH (partitions = 12);
    CREATE INDEX ON items (v) WITH (scope = global, maintenance = sync);
    INSERT INTO items SELECT g, g FROM generate_series(1, 100) g";

pub(crate) fn directory() -> TempDir {
    tempfile::Builder::new().prefix("partita-replication-").tempdir().unwrap()
}

/// A healthy cluster of so many nodes, with [`ITEMS`].
fn cluster(directory: &TempDir, count: usize) -> Nodes {
    let nodes = Nodes::new(directory.path()).grown_to(count);
    define(&nodes, ITEMS);
    nodes
}

/// Changes the schema of a healthy cluster, and waits until its first three nodes know of it.
pub(crate) fn define(nodes: &Nodes, sql: &str) {
    run(&mut nodes.client(0), sql);
    (1..3).for_each(|node| {
        await_rows(&mut nodes.client(node), "SELECT partita.wait_healthy('10s')", "t")
    });
}

/// Runs a transaction in one message, again if it fails with 40001. Returns the last statement's
/// rows, with `|` between values and a space between rows.
#[track_caller]
pub(crate) fn run(client: &mut Client, sql: &str) -> String {
    for _ in 0..ATTEMPTS {
        match client.execute(sql) {
            Ok(answer) => return text(&answer.rows),
            Err(error) => assert!(is_serialization_failure(&error), "{sql}: {error}"),
        }
        client.execute("ROLLBACK").unwrap();
    }
    panic!("{sql} keeps failing with {SERIALIZATION_FAILURE}");
}

fn text(rows: &[Vec<Option<String>>]) -> String {
    let row = |row: &Vec<Option<String>>| {
        row.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|")
    };
    rows.iter().map(row).collect::<Vec<_>>().join(" ")
}

pub(crate) fn is_serialization_failure(error: &ClientError) -> bool {
    matches!(error, ClientError::Server(report) if report.code == SERIALIZATION_FAILURE)
}

#[track_caller]
pub(crate) fn refusal(client: &mut Client, sql: &str) -> Report {
    match client.execute(sql) {
        Err(ClientError::Server(report)) => *report,
        other => panic!("{sql} is not refused: {other:?}"),
    }
}

/// Waits until a query gives these rows.
#[track_caller]
pub(crate) fn await_rows(client: &mut Client, sql: &str, expected: &str) {
    let mut last = String::new();
    wait::until(SOON, || {
        last =
            client.execute(sql).map_or_else(|error| error.to_string(), |answer| text(&answer.rows));
        if last == expected {
            return Some(());
        }
        wait::pass(Duration::from_millis(200));
        None
    });
    assert_eq!(last, expected, "{sql}");
}

/// Waits until every group and the catalog have so many copies.
#[track_caller]
fn await_copies(client: &mut Client, copies: usize) {
    await_rows(
        client,
        "SELECT DISTINCT count(*) FROM partita.replicas GROUP BY group_id",
        &copies.to_string(),
    );
}

/// Adds the next row to [`ITEMS`], writes all others, and asserts that the table and its index have
/// `count` rows then.
#[track_caller]
pub(crate) fn extend_items(client: &mut Client, count: u32) {
    assert_eq!(
        run(client, &format!("INSERT INTO items VALUES ({count}, {count}) RETURNING id")),
        count.to_string()
    );
    let sums = run(
        client,
        "WITH u AS (UPDATE items SET v = id RETURNING v) SELECT count(*), sum(v) FROM u",
    );
    assert_eq!(sums, format!("{count}|{}", count * (count + 1) / 2));
    assert_eq!(
        run(client, &format!("SELECT id FROM items WHERE v IN (1, 50, {count}) ORDER BY id")),
        format!("1 50 {count}")
    );
}

/// The other two of three nodes.
fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}
