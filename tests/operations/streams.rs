//! Changes that come from real PostgreSQL servers, and go to them, to other consumers and to views.

mod consumers;
mod expiry;
mod failures;
mod import;
mod indexes;
mod publications;
mod slots;
mod subscriptions;
mod views;

use std::process::{Command, Stdio};

use tempfile::TempDir;
use tests::client::{Address, Client};
use tests::partita::Partita;
use tests::postgres::{self, Postgres, newer_programs};
use tests::process::Process;

use crate::cluster::replication::{await_rows, directory, run};

const LOGICAL: [&str; 1] = ["wal_level=logical"];
/// Whether TPC-B's transactions are whole.
const IS_BALANCED: &str = "SELECT count(DISTINCT total) = 1 FROM (
    SELECT sum(abalance) FROM pgbench_accounts UNION ALL SELECT sum(bbalance) FROM pgbench_branches
    UNION ALL SELECT coalesce(sum(delta), 0) FROM pgbench_history) totals (total)";
const PGBENCH_TABLES: [&str; 4] =
    ["pgbench_accounts", "pgbench_branches", "pgbench_history", "pgbench_tellers"];

/// A publisher and one process of Partita, with a session at each.
struct Pair {
    source: Client,
    target: Client,
    postgres: Postgres,
    partita: Partita,
    directory: TempDir,
}

impl Pair {
    fn of(postgres: Postgres) -> Self {
        let directory = directory();
        let partita = Partita::start(directory.path(), 2).unwrap();
        let [source, target] =
            [postgres.address(), partita.address()].map(|it| Client::connect(it).unwrap());
        Self { source, target, postgres, partita, directory }
    }

    /// Both have the schema, and the publication `p` has all tables.
    fn new(schema: &str) -> Self {
        let mut pair = Self::of(Postgres::start_with(postgres::program, &LOGICAL));
        run(&mut pair.source, &format!("{schema}; CREATE PUBLICATION p FOR ALL TABLES"));
        run(&mut pair.target, schema);
        pair
    }

    fn subscribe(&mut self, rest: &str) {
        subscribe(&mut self.target, self.postgres.address(), rest);
    }

    fn catch_up(&mut self) {
        catch_up(&mut self.source, &mut self.target);
    }

    #[track_caller]
    fn assert_equal(&mut self, tables: &[&str]) {
        self.catch_up();
        assert_equal(&mut self.source, &mut self.target, tables);
    }
}

/// One process of Partita with a schema, and a session.
fn alone(schema: &str) -> (Client, Partita, TempDir) {
    let directory = directory();
    let partita = Partita::start(directory.path(), 2).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, schema);
    (client, partita, directory)
}

/// Creates the subscription `s`. `rest` follows the word PUBLICATION.
fn subscribe(target: &mut Client, source: &Address, rest: &str) {
    run(target, &format!("CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION {rest}", source.dsn()));
}

#[track_caller]
fn catch_up(source: &mut Client, target: &mut Client) {
    let marker = run(source, "SELECT pg_logical_emit_message(true, '', '')");
    let is_there = format!("applied_lsn >= '{marker}' AND tables = copied_tables");
    await_rows(target, &format!("SELECT {is_there}, error FROM partita.subscriptions"), "t|NULL");
}

#[track_caller]
fn assert_equal(source: &mut Client, target: &mut Client, tables: &[&str]) {
    for table in tables {
        let sql = format!("SELECT t::text FROM {table} t");
        let [mut theirs, mut ours] =
            [&mut *source, target].map(|it| it.execute(&sql).unwrap().rows);
        theirs.sort_unstable();
        ours.sort_unstable();
        let first = theirs.iter().zip(&ours).find(|(theirs, ours)| theirs != ours);
        assert_eq!((theirs.len(), first), (ours.len(), None), "{table}");
    }
}

fn pgbench(address: &Address, options: &[&str]) -> Command {
    let mut command = Command::new(postgres::program("pgbench"));
    command.args(options).arg(address.dsn()).stdout(Stdio::null());
    command
}

fn create_pgbench_tables(address: &Address, steps: &str) {
    let output = pgbench(address, &["-i", "-q", "-I", steps]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// TPC-B until it is dropped.
fn start_pgbench(address: &Address, directory: &TempDir) -> Process {
    let options = ["--no-vacuum", "--client=2", "--rate=200", "--time=900"];
    Process::start(&mut pgbench(address, &options), &directory.path().join("pgbench.log"))
}
