//! What a procedure or a DO block has committed is there once, whatever it meets afterwards.

use std::time::Duration;

use tests::client::{Client, ClientError};
use tests::wait::until;

use super::start;

const LIMIT: Duration = Duration::from_secs(60);

/// A body that commits, and then reads `t` in several batches. It does `first` at the first row,
/// and then waits for an advisory lock.
fn body(first: &str) -> String {
    format!(
        "$$ DECLARE r record; BEGIN
            INSERT INTO log VALUES ('opened'); COMMIT;
            FOR r IN SELECT t.* FROM generate_series(1, 9000) g,
                LATERAL (SELECT * FROM t WHERE id = g LIMIT 1) t
            LOOP
                IF r.id = 1 THEN {first} PERFORM pg_advisory_xact_lock(5); END IF;
            END LOOP;
        END $$"
    )
}

/// Runs a statement, and rewrites `t` while it waits.
fn beside_rewrite(
    (caller, other): (&mut Client, &mut Client),
    statement: &str,
    ty: &str,
) -> Result<(), ClientError> {
    other.execute_all("DELETE FROM log; SELECT pg_advisory_lock(5)").unwrap();
    std::thread::scope(|scope| {
        let call = scope.spawn(|| caller.execute(statement).map(drop));
        let waiters = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND NOT granted";
        until(LIMIT, || other.value(waiters).unwrap().filter(|count| count == "1")).unwrap();
        other.execute(&format!("ALTER TABLE t ALTER v TYPE {ty}")).unwrap();
        other.execute("SELECT pg_advisory_unlock(5)").unwrap();
        call.join().unwrap()
    })
}

#[test]
fn a_routine_that_has_committed_does_not_run_again() {
    let (partita, _directory) = start();
    let [mut caller, mut other] = [(); 2].map(|()| Client::connect(partita.address()).unwrap());
    let tables = "CREATE TABLE t (id int PRIMARY KEY, v int); CREATE TABLE log (what text);
        INSERT INTO t SELECT generate_series(1, 9000), 0";
    other.execute_all(tables).unwrap();
    other.execute(&format!("CREATE PROCEDURE batch() LANGUAGE plpgsql AS {}", body(""))).unwrap();
    let cases = [
        ("CALL batch()".to_owned(), "bigint", true),
        (format!("DO {}", body("")), "int", true),
        // The commit reads the rest of the loop's rows.
        (format!("DO {}", body("COMMIT;")), "bigint", false),
    ];
    for (statement, ty, may_conflict) in cases {
        match beside_rewrite((&mut caller, &mut other), &statement, ty) {
            Err(ClientError::Server(report)) if may_conflict => assert_eq!(report.code, "40001"),
            result => result.unwrap(),
        }
        let logged = other.value("SELECT count(*) FROM log").unwrap();
        assert_eq!(logged.as_deref(), Some("1"), "{statement}");
    }
}
