//! The row locks of very large transactions, when their files fail.

use std::path::Path;

use tests::client::{Client, ClientError};
use tests::partita::Partita;

use super::{ENVIRONMENT, STATEMENT_LIMIT};

fn connect(partita: &Partita) -> Client {
    let mut client = Client::connect(partita.address()).unwrap();
    client.set_limit(STATEMENT_LIMIT);
    client
}

/// A server with a table of more rows than it keeps locks in memory.
fn with_rows(directory: &Path) -> Partita {
    let partita = Partita::start_with(directory, &[], &ENVIRONMENT).unwrap();
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int)";
    let rows = "INSERT INTO t SELECT i, 0 FROM generate_series(1, 100001) i";
    connect(&partita).execute(&format!("{table}; {rows}")).unwrap();
    partita
}

/// Whether a row could be locked at once, or the SQLSTATE.
fn try_lock(client: &mut Client, id: i32, mode: &str) -> Result<bool, String> {
    match client.execute(&format!("SELECT FROM t WHERE id = {id} FOR {mode} SKIP LOCKED")) {
        Ok(answer) => Ok(answer.rows.len() == 1),
        Err(ClientError::Server(report)) => Err(report.code),
        Err(error) => panic!("{error}"),
    }
}

fn truncate_files(directory: &Path) {
    for entry in std::fs::read_dir(directory).unwrap() {
        match entry.unwrap().path() {
            path if path.is_dir() => truncate_files(&path),
            path => drop(std::fs::File::create(path).unwrap()),
        }
    }
}

#[test]
fn a_request_for_a_lock_that_cannot_be_read_fails() {
    let directory = tempfile::tempdir().unwrap();
    let partita = with_rows(directory.path());
    let [mut writer, mut other] = [(); 2].map(|()| connect(&partita));
    writer.execute("BEGIN; UPDATE t SET n = 1").unwrap();
    truncate_files(&directory.path().join("data/spill"));
    let outcomes: Vec<_> = (1..=50).map(|id| try_lock(&mut other, id, "SHARE")).collect();
    assert!(outcomes.contains(&Err("58030".to_owned())), "{outcomes:?}");
    assert!(!outcomes.contains(&Ok(true)), "{outcomes:?}");
    writer.execute("ROLLBACK").unwrap();
    assert_eq!(try_lock(&mut other, 1, "UPDATE"), Ok(true));
}

#[test]
fn a_new_row_of_a_load_stays_locked_when_its_update_is_undone() {
    let directory = tempfile::tempdir().unwrap();
    let partita = Partita::start_with(directory.path(), &[], &ENVIRONMENT).unwrap();
    let [mut loader, mut other] = [(); 2].map(|()| connect(&partita));
    other.execute("CREATE TABLE t (id int PRIMARY KEY, n int)").unwrap();
    other.execute("SET lock_timeout = '200ms'").unwrap();
    loader.execute("BEGIN; INSERT INTO t SELECT i, 0 FROM generate_series(1, 150000) i").unwrap();
    loader.execute("SAVEPOINT s; UPDATE t SET n = 1 WHERE id BETWEEN 149000 AND 149001").unwrap();
    for step in ["SELECT count(*) FROM t WHERE n = 1", "ROLLBACK TO s"] {
        loader.execute(step).unwrap();
        let refused = other.execute("INSERT INTO t VALUES (149000, 2)").map(drop).unwrap_err();
        assert!(matches!(&refused, ClientError::Server(it) if it.code == "55P03"), "{refused}");
    }
}
