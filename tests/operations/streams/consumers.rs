//! Real consumers read one cluster at once, while its nodes die and its partitions change.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tests::client::Client;
use tests::nodes::Nodes;
use tests::postgres::{self, Postgres};
use tests::process::Process;
use tests::wait;

use super::publications::await_marker;
use super::{assert_equal, newer_programs, pgbench};
use crate::cluster::replication::{SOON, await_rows, directory, run};

const SCHEMA: &str = "
    CREATE TABLE accounts (id int PRIMARY KEY, balance int NOT NULL);
    CREATE TABLE history (id bigserial PRIMARY KEY, balance int NOT NULL);
    CREATE TABLE marker (n serial PRIMARY KEY)";
const TRANSFER: &str = "
    \\set a random(1, 100)
    \\set b random(101, 200)
    \\set amount random(1, 1000)
    BEGIN;
    UPDATE accounts SET balance = balance - :amount WHERE id = :a;
    UPDATE accounts SET balance = balance + :amount WHERE id = :b;
    INSERT INTO history (balance) VALUES (:amount) RETURNING id \\gset
    DELETE FROM history WHERE id = :id - 7 AND balance < 500;
    COMMIT;";
const VIEW: &str =
    "SELECT id % 10 AS digit, count(*), sum(balance), max(balance) FROM accounts GROUP BY 1";

/// The values of `balance` by table and `id`.
type Contents = BTreeMap<(String, String), String>;

/// Replays a file of changes in the form of `test_decoding`. A change may be there again.
fn replayed(file: &Path) -> Contents {
    let mut contents = Contents::new();
    for line in fs::read_to_string(file).unwrap_or_default().lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let value = |word: &str| word.rsplit(':').next().unwrap().to_owned();
        match words[..] {
            ["table", table, "DELETE:", id] => contents.remove(&(table.to_owned(), value(id))),
            ["table", table, _, id, balance] => {
                contents.insert((table.to_owned(), value(id)), value(balance))
            }
            _ => None,
        };
    }
    contents
}

fn contents(client: &mut Client) -> Contents {
    let sql = "SELECT 'public.accounts:', * FROM accounts UNION ALL SELECT 'public.history:', * FROM history";
    let rows = client.execute(sql).unwrap().rows.into_iter();
    let row = |row: Vec<Option<String>>| <[_; 3]>::try_from(row).unwrap().map(Option::unwrap);
    rows.map(row).map(|[table, id, balance]| ((table, id), balance)).collect()
}

fn source(name: &str) -> PathBuf {
    tests::crate_directory().join("operations/consumers").join(name)
}

/// Each with the file that it writes.
fn start_programs(dsn: &str, ports: &[u16], folder: &Path) -> Vec<(PathBuf, Process)> {
    let files = ["pg_recvlogical", "psycopg2", "debezium"].map(|name| folder.join(name));
    let mut receiving = Command::new(postgres::program("pg_recvlogical"));
    receiving.args([
        "--dbname",
        dsn,
        "--slot=received",
        "--fsync-interval=1",
        "--status-interval=1",
    ]);
    receiving.args(["--create-slot", "--start", "--file"]).arg(&files[0]);
    let mut python = Command::new(tests::cache().join("venv/bin/python"));
    python.arg(source("with_psycopg2.py")).arg(dsn).arg(&files[1]);
    let mut java = Command::new("java");
    java.arg("-XX:TieredStopAtLevel=1")
        .arg("-cp")
        .arg(tests::cache().join("debezium/*"))
        .arg(source("WithDebezium.java"));
    java.arg(&files[2]).args(ports.iter().map(u16::to_string));
    let started = |(file, mut command): (PathBuf, Command)| {
        let process = Process::start(&mut command, &file.with_extension("log"));
        (file, process)
    };
    files.into_iter().zip([receiving, python, java]).map(started).collect()
}

fn start_subscribers(dsn: &str) -> Vec<(Client, Postgres)> {
    let (settings, newer) = (["wal_retrieve_retry_interval=500"], newer_programs());
    let servers = [
        Postgres::start_with(postgres::program, &settings),
        Postgres::start_with(|it| newer.join(it), &settings),
    ];
    let subscribed = |(number, server): (usize, Postgres)| {
        let mut client = Client::connect(server.address()).unwrap();
        run(&mut client, SCHEMA);
        run(
            &mut client,
            &format!("CREATE SUBSCRIPTION s{number} CONNECTION '{dsn}' PUBLICATION p"),
        );
        (client, server)
    };
    servers.into_iter().enumerate().map(subscribed).collect()
}

/// Runs transfers at a node until some have committed, and until it is dropped.
fn load(nodes: &Nodes, node: usize, folder: &Path) -> Process {
    let (script, mut client) = (folder.join("transfer.sql"), nodes.client(node));
    fs::write(&script, TRANSFER).unwrap();
    let before = run(&mut client, "SELECT coalesce(max(id), 0) FROM history");
    let options = [
        "--no-vacuum",
        "--client=2",
        "--rate=40",
        "--time=900",
        "--max-tries=50",
        "--file",
        script.to_str().unwrap(),
    ];
    let process =
        Process::start(&mut pgbench(nodes.address(node), &options), &folder.join("pgbench.log"));
    await_rows(&mut client, &format!("SELECT count(*) > 20 FROM history WHERE id > {before}"), "t");
    process
}

#[test]
fn all_end_with_equal_rows_after_kills_and_a_change_of_key() {
    let directory = directory();
    let (folder, mut nodes) = (directory.path(), Nodes::new(directory.path()).grown_to(3));
    let ports: Vec<u16> = (0..3).map(|node| nodes.address(node).port).collect();
    let listed = ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    let dsn =
        format!("host=127.0.0.1,127.0.0.1,127.0.0.1 port={listed} user=postgres dbname=postgres");
    let mut client = nodes.client(0);
    run(&mut client, &format!("{SCHEMA}; CREATE PUBLICATION p FOR ALL TABLES"));
    run(&mut client, "ALTER TABLE accounts PARTITION BY HASH (id) WITH (partitions = 4)");
    run(
        &mut client,
        &format!("CREATE MATERIALIZED VIEW totals WITH (maintenance = async) AS {VIEW}"),
    );
    let programs = start_programs(&dsn, &ports, folder);
    await_rows(&mut client, "SELECT count(*) FROM pg_stat_replication", "3");
    run(&mut client, "INSERT INTO accounts SELECT generate_series(1, 200), 0");
    let mut running = load(&nodes, 0, folder);
    let mut subscribers = start_subscribers(&dsn);
    let differences = format!(
        "SELECT count(*) FROM ((TABLE totals EXCEPT {VIEW}) UNION ALL ({VIEW} EXCEPT TABLE totals)) d"
    );
    subscribers.iter_mut().for_each(|(subscriber, _)| await_marker(&mut client, subscriber));
    for victim in [0, 1, 2] {
        let survivor = (victim + 1) % 3;
        nodes.kill(victim);
        drop(std::mem::replace(&mut running, load(&nodes, survivor, folder)));
        client = nodes.client(survivor);
        for (subscriber, _) in &mut subscribers {
            await_marker(&mut client, subscriber);
            assert_eq!(run(subscriber, "SELECT count(*), sum(balance) FROM accounts"), "200|0");
        }
        assert_eq!(run(&mut client, &differences), "0");
        nodes.start(victim);
        nodes.await_health();
        if victim == 0 {
            run(
                &mut client,
                "ALTER TABLE accounts PARTITION BY RANGE (id) SPLIT AT VALUES ((101))",
            );
            run(
                &mut client,
                "ALTER TABLE history PARTITION BY HASH (balance) WITH (partitions = 3)",
            );
        }
    }
    drop(running);
    await_rows(
        &mut client,
        "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'pgbench'",
        "0",
    );
    for (subscriber, _) in &mut subscribers {
        await_marker(&mut client, subscriber);
        assert_equal(&mut client, subscriber, &["accounts", "history"]);
    }
    let expected = contents(&mut client);
    for (file, process) in &programs {
        let is_equal = || {
            wait::pass(Duration::from_millis(200));
            (replayed(file) == expected).then_some(())
        };
        assert!(wait::until(SOON, is_equal).is_some(), "{}: {}", file.display(), process.log_end());
    }
    await_rows(&mut client, &format!("SET partita.index_freshness = 'any'; {differences}"), "0");
    assert!(!nodes.has_panicked(), "{}", nodes.log_end());
}
