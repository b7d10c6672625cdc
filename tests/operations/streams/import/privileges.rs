//! No role may do more at the target than at the source.

use tests::client::Client;
use tests::postgres::newer_programs;

use super::{Move, programs};
use crate::cluster::replication::run;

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

#[test]
fn objects_with_built_in_names_do_not_run_in_the_statements_of_the_command() {
    // An extension's objects stay at the source. The NOT VALID domain makes the rollback copy rows.
    let schema = "CREATE TABLE codes (code text PRIMARY KEY,
            tags int[] CHECK (cardinality(tags) < length(current_user)), of text REFERENCES codes);
        SET session_replication_role = replica; INSERT INTO codes VALUES ('a', '{1}', 'lost');
        CREATE DOMAIN short AS int; ALTER DOMAIN short ADD CHECK (VALUE < 9) NOT VALID;
        CREATE DOMAIN public.text AS varchar CHECK (false);
        CREATE FUNCTION cardinality(int[]) RETURNS int LANGUAGE sql AS 'SELECT 99';
        CREATE FUNCTION generate_series(int, bigint) RETURNS int LANGUAGE sql AS 'SELECT 1 / 0';
        ALTER EXTENSION plpgsql ADD DOMAIN public.text;
        ALTER EXTENSION plpgsql ADD FUNCTION public.cardinality(int[]);
        ALTER EXTENSION plpgsql ADD FUNCTION public.generate_series(int, bigint);
        ALTER DATABASE postgres SET search_path = public, pg_catalog";
    let mut moving = Move::new(programs(), schema);
    let printed = moving.fail(&["--check"]);
    assert!(printed.contains("break codes_of_fkey, although"), "{printed}");
    assert!(printed.contains("1 problem(s)"), "{printed}");
    run(&mut moving.pair.source, "UPDATE codes SET of = NULL");
    moving.succeed(&[]);
    moving.succeed(&["--cutover"]);
    run(&mut moving.pair.target, "UPDATE codes SET code = 'b'");
    let printed = moving.succeed(&["--rollback"]);
    assert!(printed.contains("Copied 1 rows of public.codes back"), "{printed}");
    assert_eq!(run(&mut moving.pair.source, "SELECT code FROM codes"), "b");
}

#[test]
fn the_check_resolves_no_name_to_another_roles_overload() {
    // The function needs the database's search path, so the first scan fails.
    let schema = "CREATE ROLE clerk; CREATE FUNCTION most() RETURNS int LANGUAGE sql AS 'SELECT 9';
        CREATE FUNCTION bound() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN most(); END';
        CREATE TABLE codes (id int PRIMARY KEY, tags int[] CHECK (cardinality(tags) < bound()));
        INSERT INTO codes VALUES (1, '{1}');
        CREATE OR REPLACE FUNCTION most() RETURNS int LANGUAGE sql AS 'SELECT 0';
        REVOKE CREATE ON SCHEMA public FROM PUBLIC; CREATE SCHEMA own AUTHORIZATION clerk;
        CREATE FUNCTION own.cardinality(int[]) RETURNS int LANGUAGE sql AS 'SELECT -1';
        ALTER FUNCTION own.cardinality(int[]) OWNER TO clerk";
    let mut moving = Move::new(programs(), schema);
    let printed = moving.fail(&["--check"]);
    assert!(printed.contains("break codes_tags_check, although"), "{printed}");
    run(&mut moving.pair.source, "ALTER DATABASE postgres SET search_path = own, public");
    let printed = moving.succeed(&["--check"]);
    assert!(printed.contains("seem to break codes_tags_check"), "{printed}");
    assert!(printed.contains("other roles can change: own."), "{printed}");
    let stale = "CREATE TABLE due (at timestamptz PRIMARY KEY CHECK (at >= now()));
        INSERT INTO due VALUES (now())";
    run(&mut moving.pair.source, stale);
    let printed = moving.fail(&["--check"]);
    assert!(printed.contains("break due_at_check, although"), "{printed}");
}
