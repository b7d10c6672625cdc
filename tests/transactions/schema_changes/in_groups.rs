//! The groups of a table build its global indexes, rewrite it and copy it from a template.

use tests::client::{Address, Client};
use tests::partita::Partita;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;
use tests::wait;

use super::{STATEMENT_LIMIT, on_one_process, on_three_nodes, outcome, sessions};
use crate::cluster::replication::load::under_load;
use crate::cluster::replication::{directory, run};

const TABLE: &str = "
    CREATE TABLE t (id int PRIMARY KEY, code int, tag int, at timestamp, note text)
        PARTITION BY HASH (id) WITH (partitions = 5);
    INSERT INTO t SELECT g, g, g % 7, timestamp '2024-01-01' + g * interval '1 h', md5(g::text)
        FROM generate_series(1, 12000) g";
const INDEXES: &str = "
    CREATE UNIQUE INDEX t_code ON t (code); CREATE INDEX t_tag ON t (tag) INCLUDE (note);
    CREATE INDEX t_words ON t USING gin (to_tsvector('simple', note));
    CREATE FUNCTION half(bigint) RETURNS bigint IMMUTABLE LANGUAGE plpgsql
        AS 'BEGIN RETURN $1 / 2; END'";

#[track_caller]
fn verify_indexes(client: &mut Client) {
    let faults =
        "SELECT indexrelid::regclass, v.* FROM pg_index, partita.verify_index(indexrelid) v
                  WHERE indrelid = 't'::regclass AND NOT indisprimary";
    assert_eq!(run(client, faults), "");
}

fn build_beside_writers(addresses: &[Address]) {
    let mut writers = sessions(addresses, 4);
    let mut owner = writers.remove(0);
    run(&mut owner, TABLE);
    // Each writer has its own rows. It exchanges their codes, and replaces one by a new row.
    let write = |client: &mut Client, at: usize| {
        let [one, other] = [0, 2000].map(|base| 1 + 4000 * at + base + rand::random_range(0..2000));
        let exchange = format!(
            "DO $$ DECLARE a t; b t; BEGIN DELETE FROM t WHERE id = {one} RETURNING * INTO a;
             SELECT * INTO b FROM t WHERE id = {other};
             UPDATE t SET code = a.code, tag = tag + 1, note = 'x' WHERE id = {other};
             INSERT INTO t VALUES ({one}, b.code, a.tag); END $$"
        );
        run(client, &exchange);
        Ok(())
    };
    under_load(writers, write, |load| {
        for _ in 0..2 {
            for index in ["UNIQUE INDEX i ON t (code) INCLUDE (note)", "INDEX i ON t (tag)"] {
                let shape = "scope = global, maintenance = sync, partitions = 4";
                run(&mut owner, &format!("CREATE {index} WITH ({shape})"));
                load.await_progress();
                verify_indexes(&mut owner);
                run(&mut owner, "DROP INDEX i");
            }
        }
    });
    run(&mut owner, "UPDATE t SET code = 0 WHERE id IN (1, 2, 3, 4, 5, 6)");
    for begin in ["", "BEGIN;"] {
        let build = format!("{begin} CREATE UNIQUE INDEX ON t (code)");
        assert_eq!(outcome(&mut owner, &build).unwrap_err(), "23505");
    }
}

#[test]
fn a_global_index_is_built_beside_writers_on_one_process() {
    on_one_process(build_beside_writers);
}

#[test]
fn a_global_index_is_built_beside_writers_on_three_nodes() {
    on_three_nodes(build_beside_writers);
}

/// Each is a transaction, with whether its rows pass through the session.
const REWRITES: [(&str, bool); 14] = [
    ("ALTER TABLE t ALTER id TYPE bigint, ALTER code TYPE bigint", false),
    ("SET LOCAL TimeZone = 'Asia/Tokyo'; ALTER TABLE t ALTER at TYPE timestamptz", false),
    (
        "ALTER TABLE t ADD twice bigint GENERATED ALWAYS AS (2 * code) STORED CHECK (twice > 1)",
        false,
    ),
    ("ALTER TABLE t ADD token uuid UNIQUE DEFAULT gen_random_uuid()", true),
    ("ALTER TABLE t DROP token, ALTER id TYPE int USING 1001 - id", false),
    ("ALTER TABLE t ALTER id TYPE int USING id / 2", true),
    ("ALTER TABLE t ALTER tag TYPE int USING nullif(id, 900), ALTER tag SET NOT NULL", true),
    ("ALTER TABLE t ALTER note TYPE varchar(31)", true),
    (
        "ALTER TABLE t ALTER tag TYPE text; CREATE INDEX ON t (at); UPDATE t SET tag = 'u' WHERE id = 5",
        true,
    ),
    ("ALTER TABLE t ALTER note TYPE text USING current_schema() || note", true),
    ("SAVEPOINT s; ALTER TABLE t ALTER note TYPE text USING ''; ROLLBACK TO s", false),
    ("DELETE FROM t WHERE id = 1; ALTER TABLE t ALTER tag TYPE varchar(3)", true),
    ("ALTER TABLE t ALTER tag TYPE bigint USING half(id)", true),
    ("CREATE INDEX ON t (half(id)); ALTER TABLE t ALTER id TYPE bigint", true),
];

fn rewrite_as_postgresql(addresses: &[Address]) {
    let postgres = Postgres::start();
    let mut clients = [postgres.address(), &addresses[0]].map(|it| Client::connect(it).unwrap());
    let table = TABLE.replace("12000", "1000");
    clients[0].execute(&without_partita_clauses(&table)).unwrap();
    run(&mut clients[1], &table);
    clients
        .iter_mut()
        .for_each(|client| _ = run(client, &format!("SET TimeZone = UTC; {INDEXES}")));
    let digest = "SELECT md5(string_agg(row(id, code, tag, at, note)::text, '' ORDER BY id)),
                  (SELECT id FROM t WHERE code = 77), (SELECT code FROM t WHERE id = 78) FROM t";
    let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"].into_iter().cycle();
    for ((change, may_use_session), level) in REWRITES.into_iter().zip(levels) {
        let [expected, found] = clients.each_mut().map(|client| {
            let changed = outcome(client, &format!("BEGIN ISOLATION LEVEL {level}; {change}"));
            // A transaction that has sent no row to a group has no id yet.
            let has_written = run(client, "SELECT pg_current_xact_id_if_assigned() IS NOT NULL");
            let inside = run(client, digest);
            run(client, "COMMIT");
            ((changed, inside, run(client, digest)), has_written)
        });
        assert_eq!(found.0, expected.0, "{change}");
        assert!(may_use_session || found.1 == "f", "{change}");
        verify_indexes(&mut clients[1]);
    }
}

#[test]
fn rewrites_give_the_rows_and_errors_of_postgresql_on_one_process() {
    on_one_process(rewrite_as_postgresql);
}

#[test]
fn rewrites_give_the_rows_and_errors_of_postgresql_on_three_nodes() {
    on_three_nodes(rewrite_as_postgresql);
}

#[test]
fn a_large_template_is_copied_with_its_indexes_on_one_process() {
    on_one_process(|addresses| {
        let open = |database: &str| {
            let address = Address { database: database.to_owned(), ..addresses[0].clone() };
            Client::connect(&address).unwrap()
        };
        let mut owner = sessions(addresses, 1).remove(0);
        run(&mut owner, "CREATE DATABASE original");
        let mut original = open("original");
        run(&mut original, &format!("{TABLE}; {INDEXES}; CREATE UNIQUE INDEX ON t (half(2 * id))"));
        run(&mut original, "ALTER TABLE t ADD late int DEFAULT 4; DELETE FROM t WHERE id % 9 = 0");
        let digest = "SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM t";
        let expected = run(&mut original, digest);
        drop(original);
        run(&mut owner, "CREATE DATABASE copy TEMPLATE original");
        run(&mut owner, "DROP DATABASE original");
        let mut copy = open("copy");
        assert_eq!(run(&mut copy, digest), expected);
        assert_eq!(run(&mut copy, "SELECT code FROM t WHERE half(2 * id) = 77"), "77");
        assert_eq!(outcome(&mut copy, "INSERT INTO t VALUES (0, 5)").unwrap_err(), "23505");
        verify_indexes(&mut copy);
    });
}

#[test]
fn indexes_that_follow_the_log_get_the_rewritten_rows_on_one_process() {
    on_one_process(|addresses| {
        let client = &mut sessions(addresses, 1)[0];
        run(client, &format!("{TABLE}; CREATE EXTENSION vector"));
        run(client, "DELETE FROM t WHERE id > 3000; ALTER TABLE t ADD v vector(2)");
        run(client, "CREATE INDEX ON t USING hnsw (v vector_l2_ops)");
        run(client, "ALTER TABLE t ALTER v TYPE vector(2) USING ARRAY[id, tag]");
        let nearest = "SELECT id FROM t ORDER BY v <-> '[2900, 2]' LIMIT 1";
        assert_eq!(run(client, nearest), "2900");
        run(client, "CREATE INDEX ON t (code) WITH (scope = global, maintenance = async)");
        run(client, "ALTER TABLE t ALTER code TYPE bigint USING -code");
        assert_eq!(run(client, "SELECT count(*) FROM t WHERE code IN (-1, -1500, -3000)"), "3");
        assert_eq!(run(client, "SELECT * FROM partita.verify_index('t_code_idx')"), "");
    });
}

#[test]
fn a_build_waits_for_a_locked_entry_as_its_session_would_on_one_process() {
    on_one_process(|addresses| {
        let [builder, early, writer] = &mut sessions(addresses, 3)[..] else { unreachable!() };
        run(early, &TABLE.replace("12000", "100"));
        for (timeout, next, code) in [("1s", "SELECT", "55P03"), ("0", "LOCK t", "40P01")] {
            run(builder, &format!("SET lock_timeout = '{timeout}'"));
            // This transaction holds the build back until the other has locked its entry.
            run(early, "BEGIN; UPDATE t SET note = '' WHERE id = 1");
            let outcomes = std::thread::scope(|scope| {
                let build = "CREATE UNIQUE INDEX CONCURRENTLY i ON t (code)";
                let building = scope.spawn(|| outcome(builder, build));
                let is_begun = "SELECT count(*) FROM pg_stat_progress_create_index";
                let has_begun = || (run(writer, is_begun) == "1").then_some(());
                assert!(wait::until(STATEMENT_LIMIT, has_begun).is_some());
                wait::pass(std::time::Duration::from_millis(200));
                run(writer, "BEGIN; UPDATE t SET code = -5 WHERE id = 50");
                run(early, "COMMIT");
                [outcome(writer, next), building.join().unwrap()]
            });
            assert!(outcomes.contains(&Err(code.to_owned())), "{outcomes:?}");
            run(writer, "ROLLBACK; DROP INDEX IF EXISTS i");
        }
    });
}

#[test]
fn a_foreign_key_finds_a_row_that_is_newer_than_the_builders_snapshot_on_one_process() {
    on_one_process(|addresses| {
        let [builder, writer] = &mut sessions(addresses, 2)[..] else { unreachable!() };
        run(writer, &TABLE.replace("12000", "100"));
        // The first index is global, and the second has the partition key and so is local.
        for key in ["code", "code, id"] {
            run(builder, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM t");
            run(writer, "UPDATE t SET note = note || '.' WHERE id = 5");
            run(writer, "UPDATE t SET code = code + 1000 WHERE id = 6");
            let changed = run(writer, "SELECT code FROM t WHERE id = 6");
            run(builder, &format!("ALTER TABLE t ADD UNIQUE ({key})"));
            let reference = format!("FOREIGN KEY ({key}) REFERENCES t ({key})");
            run(builder, &format!("CREATE TABLE child (code int, id int, {reference})"));
            assert_eq!(outcome(builder, "INSERT INTO child VALUES (5, 5)"), Ok(()), "{key}");
            let unseen = outcome(builder, &format!("INSERT INTO child VALUES ({changed}, 6)"));
            assert_eq!(unseen, Err("23503".to_owned()), "{key}");
            run(builder, "ROLLBACK");
        }
    });
}

#[test]
fn a_referenced_row_that_was_deleted_since_the_snapshot_is_no_conflict_on_one_process() {
    let outcomes = |address: &Address| {
        let [mut reader, mut writer] = [(); 2].map(|()| Client::connect(address).unwrap());
        let keys = "ALTER TABLE t ADD UNIQUE (k); CREATE TABLE c (k int REFERENCES t (k))";
        [("", keys), (keys, "INSERT INTO t VALUES (3, 3)")].map(|(before, after)| {
            run(&mut writer, "CREATE TABLE t (id int PRIMARY KEY, k int)");
            run(&mut writer, &format!("INSERT INTO t VALUES (3, 3); {before}"));
            run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT count(*) FROM pg_am");
            run(&mut writer, "DELETE FROM t");
            run(&mut writer, after);
            let inserted = outcome(&mut reader, "INSERT INTO c VALUES (3)");
            run(&mut reader, "ROLLBACK; DROP TABLE c, t");
            inserted.err().unwrap_or_default()
        })
    };
    assert_eq!(outcomes(Postgres::start().address()), ["40001", "40001"]);
    on_one_process(|addresses| assert_eq!(outcomes(&addresses[0]), ["23503", ""]));
}

#[test]
fn composite_values_outlive_the_types_of_their_template_on_one_process() {
    let directory = directory();
    let open = |server: &Partita, database: &str| {
        Client::connect(&Address { database: database.to_owned(), ..server.address().clone() })
            .unwrap()
    };
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut owner = open(&server, "postgres");
    run(&mut owner, "CREATE DATABASE original");
    let digest = "SELECT md5(string_agg(t::text, '' ORDER BY id)), count(*) FILTER (WHERE \
                  c = row('b', 5)::pair), (SELECT id FROM t WHERE c = row('b', 7)::pair) FROM t";
    let expected = run(
        &mut open(&server, "original"),
        &format!(
            "CREATE TYPE e AS ENUM ('b', 'a'); CREATE TYPE pair AS (e e, n int);
             CREATE DOMAIN pairs AS pair[]; CREATE TYPE nest AS (one pair, more pair[], es e[]);
             CREATE TABLE t (id int PRIMARY KEY, c pair UNIQUE, nests nest[], lists pairs[]);
             INSERT INTO t SELECT g, p, ARRAY[row(p, ARRAY[p], '{{a}}')::nest], ARRAY[ARRAY[p]::pairs]
             FROM generate_series(1, 2100) g, LATERAL (SELECT row('b', g)::pair AS p) s; {digest}"
        ),
    );
    run(&mut owner, "CREATE DATABASE copy TEMPLATE original");
    run(&mut owner, "DROP DATABASE original");
    server.stop();
    let server = Partita::start(directory.path(), 1).unwrap();
    assert_eq!(run(&mut open(&server, "copy"), digest), expected);
}
