//! Histories of concurrent clients over real processes, searched for what the isolation level
//! forbids, while processes are killed, paused and cut off, partitions move, split and merge, keys
//! are salted, and indexes change their form.
//!
//! `PARTITA_HISTORY_SECONDS` says how long clients run (default 20), `PARTITA_HISTORY_SEED` repeats
//! the random choices of a run.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints its seed"
)]

use std::panic::AssertUnwindSafe;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::client::{Address, Client};
use tests::history::check::{AnomalyReport, check};
use tests::history::faults::{self, Fault, NODES};
use tests::history::run::{Shared, create_tables, finish, run_client};
use tests::history::{History, Level, Outcome, chaos, moves};
use tests::nodes::Nodes;
use tests::nodes::network::Network;
use tests::number_from_environment;
use tests::partita::Cluster;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;

/// Of each level.
const CLIENTS: usize = 3;
/// From here on, a run is long enough for long absences.
const LONG_SECONDS: u64 = 60;

/// Lets clients of all levels run while `disturb` does what it does; answers what they saw.
fn histories(
    addresses: &[Address],
    clock: &SystemClock,
    seed: u64,
    disturb: impl FnOnce(),
) -> Vec<History> {
    let stop = AtomicBool::new(false);
    let shared = Level::ALL.map(|level| Shared::new(level, clock, &stop));
    std::thread::scope(|scope| {
        let clients: Vec<Vec<_>> = shared
            .iter()
            .map(|shared| {
                (0..CLIENTS)
                    .map(|number| scope.spawn(move || run_client(shared, addresses, number, seed)))
                    .collect()
            })
            .collect();
        let disturbed = std::panic::catch_unwind(AssertUnwindSafe(disturb));
        stop.store(true, Ordering::Relaxed);
        disturbed.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let of_level = clients.into_iter().zip(Level::ALL);
        of_level
            .map(|(clients, level)| {
                let transactions =
                    clients.into_iter().flat_map(|client| client.join().unwrap()).collect();
                History { level, transactions, total: None }
            })
            .collect()
    })
}

/// Lets partitions, keys and indexes change while `disturb` does what it does.
fn with_moves(addresses: &[Address], seed: u64, disturb: impl FnOnce()) {
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let mover = scope.spawn(|| moves::shuffle(addresses, seed, &stop));
        let switchers =
            moves::SWITCHES.map(|changes| scope.spawn(|| moves::switch(addresses, changes, &stop)));
        let disturbed = std::panic::catch_unwind(AssertUnwindSafe(disturb));
        stop.store(true, Ordering::Relaxed);
        disturbed.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        let (done, switched) =
            (mover.join().unwrap(), switchers.map(|switcher| switcher.join().unwrap()));
        println!(
            "{done} moves, splits and merges, {switched:?} changes of salts, indexes and keys"
        );
        assert!(done > 0, "seed {seed}");
    });
}

/// Fails with what is wrong with them.
fn judge(histories: &[History], seed: u64, events: &[String], log: impl Fn() -> String) {
    for history in histories {
        let count = |outcome| {
            history.transactions.iter().filter(|transaction| transaction.outcome == outcome).count()
        };
        let [committed, aborted, unknown] =
            [Outcome::Committed, Outcome::Aborted, Outcome::Unknown].map(count);
        println!(
            "{}: {committed} transactions committed, {aborted} did not, {unknown} are not known",
            history.level.name()
        );
    }
    for history in histories {
        let anomalies = check(history);
        assert!(
            anomalies.is_empty(),
            "seed {seed}\n{}\n{}\n{}",
            AnomalyReport(history, &anomalies),
            events.join("\n"),
            log()
        );
        assert!(
            history
                .transactions
                .iter()
                .filter(|transaction| transaction.outcome == Outcome::Committed)
                .count()
                > 10
        );
    }
}

fn seed(name: &str) -> u64 {
    let seed =
        number_from_environment("PARTITA_HISTORY_SEED", rand::rng().random_range(0..1_000_000));
    println!("{name}: PARTITA_HISTORY_SEED={seed}");
    seed
}

#[test]
fn a_cluster_whose_processes_die_and_pause_keeps_what_each_level_promises() {
    let seed = seed("a cluster");
    let seconds = number_from_environment("PARTITA_HISTORY_SECONDS", 20);
    let plan = if seconds < LONG_SECONDS { chaos::Plan::SHORT } else { chaos::Plan::LONG };
    let directory = tempfile::Builder::new().prefix("partita-history-").tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), 3).unwrap();
    cluster.add_coordinator().unwrap();
    let addresses: Vec<Address> = (0..2).map(|at| cluster.address_of(at).clone()).collect();
    let mut client = Client::connect(cluster.address()).unwrap();
    create_tables(&mut client, str::to_owned).and_then(|()| moves::prepare(&mut client)).unwrap();
    let clock = SystemClock::new();
    let mut events = Vec::new();
    let histories = histories(&addresses, &clock, seed, || {
        let mut random = StdRng::seed_from_u64(seed);
        let length = Duration::from_secs(seconds);
        with_moves(&addresses, seed, || {
            events = chaos::disturb(&mut cluster, &plan, &mut random, || clock.monotonic() < length)
        });
    });
    println!("{} events", events.len());
    let histories = finish(histories, cluster.address(), &clock);
    let histories = histories.unwrap_or_else(|error| {
        panic!("seed {seed}: {error}\n{}\n{}", events.join("\n"), cluster.log_end())
    });
    judge(&histories, seed, &events, || cluster.log_end());
    moves::check_indexes(cluster.address());
}

/// Prints each fault with the time that its failover took.
fn replicated(name: &str, new: impl FnOnce(&Path) -> Nodes, faults: &[Fault]) {
    let seed = seed(name);
    let length = Duration::from_secs(number_from_environment("PARTITA_HISTORY_SECONDS", 20));
    let directory = tempfile::Builder::new().prefix("partita-history-").tempdir().unwrap();
    let mut nodes = new(directory.path()).grown_to(NODES);
    let addresses: Vec<Address> = (0..NODES).map(|at| nodes.address(at).clone()).collect();
    // Clients that wait in a deadlock add nothing to the history.
    let prepare = |client: &mut Client| {
        client.execute(
            "ALTER DATABASE postgres SET deadlock_timeout = '100ms'; DROP TABLE IF EXISTS lists, \
             elements, accounts",
        )?;
        create_tables(client, str::to_owned)?;
        moves::prepare(client)
    };
    // A busy machine can change a leader at any moment.
    prepare(&mut nodes.client(0)).or_else(|_| prepare(&mut nodes.client(0))).unwrap();
    let clock = SystemClock::new();
    let histories = histories(&addresses, &clock, seed, || {
        let (mut random, goes_on) = (StdRng::seed_from_u64(seed), || clock.monotonic() < length);
        with_moves(&addresses, seed, || {
            faults::disturb(&mut nodes, faults, &mut random, goes_on, |event| println!("{event}"))
        });
    });
    let histories = finish(histories, &addresses[0], &clock)
        .unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    judge(&histories, seed, &[], String::new);
    moves::check_indexes(&addresses[0]);
}

#[test]
fn three_nodes_that_die_and_pause_keep_what_each_level_promises() {
    replicated("three nodes", Nodes::new, &Fault::OF_PROCESSES);
}

#[test]
fn three_nodes_that_are_cut_off_keep_what_each_level_promises() {
    match Network::create(NODES) {
        Ok(network) => replicated(
            "three nodes on a network",
            |directory| Nodes::on(directory, network),
            &Fault::OF_NETWORKS,
        ),
        Err(cause) => tests::skip(&format!(
            "histories under network partitions: they need root, iproute2 and nftables ({cause})"
        )),
    }
}

/// The clients and the checker are right: PostgreSQL has no anomaly.
#[test]
fn postgresql_keeps_what_each_level_promises() {
    let seed = seed("postgresql");
    let server = Postgres::start();
    create_tables(&mut Client::connect(server.address()).unwrap(), without_partita_clauses)
        .unwrap();
    let clock = SystemClock::new();
    let stopped = || _ = tests::wait::until(Duration::from_secs(3), || None::<()>);
    let histories = histories(std::slice::from_ref(server.address()), &clock, seed, stopped);
    let histories = finish(histories, server.address(), &clock).unwrap();
    judge(&histories, seed, &[], String::new);
}
