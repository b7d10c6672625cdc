//! The directories of `tests/upgrade/fixtures` in replicated clusters: those from before
//! replication grow to three copies.

use std::net::TcpListener;
use std::time::Duration;

use tests::nodes::{Nodes, Role};
use tests::partita::Partita;
use tests::wait;

use super::{ITEMS, await_copies, directory, extend_items, run};
use crate::upgrade::{assert_answers, assert_checks, unpack};

/// The directories remember these addresses, which `tests/upgrade/fixtures/write` gave its nodes.
const FIXTURE_SUBNET: &str = "127.77.3";
/// Whoever listens here may use them.
const FIXTURE_LOCK: &str = "127.77.3.100:7391";

/// Asks a cluster from before replication for three copies, and waits for them.
fn replicate(nodes: &Nodes, serving: usize) {
    let mut client = nodes.client(serving);
    nodes.await_health();
    await_copies(&mut client, 1);
    assert_eq!(run(&mut client, "SHOW partita.replicas"), "1");
    run(&mut client, "ALTER SYSTEM SET partita.replicas = 3");
    await_copies(&mut client, 3);
    nodes.await_health();
}

#[test]
fn a_node_takes_over_format_1_of_one_process_with_two_workers() {
    let directory = unpack("format-1", "start-killed");
    let mut nodes = Nodes::new(directory.path());
    nodes.declare(Role::Node, "data", &["--groups", "2"]);
    nodes.start(0);
    let mut nodes = nodes.grown_to(3);
    replicate(&nodes, 0);
    nodes.kill(0);
    assert_checks(nodes.data(0));
    assert_answers("format-1", nodes.address(1), String::new);
}

#[test]
fn a_node_takes_over_one_process_with_one_worker() {
    let directory = directory();
    let partita = Partita::start(directory.path(), 1).unwrap();
    run(&mut tests::client::Client::connect(partita.address()).unwrap(), ITEMS);
    partita.stop();
    let mut nodes = Nodes::new(directory.path());
    nodes.declare(Role::Node, "data", &[]);
    nodes.start(0);
    let mut nodes = nodes.grown_to(3);
    await_copies(&mut nodes.client(0), 3);
    nodes.kill(0);
    extend_items(&mut nodes.client(2), 101);
    assert!(Partita::start(directory.path(), 1).unwrap_err().contains("partita node 15"));
}

#[test]
fn a_cluster_of_format_1_grows_to_three_copies() {
    let directory = unpack("format-1", "cluster-killed");
    let mut nodes = Nodes::new(directory.path());
    let catalog = nodes.declare(Role::Catalog, "catalog", &[]);
    let workers =
        ["worker-1", "worker-2"].map(|data| nodes.declare(Role::Worker, data, &["--groups", "2"]));
    nodes.start_all(&[catalog, workers[0], workers[1]]);
    let added = [(); 2].map(|()| nodes.add(Role::Node, &[]));
    replicate(&nodes, added[0]);
    nodes.kill(catalog);
    nodes.kill(workers[0]);
    assert_answers("format-1", nodes.address(added[1]), String::new);
}

#[test]
fn three_killed_nodes_open() {
    let _lock = wait::until(Duration::from_secs(600), || TcpListener::bind(FIXTURE_LOCK).ok())
        .expect("the fixture's addresses");
    for format in &crate::upgrade::FORMATS[1..] {
        let directory = unpack(format, "nodes-killed");
        let mut nodes = Nodes::at(directory.path(), FIXTURE_SUBNET);
        let all = ["node-1", "node-2", "node-3"]
            .map(|data| nodes.declare(Role::Node, data, &["--groups", "1"]));
        all.iter().for_each(|node| assert_checks(nodes.data(*node)));
        nodes.start_all(&all);
        nodes.await_health();
        assert_answers(format, nodes.address(2), String::new);
    }
}
