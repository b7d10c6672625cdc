//! Conversations in which a portal stays open while other statements run.

use tests::client::raw::{message, query};

use super::Turn;

/// Parse and Bind of a statement without parameters.
pub(super) fn unsynced(portal: &str, statement: &str) -> Turn {
    let parse = message(b'P', format!("\0{statement}\0\0\0").as_bytes());
    let bind = message(b'B', format!("{portal}\0\0\0\0\0\0\0\0").as_bytes());
    [parse, bind].concat()
}

/// The same, and Sync.
pub(super) fn bind(portal: &str, statement: &str) -> Turn {
    [unsynced(portal, statement), message(b'S', b"")].concat()
}

/// Execute for so many rows (0: all), and Sync.
pub(super) fn execute(portal: &str, rows: u32) -> Turn {
    let body = [portal.as_bytes(), b"\0", &rows.to_be_bytes()].concat();
    [message(b'E', &body), message(b'S', b"")].concat()
}

pub(super) fn transactions() -> Vec<Turn> {
    let mut turns =
        vec![query("CREATE TABLE ids (id int PRIMARY KEY); INSERT INTO ids VALUES (1)")];
    for end in ["COMMIT; BEGIN", "ROLLBACK; BEGIN", "COMMIT AND CHAIN", "ROLLBACK TO s"] {
        turns.extend([
            query("BEGIN; SAVEPOINT s"),
            bind("unstarted", "INSERT INTO ids VALUES (2)"),
            bind("started", "SELECT generate_series(1, 3)"),
            execute("started", 1),
            query(format!("{end}; SAVEPOINT t")),
            execute("unstarted", 0),
            query("ROLLBACK TO t"),
            execute("started", 0),
            query("ROLLBACK"),
        ]);
    }
    turns
}

/// A Parse that fails leaves no unnamed statement, so the previous one does not run again.
pub(super) fn failed_parse() -> Vec<Turn> {
    let run_unnamed = || [message(b'B', &[0; 8]), execute("", 0)].concat();
    vec![
        query("CREATE TABLE parsed (id int)"),
        [unsynced("", "INSERT INTO parsed VALUES (1)"), execute("", 0)].concat(),
        [message(b'P', b"named\0SELECT 1 FROM missing\0\0\0"), message(b'S', b"")].concat(),
        run_unnamed(),
        bind("", "SELECT 1 FROM missing"),
        run_unnamed(),
        query("SELECT count(*) FROM parsed"),
    ]
}

pub(super) fn savepoints() -> Vec<Turn> {
    vec![
        query("BEGIN"),
        bind("before", "SELECT generate_series(1, 3)"),
        query("SAVEPOINT a"),
        bind("released", "SELECT generate_series(4, 6)"),
        execute("before", 1),
        query("RELEASE a; DECLARE c CURSOR FOR SELECT 7; SAVEPOINT b"),
        // A cursor that is made of a portal belongs to the portal's savepoint.
        query("FETCH 1 FROM released"),
        query("SELECT 1 / 0"),
        execute("before", 1),
        execute("c", 1),
        query("ROLLBACK TO b"),
        execute("before", 0),
        execute("released", 0),
        query("COMMIT"),
    ]
}

/// A query does not see what its transaction writes between Bind and Execute.
pub(super) fn snapshots() -> Vec<Turn> {
    vec![
        query(
            "BEGIN; CREATE TABLE bound (id int PRIMARY KEY, v int); \
             INSERT INTO bound VALUES (1, 1)",
        ),
        bind("all", "SELECT sum(v) FROM bound"),
        bind("by key", "SELECT v FROM bound WHERE id = 1"),
        bind("fetched", "SELECT sum(v) FROM bound"),
        query("INSERT INTO bound VALUES (2, 2)"),
        query("UPDATE bound SET v = 10 WHERE id = 1"),
        execute("by key", 0),
        execute("all", 0),
        query("FETCH ALL FROM fetched"),
        query("SELECT sum(v) FROM bound"),
        query("ROLLBACK"),
    ]
}

/// A volatile function runs for the rows that Execute returns, and when it returns them.
pub(super) fn row_limits() -> Vec<Turn> {
    let (work, calls) =
        ("SELECT work(g) FROM generate_series(1, 7) g", "SELECT count(*) FROM done");
    vec![
        query(
            "CREATE TABLE done (id int); CREATE FUNCTION work(int) RETURNS int LANGUAGE sql \
             AS 'INSERT INTO done VALUES ($1) RETURNING id'",
        ),
        query("BEGIN"),
        bind("p", work),
        execute("p", 2),
        query(calls),
        execute("p", 1),
        query(calls),
        query("FETCH 2 FROM p"),
        query(calls),
        execute("p", 1),
        query(calls),
        execute("p", 0),
        query(calls),
        query("COMMIT"),
        // Outside of a block, Sync commits the calls that were made.
        [unsynced("", work), execute("", 3)].concat(),
        query(calls),
    ]
}

/// A portal that FETCH starts has the constraints, triggers and snapshot of one that Execute
/// starts. CLOSE does not start it.
pub(super) fn started_by_fetch() -> Vec<Turn> {
    let insert = "WITH new AS (INSERT INTO child VALUES (1) RETURNING id) TABLE new";
    let mut turns = vec![query(
        "CREATE TABLE parent (id int PRIMARY KEY); CREATE TABLE child (id int REFERENCES parent)",
    )];
    for (begin, statement, last) in [
        ("BEGIN", insert, "FETCH ALL FROM p"),
        ("BEGIN; INSERT INTO parent VALUES (1)", "SELECT count(*) FROM parent", "FETCH p"),
        ("BEGIN", "SELECT id FROM parent WHERE id = 1 FOR UPDATE", "FETCH p"),
        ("BEGIN", insert, "CLOSE p"),
        ("BEGIN", insert, "FETCH ALL FROM p"),
    ] {
        turns.extend([query(begin), bind("p", statement), query(last), query("COMMIT")]);
        turns.push(query("SELECT count(*) FROM child"));
    }
    // The description of the first FETCH has the portal's columns.
    let fetch = [unsynced("", "FETCH ALL FROM p"), message(b'D', b"P\0"), execute("", 0)].concat();
    turns.extend([query("BEGIN"), bind("p", "SELECT 1 AS one"), fetch, query("COMMIT")]);
    turns
}
