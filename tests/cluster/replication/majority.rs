//! Loss of the majority of three nodes, temporary or permanent.

use std::path::Path;
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use tests::nodes::Role;
use tests::partita::command;
use tests::process::Signal;
use tests::wait;

use super::{
    SOON, await_copies, await_rows, cluster, define, directory, extend_items, refusal, run,
};
use crate::upgrade::assert_checks;

/// For what is promised within seconds, on a machine that does much else.
const REFUSAL_LIMIT: Duration = Duration::from_secs(25);

#[test]
fn a_minority_refuses_writes_and_fresh_reads_and_serves_stale_ones() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(&nodes, "CREATE TABLE marker AS SELECT 0 AS n");
    let (mut fresh, mut stale) = (nodes.client(2), nodes.client(2));
    let sum = "SELECT count(*), sum(v) FROM items";
    run(&mut stale, "SET partita.read_staleness = '10min'");
    // Until followers have a snapshot from after the last schema change, the read is fresh. A stale
    // one misses the latest commit.
    let is_stale = || {
        let written = run(&mut fresh, "UPDATE marker SET n = n + 1 RETURNING n");
        (run(&mut stale, "SELECT n FROM marker") != written).then_some(())
    };
    assert!(wait::until(SOON, is_stale).is_some(), "no read is stale");
    nodes.kill(0);
    nodes.process(1).signal(Signal::Stop);
    await_rows(&mut fresh, "SELECT count(*) > 0 FROM partita.health", "t");

    let clock = SystemClock::new();
    let mut write = refusal(&mut fresh, "UPDATE items SET v = -1");
    // The first may have begun under a lease of this node.
    if write.code == "40003" {
        write = refusal(&mut fresh, "UPDATE items SET v = -1");
    }
    assert!(clock.monotonic() < 2 * REFUSAL_LIMIT);
    let read = refusal(&mut fresh, "SELECT v FROM items WHERE id = 7");
    for report in [write, read] {
        assert!(
            report.code == "08006"
                && report.message.contains("has no leader: this node reaches 1 of its 3 replicas"),
            "{report}"
        );
    }
    assert_eq!(run(&mut stale, sum), "100|5050");
    assert_eq!(run(&mut stale, "SELECT v FROM items WHERE id = 7"), "7");
    assert_eq!(run(&mut stale, "SELECT id FROM items WHERE v = 8"), "8");
    // All that it has is older than this by now.
    run(&mut stale, "SET partita.read_staleness = '1s'");
    assert_eq!(refusal(&mut stale, sum).code, "08006");

    nodes.process(1).signal(Signal::Continue);
    await_rows(&mut fresh, sum, "100|5050");
    extend_items(&mut fresh, 101);
}

fn check(data: &Path) -> Option<i32> {
    command(&["check", "--data", data.to_str().unwrap()]).output().unwrap().status.code()
}

#[test]
fn all_nodes_are_killed_or_stopped_checked_and_started_again() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    assert_eq!(check(nodes.data(1)), Some(1), "the node must be stopped");
    (0..3).for_each(|node| nodes.kill(node));
    (0..3).for_each(|node| assert_checks(nodes.data(node)));
    // A majority is enough, and need not have the founder in it.
    nodes.start_all(&[2, 1]);
    await_rows(&mut nodes.client(1), "SELECT count(*) FROM items", "100");
    extend_items(&mut nodes.client(1), 101);
    nodes.change_address(0);
    nodes.start(0);
    nodes.await_health();

    (0..3).for_each(|node| nodes.process(node).signal(Signal::Terminate));
    assert_eq!([0, 1, 2].map(|node| nodes.await_end(node)), [Some(0); 3]);
    (0..3).for_each(|node| assert_checks(nodes.data(node)));
    nodes.start_all(&[0, 2]);
    await_rows(&mut nodes.client(0), "SELECT count(*) FROM items", "101");
    extend_items(&mut nodes.client(0), 102);

    let replica =
        std::fs::read_dir(nodes.data(1).join("replicas")).unwrap().next().unwrap().unwrap().path();
    for damaged in [replica.join("CHECKPOINT"), nodes.data(1).join("journal/CHECKPOINT")] {
        let bytes = std::fs::read(&damaged).unwrap();
        std::fs::write(&damaged, bytes.iter().map(|byte| !byte).collect::<Vec<u8>>()).unwrap();
        assert_eq!(check(nodes.data(1)), Some(1), "{}", damaged.display());
        std::fs::write(&damaged, bytes).unwrap();
    }
}

#[test]
fn a_node_with_a_new_address_completes_a_majority() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    nodes.kill(0);
    // Only the others can be elected after this, and neither knows where the founder will be.
    await_rows(
        &mut nodes.client(1),
        "CREATE TABLE IF NOT EXISTS later (); SELECT count(*) FROM items",
        "100",
    );
    [1, 2].into_iter().for_each(|node| nodes.kill(node));
    nodes.change_address(0);
    nodes.start_all(&[0, 2]);
    await_rows(
        &mut nodes.client(0),
        "SELECT count(*), (SELECT count(*) FROM later) FROM items",
        "100|0",
    );
}

/// What `partita recover` prints, on either stream.
fn recover(data: &Path, more: &[&str]) -> Result<String, String> {
    let output =
        command(&[&["recover", "--data", data.to_str().unwrap()], more].concat()).output().unwrap();
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

#[test]
fn the_survivor_of_a_lost_majority_is_recovered_and_grows_again() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    define(&nodes, "CREATE SEQUENCE tickets");
    define(
        &nodes,
        "CREATE MATERIALIZED VIEW counted WITH (maintenance = async) AS SELECT count(*) FROM items",
    );
    define(&nodes, "SELECT pg_create_logical_replication_slot('s', 'test_decoding')");
    nodes.kill(0);
    // With one node down, each commit has reached both others.
    let mut client = nodes.client(2);
    extend_items(&mut client, 101);
    let ticket = run(&mut client, "SELECT nextval('tickets')");
    nodes.kill(1);
    let data = nodes.data(2).to_path_buf();
    assert!(
        recover(&data, &["--lost", "1,2"]).unwrap_err().contains("is in use by another process")
    );
    nodes.stop(2);

    let listed = recover(&data, &[]).unwrap();
    assert!(
        listed.contains("the catalog (voters on workers") && listed.contains("Nothing was changed"),
        "{listed}"
    );
    assert!(recover(&data, &["--lost", "2,3"]).unwrap_err().contains("worker 3"));
    let printed = recover(&data, &["--lost", "1,2"]).unwrap();
    assert!(
        printed.matches("this copy takes over").count() == 4
            && printed.contains("although they were acknowledged"),
        "{printed}"
    );
    assert_checks(&data);

    nodes.start(2);
    let mut client = nodes.client(2);
    await_rows(&mut client, "SELECT count(*) FROM items", "101");
    extend_items(&mut client, 102);
    assert_eq!(run(&mut client, &format!("SELECT nextval('tickets') > {ticket}")), "t");
    // A consumer may have seen commits that are gone.
    await_rows(&mut client, "SELECT wal_status FROM pg_replication_slots", "lost");
    run(&mut client, "SELECT pg_drop_replication_slot('s')");
    await_rows(
        &mut client,
        "SELECT state, (TABLE counted) FROM partita.incremental_views",
        "following|102",
    );
    let new = [(); 2].map(|()| nodes.add(Role::Node, &[]));
    await_copies(&mut client, 3);
    nodes.await_health();
    nodes.kill(2);
    extend_items(&mut nodes.client(new[0]), 103);
}
