//! What open sessions hold survives the restart of another node, or the session ends.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod lost_locks;
mod lost_worker;

use std::time::Duration;

use tests::client::Client;
use tests::partita::Cluster;
use tests::process::Signal;
use tests::wait;

/// Long enough for a machine that does much else.
const SOON: Duration = Duration::from_secs(40);

/// One worker, and a client at each of two coordinators.
fn start() -> (tempfile::TempDir, Cluster, Client, Client) {
    let directory = tempfile::Builder::new().prefix("partita-restarts-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    let second = cluster.add_coordinator().unwrap();
    let (first, second) = (
        Client::connect(cluster.address()).unwrap(),
        Client::connect(cluster.address_of(second)).unwrap(),
    );
    (directory, cluster, first, second)
}

/// The answer, once the cluster gives one.
fn eventually(client: &mut Client, sql: &str) -> String {
    wait::until(SOON, || client.value(sql).ok())
        .unwrap_or_else(|| panic!("{sql} keeps failing"))
        .unwrap()
}

#[test]
fn advisory_locks_survive_a_restart_of_their_keeper() {
    let (_directory, mut cluster, mut holder, mut other) = start();
    holder
        .execute("select pg_advisory_lock(1), pg_advisory_lock_shared(2), pg_advisory_lock(3)")
        .unwrap();
    holder.execute("begin; select pg_advisory_xact_lock(4, 5)").unwrap();
    cluster.restart_worker(0).unwrap();
    let tries = "select concat(pg_try_advisory_lock(1), pg_try_advisory_lock(2), \
                 pg_try_advisory_lock_shared(2), pg_try_advisory_lock(4, 5))";
    assert_eq!(eventually(&mut other, tries), "fftf");
    holder.execute("commit; select pg_advisory_unlock(1)").unwrap();
    assert_eq!(eventually(&mut other, tries), "tftt");
    drop(holder);
    assert!(
        wait::until(SOON, || (eventually(&mut other, "select pg_try_advisory_lock(3)") == "t")
            .then_some(()))
        .is_some()
    );
}

#[test]
fn a_holder_ends_when_its_keeper_has_forgotten_it() {
    let (_directory, cluster, mut holder, mut other) = start();
    let mut bystander = Client::connect(cluster.address()).unwrap();
    bystander.execute("select pg_advisory_lock(2), pg_advisory_unlock(2)").unwrap();
    holder.execute("select pg_advisory_lock(1)").unwrap();
    cluster.coordinators[0].process.signal(Signal::Stop);
    assert!(
        wait::until(SOON, || (eventually(&mut other, "select pg_try_advisory_lock(1)") == "t")
            .then_some(()))
        .is_some()
    );
    cluster.coordinators[0].process.signal(Signal::Continue);
    assert!(wait::until(SOON, || holder.execute("select 1").err()).is_some());
    bystander.execute("select 1").unwrap();
}

#[test]
fn a_snapshot_survives_a_restart_of_the_catalog() {
    let (_directory, mut cluster, mut reader, mut writer) = start();
    writer
        .execute("create table t (id int primary key, v int); insert into t values (1, 1)")
        .unwrap();
    assert_eq!(eventually(&mut reader, "select sum(v) from t"), "1");
    reader.execute("begin isolation level repeatable read; select sum(v) from t").unwrap();
    writer.execute("update t set v = 2").unwrap();
    // The worker asks the new catalog for the horizon several times before the reader's coordinator
    // can report.
    cluster.coordinators[0].process.signal(Signal::Stop);
    cluster.restart_catalog().unwrap();
    let until = "select clock_timestamp() > pg_postmaster_start_time() + interval '22 s'";
    assert!(
        wait::until(SOON, || (eventually(&mut writer, until) == "t")
            .then(|| writer.execute("checkpoint").unwrap()))
        .is_some()
    );
    cluster.coordinators[0].process.signal(Signal::Continue);
    assert_eq!(reader.value("select sum(v) from t").unwrap().as_deref(), Some("1"));
}
