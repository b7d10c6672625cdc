//! A client never gets rows of other types than those that were described to it.

use std::time::Duration;

use tests::client::Client;
use tests::client::raw::message;
use tests::wait::until;

use super::{session, start};

const LIMIT: Duration = Duration::from_secs(60);

#[test]
fn a_statement_that_waits_for_a_change_of_its_result_type_fails() {
    let (partita, _directory) = start();
    let mut other = Client::connect(partita.address()).unwrap();
    let table = "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1)";
    other.execute_all(table).unwrap();
    let mut raw = session(partita.address().port, "UTF8");
    let parse = message(b'P', b"\0UPDATE t SET v = v + 1 RETURNING v\0\0\0");
    raw.write(&[parse, message(b'S', b"")].concat());
    raw.until_ready();

    other.execute_all("BEGIN; ALTER TABLE t ALTER v TYPE real").unwrap();
    raw.write(&[message(b'B', &[0; 8]), message(b'E', &[0; 5]), message(b'S', b"")].concat());
    let waiters = "SELECT count(*) FROM pg_locks WHERE NOT granted";
    until(LIMIT, || other.value(waiters).unwrap().filter(|count| count != "0")).unwrap();
    other.execute("COMMIT").unwrap();

    let answer = raw.until_ready();
    let error = answer.iter().find(|message| message.kind == 'E').unwrap();
    assert_eq!(error.field(b'C'), "0A000");
    assert_eq!(other.value("SELECT v FROM t").unwrap().as_deref(), Some("1"));
}
