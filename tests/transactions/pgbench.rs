//! pgbench's TPC-B: every transaction changes an account, a teller, a branch and the history by the
//! same amount, so that four sums stay equal, whatever happens to the workers meanwhile.
//!
//! `PARTITA_PGBENCH_SECONDS` says how long it runs while workers are killed (default 12),
//! `PARTITA_PGBENCH_SEED` repeats the random choices.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints its seed"
)]

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tests::client::{Address, Client, ClientError};
use tests::number_from_environment;
use tests::partita::Cluster;
use tests::postgres::program;
use tests::wait;

/// How long a cluster may take to be all right again.
const RECOVERY_LIMIT: Duration = Duration::from_secs(40);
const SUMS: &str = "select (select sum(abalance) from pgbench_accounts), (select sum(tbalance) \
                    from pgbench_tellers), (select sum(bbalance) from pgbench_branches), (select \
                    coalesce(sum(delta), 0) from pgbench_history)";

fn start() -> (tempfile::TempDir, Cluster) {
    let directory = tempfile::Builder::new().prefix("partita-pgbench-").tempdir().unwrap();
    let cluster = Cluster::start(directory.path(), 3).unwrap();
    let mut client = Client::connect(cluster.address()).unwrap();
    for (table, key, columns) in [
        ("pgbench_accounts", "aid", "bid int, abalance int, filler char(84)"),
        ("pgbench_tellers", "tid", "bid int, tbalance int, filler char(84)"),
        ("pgbench_branches", "bid", "bbalance int, filler char(88)"),
    ] {
        let sql = format!(
            "create table {table} ({key} int not null primary key, {columns}) partition by hash \
             ({key}) with (partitions = 6)"
        );
        client.execute(&sql).unwrap();
    }
    client
        .execute(
            "create table pgbench_history (tid int, bid int, aid int, delta int, mtime timestamp, \
             filler char(22)) with (partitions = 6)",
        )
        .unwrap();
    let made = pgbench(cluster.address(), &["-i", "-q", "-s", "2", "-I", "G"]);
    assert!(made.0, "{}", made.1);
    (directory, cluster)
}

/// Runs it; whether it ended well, and what it said.
fn pgbench(address: &Address, arguments: &[&str]) -> (bool, String) {
    let mut command = std::process::Command::new(program("pgbench"));
    let ended = command.args(arguments).arg(address.dsn()).stdin(Stdio::null()).output().unwrap();
    let said = format!(
        "{}{}",
        String::from_utf8_lossy(&ended.stdout),
        String::from_utf8_lossy(&ended.stderr)
    );
    (ended.status.success(), said)
}

fn sums(client: &mut Client) -> Result<Vec<i64>, ClientError> {
    let row = client.execute(SUMS)?.rows.remove(0);
    Ok(row.iter().map(|value| value.as_deref().unwrap_or_default().parse().unwrap()).collect())
}

fn check(cluster: &Cluster, what: &str) -> i64 {
    let mut last_error = String::new();
    let read = wait::until(RECOVERY_LIMIT, || {
        let attempt = || -> Result<(Vec<i64>, i64), ClientError> {
            let mut client = Client::connect(cluster.address())?;
            let sums = sums(&mut client)?;
            // Nobody holds a lock any more.
            client.execute(
                "begin; select bid from pgbench_branches for update nowait; select tid from \
                 pgbench_tellers for update nowait; commit",
            )?;
            let count = client.value("select count(*) from pgbench_history")?.unwrap_or_default();
            Ok((sums, count.parse().unwrap()))
        };
        attempt().map_err(|error| last_error = error.to_string()).ok()
    });
    let (sums, count) = read.unwrap_or_else(|| {
        panic!("{what}: the cluster does not answer: {last_error}\n{}", cluster.log_end())
    });
    assert!(
        sums.windows(2).all(|pair| pair[0] == pair[1]),
        "{what}: accounts, tellers, branches and history hold {sums:?}\n{}",
        cluster.log_end()
    );
    println!("{what}: {count} transactions, sums {sums:?}");
    count
}

#[test]
fn the_sums_stay_equal() {
    let (_directory, cluster) = start();
    let (well, said) =
        pgbench(cluster.address(), &["-n", "-c", "32", "-j", "2", "-t", "8", "-M", "prepared"]);
    assert!(well, "{said}");
    assert_eq!(check(&cluster, "undisturbed"), 32 * 8, "{said}");
}

#[test]
fn the_sums_stay_equal_while_workers_are_killed() {
    let seed =
        number_from_environment("PARTITA_PGBENCH_SEED", rand::rng().random_range(0..1_000_000));
    println!("PARTITA_PGBENCH_SEED={seed}");
    let length = Duration::from_secs(number_from_environment("PARTITA_PGBENCH_SECONDS", 12));
    let (_directory, mut cluster) = start();
    let address = cluster.address().clone();
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let (address, stop) = (&address, &stop);
        scope.spawn(move || {
            // A client whose statement fails is lost to pgbench: it is begun again and again.
            while !stop.load(Ordering::Relaxed) {
                pgbench(address, &["-n", "-c", "32", "-j", "2", "-T", "4", "--max-tries", "10"]);
            }
        });
        let (mut random, clock) = (StdRng::seed_from_u64(seed), SystemClock::new());
        while clock.monotonic() < length {
            pass(random.random_range(500..2_500));
            let worker = random.random_range(0..cluster.workers.len());
            cluster.workers[worker].process.kill();
            pass(random.random_range(0..1_000));
            cluster.restart_worker(worker).unwrap();
        }
        stop.store(true, Ordering::Relaxed);
    });
    assert!(check(&cluster, "workers were killed") > 0);
}

fn pass(milliseconds: u64) {
    _ = wait::until(Duration::from_millis(milliseconds), || None::<()>);
}
