//! Indexes that are built at the same time, and reads while their index is replaced.

use tests::client::{Address, Client};

use super::{on_one_process, on_three_nodes, outcome, overlap, sessions};
use crate::cluster::replication::run;

fn build_together(addresses: &[Address]) {
    let mut clients = sessions(addresses, 4);
    for clause in ["", "IF NOT EXISTS"] {
        run(
            &mut clients[0],
            "DROP TABLE IF EXISTS t; CREATE TABLE t AS SELECT g c0, g c1, g c2, g % 4999 c3 \
             FROM generate_series(1, 5000) g",
        );
        // The partial index is committed while the others still read the table.
        let builds = [(0, "WHERE c0 < 9"), (1, ""), (2, ""), (3, "")].map(|(n, predicate)| {
            format!("BEGIN; CREATE UNIQUE INDEX {clause} i{n} ON t (c{n}) {predicate}; COMMIT")
        });
        let mut outcomes = overlap(&mut clients, &builds);
        let duplicate = Err("23505".to_owned());
        for (n, client) in clients.iter_mut().enumerate() {
            // A leader has changed.
            if addresses.len() > 1 && outcomes[n] == Err("40001".to_owned()) {
                outcomes[n] = outcome(client, &builds[n]);
            }
            let inserted = outcome(client, &format!("INSERT INTO t (c{n}) VALUES (7)"));
            let expected = if n < 3 { (&Ok(()), &duplicate) } else { (&duplicate, &Ok(())) };
            assert_eq!((&outcomes[n], &inserted), expected, "{}", builds[n]);
        }
    }
}

#[test]
fn unique_indexes_that_are_built_together_are_enforced_on_one_process() {
    on_one_process(build_together);
}

#[test]
fn unique_indexes_that_are_built_together_are_enforced_on_three_nodes() {
    on_three_nodes(build_together);
}

#[test]
fn if_not_exists_does_not_accept_an_interrupted_build() {
    on_one_process(|addresses| {
        let [builder, writer] = &mut sessions(addresses, 2)[..] else { unreachable!() };
        let build = "CREATE UNIQUE INDEX IF NOT EXISTS i ON t (a)";
        run(writer, "CREATE TABLE t AS SELECT 1 AS a");
        run(writer, "BEGIN; INSERT INTO t VALUES (2)");
        run(builder, "SET statement_timeout = '1s'");
        assert_eq!(outcome(builder, build).unwrap_err(), "57014");
        run(writer, "COMMIT");
        run(writer, build);
        assert_eq!(outcome(writer, "INSERT INTO t VALUES (1)").unwrap_err(), "23505");
    });
}

const KINDS: [&str; 3] =
    ["scope = local", "scope = global, maintenance = sync", "scope = global, maintenance = async"];

/// Replaces the entries of the index `i` in every way, and leaves it of that kind.
fn replace_index(client: &mut Client, kind: &str) {
    run(client, &format!("ALTER INDEX i SET ({kind})"));
    run(client, "REINDEX TABLE CONCURRENTLY t");
    run(client, "REINDEX TABLE t");
    run(client, &format!("CREATE INDEX next ON t (a) WITH ({kind})"));
    run(client, "DROP INDEX i");
    run(client, "ALTER INDEX next RENAME TO i");
}

fn read_while_replaced(addresses: &[Address]) {
    let mut readers = sessions(addresses, 4);
    let mut owner = readers.remove(0);
    run(
        &mut owner,
        "CREATE TABLE t (id int PRIMARY KEY, a int, tags int[]) WITH (partitions = 4); \
         INSERT INTO t SELECT g, -g, ARRAY[g] FROM generate_series(0, 40) g; \
         CREATE INDEX i ON t (a); CREATE INDEX ON t USING gin (tags)",
    );
    let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"];
    let changes = std::thread::spawn(move || {
        KINDS.iter().rev().for_each(|kind| replace_index(&mut owner, kind));
    });
    std::thread::scope(|scope| {
        for (id, (reader, level)) in readers.iter_mut().zip(levels).enumerate() {
            let turns = (1..).take_while(|_| !changes.is_finished());
            scope.spawn(move || {
                for turn in turns {
                    // An index that is no longer maintained would miss the new value.
                    let (a, executor) = (3 * turn + id, ["auto", "batch"][turn % 2]);
                    run(reader, &format!("SET partita.executor = {executor}"));
                    run(reader, &format!("UPDATE t SET a = {a} WHERE id = {id}"));
                    run(reader, &format!("BEGIN ISOLATION LEVEL {level}"));
                    for condition in [format!("a = {a}"), format!("tags @> ARRAY[{id}]")] {
                        let found = reader.value(&format!("SELECT id FROM t WHERE {condition}"));
                        assert_eq!(found.unwrap(), Some(id.to_string()), "{level}, {executor}");
                    }
                    reader.execute("COMMIT").unwrap();
                }
            });
        }
    });
    changes.join().unwrap();
}

#[test]
fn reads_go_on_while_their_index_is_replaced_on_one_process() {
    on_one_process(read_while_replaced);
}

#[test]
fn reads_go_on_while_their_index_is_replaced_on_three_nodes() {
    on_three_nodes(read_while_replaced);
}

#[test]
fn a_cursor_outlives_its_index() {
    on_one_process(|addresses| {
        let [owner, reader] = &mut sessions(addresses, 2)[..] else { unreachable!() };
        run(
            owner,
            "CREATE TABLE t (id int PRIMARY KEY, a int, b int) WITH (partitions = 4); \
             INSERT INTO t SELECT g, g, 1 FROM generate_series(1, 100) g; CREATE INDEX i ON t (a)",
        );
        for kind in KINDS {
            run(owner, &format!("ALTER INDEX i SET ({kind})"));
            // Each step of the recursion opens the index again.
            run(
                reader,
                "BEGIN; SET LOCAL partita.executor = batch; DECLARE c CURSOR FOR \
                 WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL \
                 SELECT n + b FROM r, t WHERE a = 7 AND n < 30) SELECT n FROM r; FETCH c",
            );
            replace_index(owner, kind);
            assert_eq!(reader.execute("FETCH ALL c").unwrap().count(), 29, "{kind}");
            run(reader, "COMMIT");
        }
    });
}
