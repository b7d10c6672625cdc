//! No role may do more at the target than at the source.

use tests::client::Client;
use tests::postgres::newer_programs;

use super::{Move, programs};
use crate::replication::run;

const ROLES: [&str; 5] = ["clerk", "deputy", "heir", "manager", "payroll"];
const SCHEMA: &str = "
    CREATE ROLE payroll; CREATE ROLE clerk LOGIN; CREATE ROLE deputy; CREATE ROLE heir NOINHERIT;
    CREATE ROLE manager CREATEROLE;
    GRANT payroll TO clerk WITH INHERIT false, SET false;
    GRANT payroll TO deputy WITH INHERIT false;
    GRANT payroll TO heir WITH INHERIT true, SET false, ADMIN true;
    CREATE TABLE salaries (id int PRIMARY KEY); INSERT INTO salaries VALUES (1), (2);
    GRANT SELECT ON salaries TO payroll; ALTER TABLE salaries ENABLE ROW LEVEL SECURITY;
    CREATE POLICY first ON salaries USING (id = 1);
    REVOKE ALL ON DATABASE postgres FROM PUBLIC; GRANT CONNECT ON DATABASE postgres TO clerk;
    ALTER DATABASE postgres OWNER TO deputy;
    ALTER ROLE clerk SET default_transaction_read_only = on;
    ALTER ROLE clerk SET search_path = \"a, b\", \"$user\";
    ALTER ROLE clerk SET io_combine_limit = 2";

/// What each role gets for some statements: their rows, or nothing if they fail.
fn answers(client: &mut Client) -> Vec<String> {
    let mut answers = Vec::new();
    for role in ROLES {
        for sql in [
            "TABLE public.salaries",
            "SET ROLE payroll",
            "GRANT payroll TO manager",
            "CREATE TEMPORARY TABLE scratch ()",
            "CREATE TABLE public.own ()",
            "SELECT has_database_privilege('postgres', 'CONNECT')",
        ] {
            run(client, "BEGIN");
            run(client, &format!("SET LOCAL SESSION AUTHORIZATION {role}"));
            let answer = client.execute(sql).map(|answer| answer.rows).ok();
            answers.push(format!("{role}: {sql}: {answer:?}"));
            run(client, "ROLLBACK");
        }
    }
    answers
}

#[test]
fn each_role_may_do_at_the_target_what_it_may_do_at_the_source() {
    let mut moving = Move::new(newer_programs(), SCHEMA);
    let printed = moving.succeed(&[]);
    for named in ["joining any role (manager)", "refuses (io_combine_limit)"] {
        assert!(printed.contains(named), "{printed}");
    }
    assert_eq!(answers(&mut moving.pair.target), answers(&mut moving.pair.source));
    let settings = "SELECT rolconfig[1:2] FROM pg_roles WHERE rolname = 'clerk'";
    assert_eq!(run(&mut moving.pair.target, settings), run(&mut moving.pair.source, settings));
}

#[test]
fn row_security_holds_while_the_rows_are_copied() {
    // The outdated index keeps the import from getting beyond its copy.
    let schema = "CREATE ROLE clerk; CREATE TABLE notes (id int PRIMARY KEY);
        CREATE FUNCTION code(int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS 'BEGIN RETURN $1; END';
        CREATE UNIQUE INDEX by_code ON notes (code(id)); INSERT INTO notes VALUES (1), (2);
        CREATE OR REPLACE FUNCTION code(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN 0; END';
        GRANT SELECT ON notes TO clerk; ALTER TABLE notes ENABLE ROW LEVEL SECURITY;
        CREATE POLICY second ON notes USING (id = 2)";
    let mut moving = Move::new(programs(), schema);
    assert!(moving.fail(&[]).contains("by_code"));
    let seen = "SET LOCAL ROLE clerk; SELECT count(*) FROM notes";
    assert_eq!(run(&mut moving.pair.target, "SELECT count(*) FROM notes"), "2");
    assert_eq!(run(&mut moving.pair.target, seen), "0");
    run(&mut moving.pair.source, "DELETE FROM notes WHERE id = 1");
    moving.succeed(&[]);
    assert_eq!(run(&mut moving.pair.target, seen), "1");
}

#[test]
fn what_the_target_has_already_must_not_add_a_privilege() {
    let schema = "CREATE ROLE payroll; CREATE ROLE clerk; CREATE ROLE keeper;
        CREATE TABLE salaries (id int PRIMARY KEY); GRANT SELECT ON salaries TO payroll;
        ALTER TABLE salaries OWNER TO keeper";
    let mut moving = Move::new(programs(), schema);
    run(&mut moving.pair.target, "CREATE ROLE payroll; CREATE ROLE clerk; CREATE ROLE keeper");
    for (change, named, repair) in [
        ("ALTER ROLE keeper SUPERUSER", "keeper has SUPERUSER", "ALTER ROLE keeper NOSUPERUSER"),
        ("GRANT payroll TO clerk", "clerk gets more from payroll", "REVOKE payroll FROM clerk"),
        (
            "ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO clerk",
            "has default privileges",
            "ALTER DEFAULT PRIVILEGES REVOKE SELECT ON TABLES FROM clerk",
        ),
    ] {
        run(&mut moving.pair.target, change);
        let printed = moving.fail(&["--check"]);
        assert!(printed.contains(named), "{printed}");
        run(&mut moving.pair.target, repair);
    }
    moving.succeed(&["--check"]);
}
