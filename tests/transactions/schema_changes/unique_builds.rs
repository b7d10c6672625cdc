//! A unique index is valid only if it has an entry for each row, whatever happens to its build.

use std::time::Duration;

use tests::client::Client;
use tests::partita::Partita;
use tests::wait;

use super::{STATEMENT_LIMIT, on_one_process, outcome, sessions};
use crate::cluster::replication::{directory, run};

/// Lets a build get as far as it can. If that takes longer, the test only proves less.
const PAUSE: Duration = Duration::from_millis(200);

fn until_true(client: &mut Client, sql: &str) {
    let is_true = || client.value(sql).unwrap().filter(|value| value == "t");
    assert!(wait::until(STATEMENT_LIMIT, is_true).is_some(), "{sql}");
}

/// The build writes the entry of row 1, and waits for row 15, which has the same value.
#[test]
fn a_write_of_a_duplicate_leaves_the_entry_of_the_other_row() {
    on_one_process(|addresses| {
        let [builder, early, writer] = &mut sessions(addresses, 3)[..] else { unreachable!() };
        let writes =
            ["UPDATE t SET id = 16", "UPDATE t SET v = 9", "UPDATE t SET u = 2", "DELETE FROM t"];
        for layout in ["", "PARTITION BY RANGE (id) SPLIT AT VALUES ((10))"] {
            for write in writes {
                run(early, &format!("CREATE TABLE t (id int PRIMARY KEY, u int, v int) {layout}"));
                run(early, "INSERT INTO t VALUES (1, 1, 0), (15, 1, 0), (20, 20, 0), (21, 21, 0)");
                // This transaction holds the build back until the other has locked its row.
                run(early, "BEGIN; UPDATE t SET v = 1 WHERE id = 20");
                let built = std::thread::scope(|scope| {
                    let build = "CREATE UNIQUE INDEX i ON t (u) INCLUDE (v)";
                    let building = scope.spawn(|| outcome(builder, build));
                    until_true(writer, "SELECT to_regclass('i') IS NOT NULL");
                    std::thread::sleep(PAUSE);
                    run(writer, "BEGIN; UPDATE t SET v = 1 WHERE id = 21");
                    run(writer, "SELECT FROM t WHERE id = 15 FOR UPDATE");
                    run(early, "COMMIT");
                    std::thread::sleep(PAUSE);
                    _ = outcome(writer, &format!("{write} WHERE id = 15; COMMIT"));
                    building.join().unwrap()
                });
                if let Err(code) = built {
                    assert_eq!(code, "23505", "{layout}: {write}");
                } else {
                    let faults = writer.execute("SELECT * FROM partita.verify_index('i')").unwrap();
                    assert!(faults.rows.is_empty(), "{layout}: {write}: {faults:?}");
                }
                run(early, "DROP TABLE t");
            }
        }
    });
}

/// Kills the server while a build waits for the open transaction of `write`, and starts it again.
fn interrupted(tables: &str, write: &str, build: &str, test: impl FnOnce(&mut Client)) {
    let directory = directory();
    let mut server = Partita::start(directory.path(), 1).unwrap();
    let [builder, writer] = &mut sessions(&[server.address().clone()], 2)[..] else {
        unreachable!()
    };
    run(writer, tables);
    run(writer, &format!("BEGIN; {write}"));
    std::thread::scope(|scope| {
        scope.spawn(|| builder.execute(build).unwrap_err());
        let is_begun = "SELECT count(*) > 0 FROM pg_index WHERE indrelid = 't'::regclass";
        until_true(writer, is_begun);
        server.process.kill();
    });
    let server = Partita::start(directory.path(), 1).unwrap();
    test(&mut sessions(&[server.address().clone()], 1)[0]);
}

#[test]
fn nothing_relies_on_an_index_whose_build_was_interrupted() {
    let table = "CREATE TABLE t (id int, u int); INSERT INTO t VALUES (1, 1), (2, 1); \
                 CREATE TABLE p (LIKE t) PARTITION BY LIST (u); CREATE UNIQUE INDEX ON p (u)";
    interrupted(table, "INSERT INTO t VALUES (3, 3)", "CREATE UNIQUE INDEX i ON t (u)", |client| {
        for (sql, code) in [
            ("ALTER TABLE t ADD UNIQUE USING INDEX i", "55000"),
            ("ALTER TABLE p ATTACH PARTITION t DEFAULT", "23505"),
            ("INSERT INTO t VALUES (4, 1) ON CONFLICT (u) DO NOTHING", "42P10"),
            ("CREATE TABLE c (u int REFERENCES t (u))", "42830"),
            ("ALTER TABLE t PARTITION BY HASH (id) WITH (partitions = 2)", "55000"),
            ("REINDEX INDEX i", "23505"),
        ] {
            assert_eq!(outcome(client, sql), Err(code.to_owned()), "{sql}");
        }
    });
}

#[test]
fn the_index_of_a_partitioned_table_is_valid_only_after_those_of_all_partitions() {
    let tables = "CREATE TABLE p (u int) PARTITION BY LIST (u); \
                  CREATE TABLE t PARTITION OF p FOR VALUES IN (1); \
                  CREATE TABLE last PARTITION OF p DEFAULT";
    let build = "CREATE UNIQUE INDEX IF NOT EXISTS i ON p (u)";
    interrupted(tables, "INSERT INTO t VALUES (1)", build, |client| {
        let is_valid = "SELECT indisvalid FROM pg_index WHERE indexrelid = 'i'::regclass";
        assert_eq!(client.value(is_valid).unwrap().unwrap(), "f");
        assert_eq!(outcome(client, "REINDEX INDEX i").unwrap_err(), "55000");
        run(client, build);
        assert_eq!(client.value(is_valid).unwrap().unwrap(), "t");
        for twice in ["INSERT INTO p VALUES (1), (1)", "INSERT INTO p VALUES (2), (2)"] {
            assert_eq!(outcome(client, twice).unwrap_err(), "23505");
        }
    });
}
