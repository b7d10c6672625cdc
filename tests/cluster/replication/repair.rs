//! Replicas that are lost or lag far behind are rebuilt.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use tests::nodes::{Nodes, Role};
use tests::wait;

use super::{
    ATTEMPTS, SOON, await_copies, await_rows, cluster, directory, extend_items, refusal, run,
};

/// How long a follower keeps the entries that it has applied, and a little more.
const FOLLOWER_MEMORY: Duration = Duration::from_secs(13);

#[test]
fn each_node_in_turn_is_wiped_and_comes_back_as_a_new_worker() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    for (node, count) in (0..3).zip(101..) {
        let lost = nodes.worker(node);
        nodes.kill(node);
        std::fs::remove_dir_all(nodes.data(node)).unwrap();
        nodes.start(node);
        assert_eq!(nodes.worker(node), lost + 3);
        let mut client = nodes.client(node);
        await_rows(
            &mut client,
            &format!("SELECT count(*) FROM partita.replicas WHERE worker = {lost}"),
            "0",
        );
        await_copies(&mut client, 3);
        nodes.await_health();
        extend_items(&mut client, count);
    }
}

#[test]
fn a_rebuild_that_is_killed_keeps_the_files_that_have_arrived() {
    let directory = directory();
    let mut nodes = Nodes::new(directory.path());
    // With little memory the files are small, and so many.
    let small = ["--memory-mb", "512"];
    (0..2).for_each(|_| _ = nodes.add(Role::Node, &small));
    let last = nodes.declare(Role::Node, "last", &small);
    let relay = nodes.delay(last);
    nodes.start(last);
    nodes.await_health();
    let mut client = nodes.client(0);
    run(&mut client, "CREATE TABLE noise (id int PRIMARY KEY, bytes bytea)");
    let row =
        "SELECT string_agg(sha512((i || ' ' || j)::bytea), '') FROM generate_series(1, 400) j";
    run(
        &mut client,
        &format!("INSERT INTO noise SELECT i, ({row}) FROM generate_series(1, 800) i"),
    );
    let digest = "SELECT md5(string_agg(md5(bytes), '' ORDER BY id)) FROM noise";
    let expected = run(&mut client, digest);
    run(&mut client, "VACUUM FULL noise");

    nodes.kill(2);
    std::fs::remove_dir_all(nodes.data(2)).unwrap();
    relay.set_millis(100);
    nodes.start(2);
    let arrived = wait::until(4 * SOON, || Some(table_files(&nodes, 2)).filter(|it| it.len() > 3));
    nodes.kill(2);
    let (arrived, interrupted) = (arrived.unwrap(), table_files(&nodes, 2));
    relay.set_millis(0);
    nodes.start(2);
    await_copies(&mut nodes.client(0), 3);
    nodes.await_health();
    let all = table_files(&nodes, 2);
    assert!(all.len() > interrupted.len(), "the first transfer was complete");
    assert!(arrived.intersection(&all).count() >= 3, "{arrived:?} were sent again: {all:?}");
    nodes.kill(0);
    await_rows(&mut nodes.client(2), digest, &expected);
}

/// The table files of a node's replicas, each with the time of its last write.
fn table_files(nodes: &Nodes, node: usize) -> BTreeSet<(PathBuf, SystemTime)> {
    let entries = |folder: PathBuf| std::fs::read_dir(folder).into_iter().flatten().flatten();
    let files =
        entries(nodes.data(node).join("replicas")).flat_map(|it| entries(it.path().join("base")));
    let tables = files.filter(|file| file.path().extension().is_some_and(|it| it == "table"));
    tables.filter_map(|file| Some((file.path(), file.metadata().ok()?.modified().ok()?))).collect()
}

#[test]
fn the_copies_of_a_worker_that_is_removed_or_stays_dead_are_rebuilt_elsewhere() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let mut client = nodes.client(2);
    let await_removal = |nodes: &Nodes, worker: u32| {
        let mut client = nodes.client(2);
        await_rows(
            &mut client,
            &format!("SELECT count(*) FROM partita.replicas WHERE worker = {worker}"),
            "0",
        );
        await_copies(&mut client, 3);
        nodes.await_health();
    };
    // The new nodes have no partitions, and a proposal to change that would be a row of
    // partita.health.
    run(&mut client, "ALTER SYSTEM SET partita.rebalance = 'manual'");
    assert_ne!(refusal(&mut client, "SELECT partita.remove_worker(77)").code, "XX000");

    // One that runs hands its copies over, and then ends.
    nodes.add(Role::Node, &[]);
    run(&mut client, "SELECT partita.remove_worker(1)");
    assert_eq!(nodes.await_end(0), Some(1));
    await_removal(&nodes, 1);
    extend_items(&mut client, 101);

    nodes.kill(1);
    await_rows(&mut client, "SELECT count(*) > 0 FROM partita.health", "t");
    assert_eq!(run(&mut client, "SELECT partita.wait_healthy('100ms')"), "f");
    nodes.add(Role::Node, &[]);
    run(&mut client, "SELECT partita.remove_worker(2)");
    await_removal(&nodes, 2);
    extend_items(&mut client, 102);
    nodes.spawn(1);
    assert_eq!(nodes.await_end(1), Some(1));
    assert!(nodes.log(1).contains("removed"), "{}", nodes.log(1));

    nodes.add(Role::Node, &[]);
    nodes.await_health();
    run(&mut client, "ALTER SYSTEM SET partita.dead_after = '8s'");
    nodes.kill(3);
    await_removal(&nodes, 4);
    assert_eq!(run(&mut client, "SELECT count(*) FROM partita.health"), "0");

    // What is left has never belonged to the first three nodes.
    nodes.kill(2);
    extend_items(&mut nodes.client(5), 103);
}

/// Each snapshot that a node installs gets a new directory.
fn replica_directories(nodes: &Nodes, node: usize) -> BTreeSet<OsString> {
    std::fs::read_dir(nodes.data(node).join("replicas"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name())
        .collect()
}

/// A leader keeps its log for a follower that is away, and the other follower does not. So when
/// that one takes over, it has to send a snapshot, and has no majority before the snapshot is
/// installed.
#[test]
fn a_follower_that_is_too_far_behind_gets_a_snapshot() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let before = replica_directories(&nodes, 2);
    for count in (101..).take(ATTEMPTS) {
        nodes.kill(2);
        extend_items(&mut nodes.client(0), count);
        wait::pass(FOLLOWER_MEMORY * (count - 100));
        nodes.kill(0);
        nodes.start(2);
        await_rows(
            &mut nodes.client(2),
            "WITH u AS (UPDATE items SET v = id RETURNING v) SELECT count(*) FROM u",
            &count.to_string(),
        );
        nodes.start(0);
        nodes.await_health();
        if replica_directories(&nodes, 2) != before {
            nodes.kill(2);
            nodes.start(2);
            nodes.await_health();
            nodes.kill(1);
            return extend_items(&mut nodes.client(2), count + 1);
        }
    }
    panic!("no snapshot was installed");
}
