//! Directories that earlier releases wrote (`tests/upgrade/fixtures`) open whole.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod definitions;
mod rolling;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use tests::client::{Address, Client};
use tests::partita::{Cluster, Partita, command};
use tests::process::{Process, Signal};

use crate::cluster::replication::{await_rows, run};

/// Each release has one folder of fixtures. The first had neither replication nor backups.
pub(crate) const FORMATS: [&str; 4] = ["format-1", "format-5", "format-14", "format-15"];

fn fixtures() -> PathBuf {
    tests::crate_directory().join("upgrade/fixtures")
}

pub(crate) fn unpack(format: &str, name: &str) -> tempfile::TempDir {
    let directory = tempfile::Builder::new().prefix("partita-upgrade-").tempdir().unwrap();
    let archive = fixtures().join(format!("{format}/{name}.tar.gz"));
    assert!(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(directory.path())
            .status()
            .unwrap()
            .success()
    );
    directory
}

pub(crate) fn assert_checks(data: &Path) {
    let output = command(&["check", "--data", data.to_str().unwrap()]).output().unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// The server answers as the release did that wrote the directory.
pub(crate) fn assert_answers(format: &str, address: &Address, log: impl Fn() -> String) {
    assert_output(("questions.sql", &format!("{format}/answers.txt")), address, log);
}

fn assert_output((questions, answers): (&str, &str), address: &Address, log: impl Fn() -> String) {
    let script = r#"psql -X -At -d "$0" -f - < "$1" 2>&1"#;
    let output = Command::new("sh")
        .args(["-c", script, &address.dsn()])
        .arg(fixtures().join(questions))
        .output()
        .unwrap();
    let expected = std::fs::read_to_string(fixtures().join(answers)).unwrap();
    assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{}", log());
}

fn one_process_opens(format: &str, name: &str) {
    let directory = unpack(format, name);
    assert_checks(&directory.path().join("data"));
    Partita::start(directory.path(), 2).unwrap().stop();
    assert_checks(&directory.path().join("data"));
    let partita = Partita::start(directory.path(), 2).unwrap();
    assert_answers(format, partita.address(), || partita.process.log_end());
}

fn a_cluster_opens(format: &str, name: &str) {
    let directory = unpack(format, name);
    let parts = ["catalog", "worker-1", "worker-2"].map(|part| directory.path().join(part));
    parts.iter().for_each(|part| assert_checks(part));
    let cluster = Cluster::start(directory.path(), 2).unwrap();
    assert_answers(format, cluster.address(), || cluster.log_end());
    drop(cluster);
    parts.iter().for_each(|part| assert_checks(part));
}

#[test]
fn one_process_that_was_stopped() {
    for format in FORMATS {
        one_process_opens(format, "start-stopped");
    }
}

#[test]
fn one_process_that_was_killed() {
    for format in FORMATS {
        one_process_opens(format, "start-killed");
    }
}

#[test]
fn a_cluster_that_was_stopped() {
    for format in FORMATS {
        a_cluster_opens(format, "cluster-stopped");
    }
}

#[test]
fn a_cluster_that_was_killed() {
    for format in FORMATS {
        a_cluster_opens(format, "cluster-killed");
    }
}

#[test]
fn one_process_that_was_killed_during_moves_and_after_a_large_build() {
    let directory = unpack("format-15", "bulk");
    assert_checks(&directory.path().join("data"));
    let partita = Partita::start(directory.path(), 4).unwrap();
    let client = &mut Client::connect(partita.address()).unwrap();
    assert_eq!(run(client, "SELECT count(*), sum(length(note)) FROM wide"), "3000|3010893");
    assert_eq!(run(client, "SELECT * FROM partita.verify_index('wide_note')"), "");
    await_rows(client, "SELECT DISTINCT state FROM partita.rebalance_plans", "done");
    let workers = "SELECT worker FROM partita.partitions WHERE relation = 'moved'::regclass";
    assert_eq!(run(client, &format!("{workers} ORDER BY 1")), "1 2 3 4");
    assert_eq!(run(client, "SELECT count(*), sum(n) FROM moved"), "100|5050");
}

/// The fixture has 3,000 rows `{"n": id}`, and a GIN index that is a definition alone.
#[test]
fn a_gin_index_without_entries_gets_them() {
    let directory = unpack("legacy", "gin");
    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    let query = r#"SELECT id FROM docs WHERE body @> '{"n": 7}' ORDER BY id"#;
    assert_eq!(
        run(
            &mut client,
            &format!(
                "SET partita.executor = auto; INSERT INTO docs VALUES (5000, '{{\"n\": 7}}'); \
                 {query}"
            )
        ),
        "7 5000"
    );
    await_rows(
        &mut client,
        &format!(
            "{query}; SELECT idx_scan > 0 FROM pg_stat_user_indexes WHERE indexrelname = \
             'docs_body'"
        ),
        "t",
    );
    assert!(run(&mut client, &format!("EXPLAIN {query}")).contains("docs_body"));
    assert_eq!(run(&mut client, query), "7 5000");
    assert_eq!(
        run(&mut client, "SELECT indexname FROM pg_indexes WHERE tablename = 'docs' ORDER BY 1"),
        "docs_body docs_pkey"
    );
}

/// The fixture has 2,000 rows with the ranges `[id, id + 1)` in two rooms. Its GiST index has no
/// entries, its EXCLUDE constraint is ordered by room, and its GIN index lacks row 7's empty array.
#[test]
fn indexes_without_tokens_get_them() {
    let directory = unpack("legacy", "gist");
    let partita = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(partita.address()).unwrap();
    run(&mut client, "SET partita.executor = auto");
    run(&mut client, "INSERT INTO stays VALUES (5000, 5, '[7,8)', '[7,8)', '{}')");
    for (column, test) in [("during", "@> 7"), ("span", "@> 7"), ("tags", "<@ '{0}'")] {
        let query = format!("SELECT id FROM stays WHERE {column} {test} ORDER BY id + 0");
        assert_eq!(run(&mut client, &query), "7 5000");
        let is_used = format!(
            "{query}; SELECT idx_scan > 0 FROM pg_stat_user_indexes WHERE indexrelname = \
             'stays_{column}'"
        );
        run(&mut client, "SELECT pg_stat_reset()");
        await_rows(&mut client, &is_used, "t");
        assert_eq!(run(&mut client, &query), "7 5000");
    }
    let conflicting = "INSERT INTO stays VALUES (5001, 1, '[9,10)') ON CONFLICT DO NOTHING";
    assert_eq!(run(&mut client, &format!("{conflicting}; SELECT max(id) FROM stays")), "5000");
}

/// Each start is killed a little later than the one before, until one has got ready.
#[test]
fn the_migration_can_be_killed_again_and_again() {
    let directory = unpack(FORMATS[0], "start-killed");
    let data = directory.path().join("data");
    let mut life = Duration::from_millis(5);
    loop {
        let arguments = ["start", "--data", data.to_str().unwrap(), "--listen", "127.0.0.1:0"];
        let mut process =
            Process::start(&mut command(&arguments), &directory.path().join("killed.log"));
        std::thread::sleep(life);
        assert!(process.is_running(), "{}", process.log_end());
        process.stop(Signal::Kill);
        if process.log_end().contains("is ready") {
            break;
        }
        life = life.mul_f32(1.3);
        assert!(life < Duration::from_secs(60), "{}", process.log_end());
    }
    let partita = Partita::start(directory.path(), 2).unwrap();
    assert_answers(FORMATS[0], partita.address(), || partita.process.log_end());
}
