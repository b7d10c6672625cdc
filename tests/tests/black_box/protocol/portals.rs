//! Conversations in which a portal outlives, or must not outlive, a transaction or a savepoint.

use tests::client::raw::{message, query};

use super::Turn;

/// Parse and Bind of a statement without parameters, and Sync.
fn bind(portal: &str, statement: &str) -> Turn {
    let parse = message(b'P', format!("\0{statement}\0\0\0").as_bytes());
    let bind = message(b'B', format!("{portal}\0\0\0\0\0\0\0\0").as_bytes());
    [parse, bind, message(b'S', b"")].concat()
}

/// Execute for so many rows (0: all), and Sync.
fn execute(portal: &str, rows: u32) -> Turn {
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
