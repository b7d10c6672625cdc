//! LISTEN and NOTIFY over two coordinators, and DROP DATABASE where the other coordinator has
//! sessions.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use tests::client::{Address, Client, ClientError};
use tests::partita::Cluster;
use tests::process::Signal;
use tests::wait;

/// Long enough for a machine that does much else.
const SOON: Duration = Duration::from_secs(20);

fn start() -> (tempfile::TempDir, Cluster, usize) {
    let directory = tempfile::Builder::new().prefix("partita-notifications-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 1).unwrap();
    let second = cluster.add_coordinator().unwrap();
    (directory, cluster, second)
}

fn connect(address: &Address) -> Client {
    let mut client = Client::connect(address).unwrap();
    client.set_limit(SOON);
    client
}

fn run(client: &mut Client, sql: &str) {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

fn payloads(client: &mut Client, count: usize) -> Vec<String> {
    (0..count).map(|_| client.notification().unwrap().payload).collect()
}

/// An UPDATE that meets a changed row runs again, and what its first run has notified is forgotten.
#[test]
fn a_statement_that_runs_again_notifies_once() {
    let (_directory, cluster, _) = start();
    let [mut listener, mut holder, mut waiter] = [(); 3].map(|()| connect(cluster.address()));
    run(&mut listener, "listen a");
    run(&mut holder, "create table t (id int primary key, n int); insert into t values (1, 0)");
    run(&mut holder, "begin; update t set n = 5");
    let update = "update t set n = n + length(pg_notify('a', n::text)::text)";
    std::thread::scope(|scope| {
        scope.spawn(|| run(&mut waiter, update));
        let mut waits = || listener.value("select count(*) from partita.lock_waits").unwrap();
        wait::until(SOON, || waits().filter(|count| count != "0")).unwrap();
        run(&mut holder, "commit");
    });
    run(&mut waiter, "notify a, 'end'");
    assert_eq!(payloads(&mut listener, 2), ["5", "end"]);
}

/// Listeners of both coordinators hear everything, in order, also what was notified while their
/// coordinator stood still.
#[test]
fn notifications_reach_the_listeners_of_all_coordinators() {
    let (_directory, cluster, second) = start();
    let (mut here, mut there) = (connect(cluster.address()), connect(cluster.address_of(second)));
    run(&mut there, "listen a");
    run(&mut here, "listen a");
    run(&mut here, "create table t (id int primary key)");
    run(
        &mut here,
        "begin; insert into t values (1); notify a, 'first'; notify b, 'unheard'; notify a, \
         'second'; commit",
    );
    let notified = there.notification().unwrap();
    assert_eq!(
        (notified.pid, notified.channel.as_str(), notified.payload.as_str()),
        (here.backend_key().0, "a", "first")
    );
    assert_eq!(payloads(&mut there, 1), ["second"]);
    assert_eq!(payloads(&mut here, 2), ["first", "second"]);
    run(&mut there, "notify a, 'back'");
    assert_eq!(payloads(&mut here, 1), ["back"]);
    assert_eq!(payloads(&mut there, 1), ["back"]);
    cluster.coordinators[second].process.signal(Signal::Stop);
    for n in 0..5 {
        run(&mut here, &format!("notify a, '{n}'"));
    }
    cluster.coordinators[second].process.signal(Signal::Continue);
    assert_eq!(payloads(&mut there, 5), ["0", "1", "2", "3", "4"]);
    assert_eq!(payloads(&mut here, 5), ["0", "1", "2", "3", "4"]);
    // Who dies holds up nobody for long.
    cluster.coordinators[second].process.signal(Signal::Kill);
    run(&mut here, "notify a, 'last'");
    assert_eq!(payloads(&mut here, 1), ["last"]);
}

/// A database is there for all coordinators at once, and goes when none has a session in it.
#[test]
fn databases_are_the_same_for_all_coordinators() {
    let (_directory, cluster, second) = start();
    let mut here = connect(cluster.address());
    run(&mut here, "create database shared");
    let there = Address { database: "shared".to_owned(), ..cluster.address_of(second).clone() };
    let mut inside = connect(&there);
    run(&mut inside, "create table t (id int primary key)");
    run(&mut inside, "listen a");
    run(&mut here, "notify a, 'of another database'");
    run(&mut inside, "notify a, 'own'");
    assert_eq!(payloads(&mut inside, 1), ["own"]);
    let Err(ClientError::Server(refused)) = here.execute("drop database shared") else {
        panic!("somebody was in it")
    };
    assert_eq!(
        (refused.code.as_str(), refused.detail.as_deref()),
        ("55006", Some("There is 1 other session using the database."))
    );
    run(&mut inside, "insert into t values (1)");
    run(&mut here, "drop database shared with (force)");
    assert!(inside.execute("select 1").is_err());
    let refused = wait::until(SOON, || match Client::connect(&there) {
        Err(ClientError::Server(report)) => Some(report.code),
        _ => None,
    });
    assert_eq!(refused.as_deref(), Some("3D000"));
}
