//! A commit becomes visible all at once, also to reads by key, which take no snapshot.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use tests::client::Address;
use tests::history::check::{AnomalyReport, check};
use tests::history::wide;
use tests::partita::{Cluster, Partita};

const COMMITS: u64 = 6;

fn check_commits(address: &Address, table: &str, partitioning: &str) {
    let history = wide::history(address, table, partitioning, COMMITS).unwrap();
    let anomalies = check(&history);
    assert!(anomalies.is_empty(), "{table}: {}", AnomalyReport(&history, &anomalies));
}

#[test]
fn a_commit_at_one_worker_is_never_visible_in_part() {
    let directory = tempfile::Builder::new().prefix("partita-visibility-").tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    check_commits(server.address(), "one_record", "PARTITION BY HASH (id) WITH (partitions = 1)");
    check_commits(
        server.address(),
        "several_groups",
        "PARTITION BY HASH (id) WITH (partitions = 8)",
    );
}

#[test]
fn a_commit_at_several_workers_is_never_visible_in_part() {
    let directory = tempfile::Builder::new().prefix("partita-visibility-").tempdir().unwrap();
    let cluster = Cluster::start(directory.path(), 2).unwrap();
    check_commits(
        cluster.address(),
        "spread",
        "PARTITION BY RANGE (id) SPLIT AT VALUES ((1000), (2000), (3000))",
    );
}
