//! Schema changes that overlap with each other, with reads, and with the loss of nodes.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod constraints;
mod dependents;
mod in_groups;
mod indexes;
mod leases;
mod serial_order;
mod size;
mod storage;
mod unique_builds;

use std::sync::Barrier;
use std::time::Duration;

use tests::client::{Address, Client, ClientError};
use tests::nodes::Nodes;
use tests::partita::Partita;

use crate::cluster::replication::directory;

/// For a statement that waits for many others, on a busy machine.
const STATEMENT_LIMIT: Duration = Duration::from_secs(120);

fn on_one_process(test: impl FnOnce(&[Address])) {
    let directory = directory();
    let server = Partita::start(directory.path(), 3).unwrap();
    test(std::slice::from_ref(server.address()));
}

fn on_three_nodes(test: impl FnOnce(&[Address])) {
    let directory = directory();
    let nodes = Nodes::new(directory.path()).grown_to(3);
    test(&[0, 1, 2].map(|node| nodes.address(node).clone()));
}

/// So many sessions, spread over the nodes.
fn sessions(addresses: &[Address], count: usize) -> Vec<Client> {
    let connect = |address| {
        let mut client = Client::connect(address).unwrap();
        client.set_limit(STATEMENT_LIMIT);
        client
    };
    addresses.iter().cycle().take(count).map(connect).collect()
}

/// Runs a transaction; the error is its SQLSTATE.
fn outcome(client: &mut Client, sql: &str) -> Result<(), String> {
    let report = match client.execute(sql) {
        Ok(_) => return Ok(()),
        Err(ClientError::Server(report)) => report,
        Err(error) => panic!("{sql}: {error}"),
    };
    assert_ne!(report.code, "XX000", "{sql}: {report}");
    client.execute("ROLLBACK").unwrap();
    Err(report.code)
}

/// Starts a transaction in each session at the same moment.
fn overlap(clients: &mut [Client], transactions: &[String]) -> Vec<Result<(), String>> {
    let start = &Barrier::new(transactions.len());
    std::thread::scope(|scope| {
        let threads = clients.iter_mut().zip(transactions).map(|(client, sql)| {
            scope.spawn(move || {
                start.wait();
                outcome(client, sql)
            })
        });
        threads.collect::<Vec<_>>().into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}
