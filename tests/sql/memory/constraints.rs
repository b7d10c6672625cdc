//! Foreign keys, deferred checks and AFTER triggers of more rows than the budget holds.

use super::with_one_process;

const PARENTS: [(&str, &str); 2] = [
    ("CREATE TABLE parent (id int PRIMARY KEY)", "CREATE TABLE"),
    ("INSERT INTO parent SELECT generate_series(1, 40000)", "INSERT 0 40000"),
];

#[test]
fn a_cascade_and_its_triggers_take_any_number_of_wide_rows() {
    with_one_process(|watched| {
        watched.expect(&PARENTS);
        watched.expect(&[
            (
                "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON DELETE \
                 CASCADE, body text); CREATE SEQUENCE fired",
                "CREATE SEQUENCE",
            ),
            (
                "CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN ASSERT \
                 old.body = repeat(md5(old.id::text), 1000); PERFORM nextval('fired'); RETURN \
                 NULL; END$$; CREATE TRIGGER note AFTER DELETE ON child FOR EACH ROW EXECUTE \
                 FUNCTION note()",
                "CREATE TRIGGER",
            ),
            (
                "INSERT INTO child SELECT i, CASE WHEN i <= 7000 THEN 1 ELSE i END, \
                 repeat(md5(i::text), 1000) FROM generate_series(1, 7100) i",
                "INSERT 0 7100",
            ),
            ("DELETE FROM parent WHERE id <> 7100", "DELETE 39999"),
            ("SELECT count(*), currval('fired') FROM child", "1|7099"),
        ]);
    });
}

#[test]
fn children_follow_parents_that_take_each_others_keys() {
    with_one_process(|watched| {
        watched.expect(&PARENTS);
        watched.expect(&[
            (
                "CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent ON UPDATE \
                 CASCADE ON DELETE SET NULL); INSERT INTO child SELECT id, id FROM parent",
                "INSERT 0 40000",
            ),
            ("UPDATE parent SET id = id - 1", "UPDATE 40000"),
            ("SELECT count(*) FROM child WHERE parent = id - 1", "40000"),
            ("DELETE FROM parent WHERE id > 0", "DELETE 39999"),
            ("SELECT count(*), count(parent) FROM child", "40000|1"),
        ]);
    });
}

#[test]
fn deferred_checks_that_have_spilled_follow_savepoints() {
    let add = |first: u32| {
        format!("INSERT INTO child SELECT id + {first}, id, id + {first} FROM parent ORDER BY id")
    };
    with_one_process(|watched| {
        watched.expect(&PARENTS);
        watched.expect(&[
            (
                "CREATE TABLE child (id int PRIMARY KEY, parent int CONSTRAINT up REFERENCES \
                 parent INITIALLY DEFERRED, n int CONSTRAINT once UNIQUE INITIALLY DEFERRED)",
                "CREATE TABLE",
            ),
            (&format!("BEGIN; INSERT INTO child VALUES (0, 0, 0); {}", add(0)), "INSERT 0 40000"),
            (&format!("SAVEPOINT s; {}", add(40_000)), "INSERT 0 40000"),
            ("SET CONSTRAINTS once IMMEDIATE", "SET CONSTRAINTS"),
            ("SET CONSTRAINTS up IMMEDIATE", "23503"),
            ("ROLLBACK TO s; ALTER TABLE child ADD x int", "55006"),
            ("ROLLBACK TO s; INSERT INTO parent VALUES (0); SAVEPOINT s", "SAVEPOINT"),
            ("DELETE FROM parent WHERE id > 5000; SET CONSTRAINTS ALL IMMEDIATE", "23503"),
            (
                "ROLLBACK TO s; UPDATE child SET n = least(-n, -1); SET CONSTRAINTS ALL IMMEDIATE",
                "23505",
            ),
            ("ROLLBACK TO s; COMMIT", "COMMIT"),
            ("SELECT count(*) FROM child JOIN parent ON parent = parent.id", "40001"),
        ]);
    });
}

/// A child with so many partitions, in the first of which every hundredth parent has a row.
fn partitioned_child(partitions: usize, action: &str) -> String {
    let partition = |n| format!("CREATE TABLE child_{n} PARTITION OF child FOR VALUES IN ({n});");
    format!(
        "CREATE TABLE child (n int, parent int REFERENCES parent {action}) PARTITION BY LIST (n); \
         {} INSERT INTO child SELECT 0, id FROM parent WHERE id % 100 = 0",
        (0..partitions).map(partition).collect::<String>()
    )
}

#[test]
fn an_action_runs_once_for_all_partitions_of_a_child() {
    with_one_process(|watched| {
        watched.expect(&PARENTS);
        watched.expect(&[
            (&partitioned_child(7, "ON DELETE CASCADE"), "INSERT 0 400"),
            (
                "CREATE SEQUENCE fired; CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS \
                 $$BEGIN PERFORM nextval('fired'); RETURN NULL; END$$; CREATE TRIGGER keep BEFORE \
                 DELETE ON child FOR EACH ROW EXECUTE FUNCTION keep()",
                "CREATE TRIGGER",
            ),
            ("DELETE FROM parent WHERE id <= 8000", "DELETE 8000"),
            ("SELECT currval('fired')", "80"),
        ]);
    });
}

#[test]
fn changed_keys_take_no_memory_for_each_partition_of_a_child() {
    with_one_process(|watched| {
        watched.expect(&PARENTS);
        watched.expect(&[
            (&partitioned_child(50, "ON UPDATE CASCADE"), "INSERT 0 400"),
            ("UPDATE parent SET id = -id WHERE id <= 5000", "UPDATE 5000"),
            ("SELECT count(*) FROM child WHERE parent < 0", "50"),
        ]);
    });
}

#[test]
fn no_deletion_of_a_large_statement_overtakes_an_update() {
    with_one_process(|watched| {
        watched.expect(&[
            (
                "CREATE TABLE parent (id int PRIMARY KEY, other int UNIQUE); INSERT INTO parent \
                 VALUES (-5, -1); INSERT INTO parent SELECT i, i - 1 FROM generate_series(1, 12000) i",
                "INSERT 0 12000",
            ),
            (
                "CREATE TABLE child (parent int REFERENCES parent ON UPDATE CASCADE REFERENCES \
                 parent (other) ON DELETE CASCADE); INSERT INTO child VALUES (1)",
                "INSERT 0 1",
            ),
            (
                "WITH first AS (UPDATE parent SET id = -1 WHERE id = 1 RETURNING 1) DELETE FROM \
                 parent WHERE id > 1 AND (SELECT count(*) FROM first) = 1",
                "DELETE 11999",
            ),
            ("TABLE child", "-1"),
        ]);
    });
}
