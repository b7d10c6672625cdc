//! These rows of docs/reference/compatibility.md need more than a logic file can say: single
//! messages, a statement that waits, or another database.

use std::io::ErrorKind;
use std::time::Duration;

use tests::client::raw::{Message, Raw, query};
use tests::client::{Address, Answer, Client, ClientError};
use tests::partita::Partita;
use tests::wait;

use super::portals::{bind, execute, unsynced};
use super::{session, start};

const LIMIT: Duration = Duration::from_secs(60);
const TABLE: &str =
    "CREATE TABLE t (id int PRIMARY KEY, v int); INSERT INTO t VALUES (1, 1), (2, 2)";

#[test]
fn a_locking_query_that_has_waited_keeps_its_order() {
    let locking = "SELECT v FROM t ORDER BY v FOR UPDATE";
    let answer = after_waiting(TABLE, "UPDATE t SET v = 3 WHERE id = 1", locking).unwrap();
    let values: Vec<String> = answer.rows.into_iter().flatten().flatten().collect();
    assert_eq!(values, ["2", "3"]);
}

#[test]
fn the_second_change_of_a_function_follows_the_first() {
    let answer = after_waiting(
        "CREATE FUNCTION f() RETURNS int RETURN 1",
        "ALTER FUNCTION f STRICT",
        "ALTER FUNCTION f COST 7; SELECT proisstrict AND procost = 7 FROM pg_proc \
         WHERE proname = 'f'",
    );
    assert_eq!(answer.unwrap().rows[0][0].as_deref(), Some("t"));
}

#[test]
fn the_second_table_of_a_name_is_a_duplicate_table() {
    let create = "CREATE TABLE twice (a int)";
    let error = after_waiting(TABLE, create, create).unwrap_err().to_string();
    assert!(error.starts_with("42P07"), "{error}");
}

#[test]
fn a_portal_takes_its_snapshot_at_execute() {
    let (partita, _directory) = start();
    let mut other = client_after(&partita, TABLE);
    let mut raw = in_block(&partita);
    reply(&mut raw, &bind("p", "SELECT count(*) FROM t"), '2');
    other.execute("DELETE FROM t").unwrap();
    assert_eq!(reply(&mut raw, &execute("p", 0), 'D').body.last(), Some(&b'0'));
}

#[test]
fn a_later_search_path_does_not_divert_a_portal() {
    let (partita, _directory) = start();
    client_after(&partita, TABLE).execute("CREATE SCHEMA s; CREATE TABLE s.t (LIKE t)").unwrap();
    let mut raw = in_block(&partita);
    reply(&mut raw, &bind("same", "DELETE FROM public.t"), '2');
    reply(&mut raw, &bind("other", "DELETE FROM t"), '2');
    reply(&mut raw, &bind("fetched", "TABLE t"), '2');
    reply(&mut raw, &query("SET LOCAL search_path = s; SAVEPOINT s"), 'C');
    assert_eq!(reply(&mut raw, &query("FETCH fetched"), 'E').field(b'C'), "0A000");
    reply(&mut raw, &query("ROLLBACK TO s"), 'C');
    reply(&mut raw, &execute("same", 0), 'C');
    assert_eq!(reply(&mut raw, &execute("other", 0), 'E').field(b'C'), "0A000");
}

#[test]
fn a_started_read_by_key_refuses_fetch() {
    let (partita, _directory) = start();
    client_after(&partita, TABLE);
    let mut raw = in_block(&partita);
    reply(&mut raw, &bind("p", "SELECT v FROM t WHERE id = 1"), '2');
    reply(&mut raw, &execute("p", 1), 'D');
    assert_eq!(reply(&mut raw, &query("FETCH p"), 'E').field(b'C'), "0A000");
}

#[test]
fn the_timeout_starts_again_at_execute() {
    let (partita, _directory) = start();
    let mut raw = in_block(&partita);
    reply(&mut raw, &query("SET statement_timeout = '2s'"), 'C');
    raw.write(&unsynced("p", "SELECT pg_sleep(0.6)"));
    wait::pass(Duration::from_millis(1_600));
    reply(&mut raw, &execute("p", 0), 'C');
}

#[test]
fn a_notice_is_sent_when_its_statement_ends() {
    let (partita, _directory) = start();
    let mut other = client_after(&partita, "SELECT pg_advisory_lock(1)");
    let mut raw = in_block(&partita);
    raw.write(&query("DO $$ BEGIN RAISE NOTICE 'early'; PERFORM pg_advisory_lock(1); END $$"));
    await_waiter(&mut other);
    raw.0.set_nonblocking(true).unwrap();
    assert_eq!(raw.0.peek(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
    raw.0.set_nonblocking(false).unwrap();
    other.execute("SELECT pg_advisory_unlock(1)").unwrap();
    assert_eq!(raw.receive().unwrap().field(b'M'), "early");
}

#[test]
fn an_error_in_a_routine_has_a_context_and_an_inner_position() {
    let (partita, _directory) = start();
    let error = reply(&mut in_block(&partita), &query("DO 'BEGIN PERFORM nope; END'"), 'E');
    assert!(error.field(b'W').contains("line 1 at PERFORM"), "{}", error.field(b'W'));
    assert_eq!(error.field(b'p'), "8");
}

#[test]
fn a_session_ends_when_its_temporary_schema_is_dropped() {
    let (partita, _directory) = start();
    let mut raw = session(partita.address().port, "UTF8");
    reply(&mut raw, &query("CREATE TEMP TABLE scratch (a int)"), 'C');
    let mut other = Client::connect(partita.address()).unwrap();
    let schema = "SELECT relnamespace::regnamespace FROM pg_class WHERE relname = 'scratch'";
    let schema = other.value(schema).unwrap().unwrap();
    other.execute(&format!("DROP SCHEMA {schema} CASCADE")).unwrap();
    assert_eq!(reply(&mut raw, &query("SELECT 1"), 'E').field(b'C'), "57P01");
}

#[test]
fn names_sort_by_code_point_and_texts_of_catalogs_by_the_locale() {
    let (partita, _directory) = start();
    let mut client = Client::connect(partita.address()).unwrap();
    let options = "TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en'";
    let mut client = in_new_database(&partita, &mut client, options);
    client.execute("CREATE TABLE t AS SELECT 'a'::text AS s; COMMENT ON TABLE t IS 'a'").unwrap();
    let sql = "SELECT (s::name < 'B', description < 'B') FROM t, pg_description \
               WHERE objoid = 't'::regclass";
    assert_eq!(client.value(sql).unwrap().as_deref(), Some("(f,t)"));
}

#[test]
fn a_copied_database_has_new_oids() {
    let (partita, _directory) = start();
    let table = "CREATE TABLE t (r regclass, o oid); INSERT INTO t VALUES ('t', 't'::regclass)";
    let mut client = client_after(&partita, table);
    let options = format!("TEMPLATE {}", partita.address().database);
    let mut client = in_new_database(&partita, &mut client, &options);
    let sql = "SELECT (r = 't'::regclass, o = r::oid) FROM t";
    assert_eq!(client.value(sql).unwrap().as_deref(), Some("(t,f)"));
}

/// Runs `second` until it waits for the transaction of `first`, commits that, and returns the
/// answer to `second`.
fn after_waiting(setup: &str, first: &str, second: &str) -> Result<Answer, ClientError> {
    let (partita, _directory) = start();
    let mut waiter = client_after(&partita, setup);
    let mut holder = client_after(&partita, &format!("BEGIN; {first}"));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| waiter.execute(second));
        await_waiter(&mut holder);
        holder.execute("COMMIT").unwrap();
        waiting.join().unwrap()
    })
}

fn await_waiter(client: &mut Client) {
    let waiters = "SELECT count(*) FROM partita.lock_waits";
    wait::until(LIMIT, || client.value(waiters).unwrap().filter(|count| count != "0")).unwrap();
}

fn client_after(partita: &Partita, sql: &str) -> Client {
    let mut client = Client::connect(partita.address()).unwrap();
    client.execute(sql).unwrap();
    client
}

fn in_new_database(partita: &Partita, creator: &mut Client, options: &str) -> Client {
    creator.execute(&format!("CREATE DATABASE another {options}")).unwrap();
    Client::connect(&Address { database: "another".to_owned(), ..partita.address().clone() })
        .unwrap()
}

fn in_block(partita: &Partita) -> Raw {
    let mut raw = session(partita.address().port, "UTF8");
    reply(&mut raw, &query("BEGIN"), 'C');
    raw
}

/// Sends messages, and returns the first answer of a kind, which must come.
fn reply(raw: &mut Raw, messages: &[u8], kind: char) -> Message {
    raw.write(messages);
    let mut answers = raw.until_ready();
    let at = answers.iter().position(|answer| answer.kind == kind);
    let at = at.unwrap_or_else(|| panic!("no message {kind} in {answers:?}"));
    answers.swap_remove(at)
}
