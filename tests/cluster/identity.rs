//! Identity checks: mismatched directories and nodes are refused, with a message that says what
//! does not match.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;
use tests::client::{Address, Client};
use tests::partita::{self, Cluster, Partita, command};
use tests::process::Signal;
use tests::wait;

/// Long enough for a machine that does much else.
const SOON: Duration = Duration::from_secs(40);
const TABLE: &str = "create table t (id int primary key) partition by hash (id) with (partitions \
                     = 4); insert into t select generate_series(1, 100)";

fn directory() -> TempDir {
    tempfile::Builder::new().prefix("partita-identity-").tempdir().unwrap()
}

fn cluster(workers: usize) -> (TempDir, Cluster) {
    let directory = directory();
    let cluster = Cluster::start(directory.path(), workers).unwrap();
    run(cluster.address(), TABLE);
    (directory, cluster)
}

fn run(address: &Address, sql: &str) {
    Client::connect(address).unwrap().execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

fn count(address: &Address) -> Result<String, String> {
    let counted =
        Client::connect(address).and_then(|mut client| client.value("select count(*) from t"));
    counted.map(Option::unwrap).map_err(|error| error.to_string())
}

fn await_count(cluster: &Cluster, expected: &str) {
    let found = wait::until(SOON, || count(cluster.address()).ok());
    assert_eq!(found.as_deref(), Some(expected), "{}", cluster.log_end());
}

fn copy(from: &Path, to: &Path) {
    _ = std::fs::remove_dir_all(to);
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

#[track_caller]
fn assert_says<T: std::fmt::Debug>(refused: Result<T, String>, words: &str) {
    let message = refused.unwrap_err();
    assert!(message.contains(words), "{message}");
}

#[test]
fn a_worker_of_another_cluster_is_refused() {
    let ((ours, mut cluster), (theirs, other)) = (cluster(1), cluster(1));
    drop(other);
    cluster.workers[0].process.kill();
    copy(&theirs.path().join("worker-1"), &ours.path().join("worker-1"));
    assert_says(cluster.restart_worker(0), "this data directory belongs to cluster");
}

#[test]
fn an_old_copy_of_a_worker_is_refused() {
    let (directory, mut cluster) = cluster(1);
    let [data, old, current] =
        ["worker-1", "old", "current"].map(|name| directory.path().join(name));
    cluster.workers[0].process.kill();
    copy(&data, &old);
    cluster.restart_worker(0).unwrap();
    await_count(&cluster, "100");
    run(cluster.address(), "insert into t values (101)");
    cluster.workers[0].process.kill();
    cluster.restart_catalog().unwrap();
    copy(&data, &current);
    copy(&old, &data);
    for _ in 0..3 {
        assert_says(cluster.restart_worker(0), "is an old copy of worker 1");
    }
    copy(&current, &data);
    cluster.restart_worker(0).unwrap();
    await_count(&cluster, "101");
}

#[test]
fn an_empty_worker_does_not_take_the_address_of_a_lost_one() {
    let (directory, mut cluster) = cluster(2);
    let address = Client::connect(cluster.address())
        .unwrap()
        .value("select max(address) from partita.workers where worker = 2")
        .unwrap()
        .unwrap();
    cluster.workers[1].process.kill();
    let data = directory.path().join("empty");
    let arguments = [
        "worker",
        "--data",
        data.to_str().unwrap(),
        "--rpc",
        &address,
        "--join",
        cluster.catalog_address(),
    ];
    assert_says(
        partita::start(&arguments, &[], &directory.path().join("empty.log")),
        "is the address of worker 2",
    );
    assert_says(count(cluster.address()), "worker 2");
}

#[test]
fn of_two_processes_with_one_identity_the_first_stops() {
    let (directory, mut cluster) = cluster(1);
    let [data, twin] = ["worker-1", "twin"].map(|name| directory.path().join(name));
    let arguments =
        ["worker", "--data", twin.to_str().unwrap(), "--join", cluster.catalog_address()];
    // A copy from before the worker's last append is refused as an old one.
    let started = wait::until(SOON, || {
        copy(&data, &twin);
        partita::start(&arguments, &[], &directory.path().join("twin.log")).ok()
    });
    assert!(started.is_some());
    assert_eq!(cluster.workers[0].process.wait(SOON), Some(1));
    assert!(
        cluster.log_end().contains("another process has registered as worker 1"),
        "{}",
        cluster.log_end()
    );
}

#[test]
fn an_empty_catalog_serves_nobody_until_the_real_one_is_back() {
    let (directory, mut cluster) = cluster(1);
    let [data, real] = ["catalog", "real"].map(|name| directory.path().join(name));
    let mut client = Client::connect(cluster.address()).unwrap();
    cluster.catalog.kill();
    std::fs::rename(&data, &real).unwrap();
    cluster.restart_catalog().unwrap();
    let refused = wait::until(SOON, || {
        let error = client.execute("create table u (a int)").unwrap_err().to_string();
        (error.contains("belongs to cluster") && cluster.log_end().contains("belongs to cluster"))
            .then_some(())
    });
    assert!(refused.is_some(), "{}", cluster.log_end());
    cluster.catalog.kill();
    copy(&real, &data);
    cluster.restart_catalog().unwrap();
    await_count(&cluster, "100");
}

#[test]
fn an_old_copy_of_the_catalog_stops_the_nodes() {
    let (directory, mut cluster) = cluster(1);
    let [data, old] = ["catalog", "old"].map(|name| directory.path().join(name));
    cluster.catalog.signal(Signal::Stop);
    copy(&data, &old);
    cluster.catalog.signal(Signal::Continue);
    run(cluster.address(), "create table u (a int); insert into u values (1)");
    cluster.catalog.kill();
    copy(&old, &data);
    cluster.restart_catalog().unwrap();
    assert_eq!(cluster.coordinators[0].process.wait(SOON), Some(1));
    assert_eq!(cluster.workers[0].process.wait(SOON), Some(1));
    assert_says(cluster.restart_worker(0), "the catalog's directory is an old copy");
}

#[test]
fn one_process_does_not_start_with_a_part_missing_or_old() {
    let directory = directory();
    let [data, old, current] = ["data", "old", "current"].map(|name| directory.path().join(name));
    let start = || Partita::start_with(directory.path(), &[], &[]);
    let check =
        || command(&["check", "--data", data.to_str().unwrap()]).output().unwrap().status.code();
    Partita::start(directory.path(), 2).unwrap().stop();
    copy(&data, &old);
    let partita = start().unwrap();
    run(partita.address(), TABLE);
    assert_eq!(check(), Some(1), "the node must be stopped");
    partita.stop();
    copy(&data, &current);
    for (part, words) in [
        ("catalog", "catalog's directory is an old copy"),
        ("worker-1", "old copy of worker 1"),
        ("worker-2", "old copy of worker 2"),
    ] {
        std::fs::remove_dir_all(data.join(part)).unwrap();
        assert_eq!(check(), Some(1), "without {part}");
        assert_says(start(), "is missing or empty");
        copy(&old.join(part), &data.join(part));
        assert_says(start(), words);
        copy(&current, &data);
        std::fs::remove_file(directory.path().join("log")).unwrap();
    }
    assert_eq!(check(), Some(0));
    assert_eq!(count(start().unwrap().address()).unwrap(), "100");
}

#[test]
fn a_cluster_works_over_mutual_tls() {
    let directory = directory();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    assert!(command(&["certs", &path("certs"), "127.0.0.1"]).output().unwrap().status.success());
    let start = |arguments: &[&str]| {
        partita::start(
            &[arguments, &["--cluster-tls", &path("certs")]].concat(),
            &[],
            &directory.path().join("log"),
        )
        .unwrap()
    };
    let (_catalog, join) = start(&["catalog", "--data", &path("catalog"), "--rpc", "127.0.0.1:0"]);
    let _workers =
        ["one", "two"].map(|name| start(&["worker", "--data", &path(name), "--join", &join]));
    let (_coordinator, ready) = start(&["coordinator", "--listen", "127.0.0.1:0", "--join", &join]);
    let address = partita::client_address(&ready);
    run(&address, TABLE);
    assert_eq!(count(&address).unwrap(), "100");

    let mut without = command(&["worker", "--data", &path("three"), "--join", &join]);
    let stranger = tests::process::Process::start(
        without.env("RUST_LOG", "warn"),
        &directory.path().join("stranger.log"),
    );
    assert!(
        wait::until(SOON, || stranger.log_end().contains("waiting for the catalog").then_some(()))
            .is_some(),
        "{}",
        stranger.log_end()
    );
    assert_eq!(
        Client::connect(&address)
            .unwrap()
            .value("select count(*) from partita.workers")
            .unwrap()
            .as_deref(),
        Some("2")
    );
}
