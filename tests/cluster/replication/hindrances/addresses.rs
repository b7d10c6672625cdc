//! A node is known by its directory, wherever it runs, and is called back before it joins.

use std::net::TcpListener;

use tests::nodes::{Nodes, Role};
use tests::wait;

use crate::cluster::replication::{SOON, await_rows, cluster, directory, extend_items, run};

/// Starts all three nodes, and writes through each.
fn assert_forms(nodes: &mut Nodes, rows: u32) {
    nodes.start_all(&[0, 1, 2]);
    nodes.await_health();
    (0..3).for_each(|node| extend_items(&mut nodes.client(node), rows + 1 + node as u32));
    let workers = "SELECT string_agg(address, ' ' ORDER BY worker) FROM partita.workers";
    let expected = [0, 1, 2].map(|node| nodes.rpc_address(node)).join(" ");
    await_rows(&mut nodes.client(0), workers, &expected);
}

#[test]
fn all_nodes_come_back_at_other_addresses() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    (0..3).for_each(|node| nodes.kill(node));
    // The founder gets no --join, and must hear from the others where they are.
    (0..3).for_each(|node| nodes.change_address(node));
    assert_forms(&mut nodes, 100);

    (0..3).for_each(|node| nodes.kill(node));
    nodes.swap_addresses(0, 1);
    nodes.swap_addresses(1, 2);
    assert_forms(&mut nodes, 103);
}

#[test]
fn a_node_at_the_address_of_one_that_is_down_is_not_taken_for_it() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    [1, 2].into_iter().for_each(|node| nodes.kill(node));
    nodes.swap_addresses(1, 2);
    nodes.start(2);
    await_rows(&mut nodes.client(0), "SELECT count(*) FROM items", "100");
    extend_items(&mut nodes.client(0), 101);
    extend_items(&mut nodes.client(2), 102);
}

#[test]
fn a_node_that_cannot_be_called_back_does_not_join() {
    let directory = directory();
    let mut nodes = cluster(&directory, 3);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let closed = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let (taken, founder) = (nodes.rpc_address(2).to_owned(), nodes.rpc_address(0).to_owned());
    for address in [closed.to_string(), silent.local_addr().unwrap().to_string(), taken] {
        let arguments = ["--advertise", address.as_str(), "--join", founder.as_str()];
        let node = nodes.declare(Role::Node, &address.replace(':', "-"), &arguments);
        nodes.spawn(node);
        let says_why = || nodes.log(node).contains("check --advertise").then_some(());
        assert!(wait::until(SOON, says_why).is_some(), "{address}");
        let workers = "SELECT string_agg(worker::text, ' ' ORDER BY worker) FROM partita.workers";
        assert_eq!(run(&mut nodes.client(0), workers), "1 2 3");
        nodes.stop(node);
    }
    extend_items(&mut nodes.client(0), 101);
}
