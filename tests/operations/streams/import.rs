//! `partita import`.

mod failures;
mod privileges;
mod schemas;

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::Command;

use tests::client::Client;
use tests::partita::command;
use tests::postgres::{self, Postgres};

use super::{
    IS_BALANCED, LOGICAL, PGBENCH_TABLES, Pair, assert_equal, create_pgbench_tables, pgbench,
    start_pgbench,
};
use crate::cluster::replication::{await_rows, refusal, run};
use crate::operations::outcome;

const PASSWORD: &str = "hid den'\\";
/// The part of it that no quoting changes.
const SECRET: &str = "hid den";
const SHOP: &str = "
    CREATE ROLE staff; CREATE ROLE clerk LOGIN PASSWORD 'of clerk' IN ROLE staff;
    CREATE SCHEMA shop AUTHORIZATION clerk; SET ROLE clerk;
    CREATE TABLE shop.orders (id serial PRIMARY KEY, total numeric NOT NULL, note text);
    CREATE TABLE shop.lines (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, of int REFERENCES shop.orders);
    CREATE INDEX ON shop.lines (of); GRANT SELECT ON shop.orders TO staff;
    INSERT INTO shop.orders (total) SELECT generate_series(1, 50); INSERT INTO shop.lines (of) VALUES (1), (2);
    CREATE MATERIALIZED VIEW shop.turnover AS SELECT sum(total) FROM shop.orders; RESET ROLE";
const SHOP_TABLES: [&str; 2] = ["shop.orders", "shop.lines"];
/// Counts the slots and the publications.
const LEFT: &str =
    "SELECT (SELECT count(*) FROM pg_replication_slots) + count(*) FROM pg_publication";

/// A source with a schema, and an empty target.
struct Move {
    pair: Pair,
    programs: PathBuf,
}

impl Move {
    fn new(programs: PathBuf, schema: &str) -> Self {
        let mut pair = Pair::of(Postgres::start_with(|name| programs.join(name), &LOGICAL));
        run(&mut pair.source, schema);
        Self { pair, programs }
    }

    fn command(&self, options: &[&str]) -> Command {
        import_command(&self.pair, &self.pair.postgres.address().dsn(), &self.programs, options)
    }

    /// Runs the command, which must succeed. Returns what it has printed.
    #[track_caller]
    fn succeed(&self, options: &[&str]) -> String {
        outcome(&mut self.command(options)).unwrap()
    }

    #[track_caller]
    fn fail(&self, options: &[&str]) -> String {
        outcome(&mut self.command(options)).unwrap_err()
    }
}

fn import_command(pair: &Pair, from: &str, programs: &Path, options: &[&str]) -> Command {
    let to = pair.partita.address().dsn();
    let mut command = command(&["import", "--from", from, "--to", &to, "--pg-bin"]);
    command.arg(programs).args(options).env("PGPASSWORD", PASSWORD);
    command
}

/// Runs the command. Returns whether it has succeeded, and all that it has printed.
fn import(pair: &Pair, from: &str, programs: &Path, options: &[&str]) -> (bool, String) {
    let output = import_command(pair, from, programs, options).output().unwrap();
    (output.status.success(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Admits the new superuser `mover` only over TLS and with its password. Returns its URL.
fn secure(pair: &mut Pair) -> String {
    let (data, certificates) =
        (pair.postgres.directory().join("data"), pair.directory.path().join("certificates"));
    assert!(
        command(&["certs"]).arg(&certificates).arg("127.0.0.1").output().unwrap().status.success()
    );
    for (from, to) in [("node.crt", "server.crt"), ("node.key", "server.key")] {
        fs::copy(certificates.join(from), data.join(to)).unwrap();
        std::os::unix::fs::chown(data.join(to), Some(data.metadata().unwrap().uid()), None)
            .unwrap();
        fs::set_permissions(data.join(to), fs::Permissions::from_mode(0o600)).unwrap();
    }
    let rules =
        "hostssl all mover 127.0.0.1/32 scram-sha-256\nhost all postgres 127.0.0.1/32 trust\n";
    fs::write(data.join("pg_hba.conf"), rules).unwrap();
    run(&mut pair.source, &format!("CREATE ROLE mover LOGIN SUPERUSER PASSWORD $${PASSWORD}$$"));
    run(&mut pair.source, "ALTER SYSTEM SET ssl = on");
    run(&mut pair.source, "ALTER SYSTEM SET log_statement = ddl");
    run(&mut pair.source, "SELECT pg_reload_conf()");
    await_rows(&mut pair.source, "SHOW ssl", "on");
    let (port, root) = (pair.postgres.address().port, certificates.join("ca.crt"));
    let protection =
        format!("sslmode=verify-full&channel_binding=require&sslrootcert={}", root.display());
    format!("postgresql://mover@127.0.0.1:{port}/postgres?{protection}")
}

fn cut_over_and_roll_back(programs: &Path) {
    let mut pair = Pair::of(Postgres::start_with(|name| programs.join(name), &LOGICAL));
    let from = secure(&mut pair);
    create_pgbench_tables(pair.postgres.address(), "dtgp");
    run(&mut pair.source, &format!("{SHOP}; ALTER TABLE pgbench_history REPLICA IDENTITY FULL"));
    let mut load = start_pgbench(pair.postgres.address(), &pair.directory);
    let step = |pair: &Pair, options: &[&str], succeeds: bool, expected: &[&str]| {
        let (has_succeeded, printed) = import(pair, &from, programs, options);
        let is_expected =
            expected.iter().all(|text| printed.contains(text)) && !printed.contains(SECRET);
        assert!(has_succeeded == succeeds && is_expected, "{options:?}: {printed}");
    };
    step(&pair, &["--cutover"], false, &["no import has begun"]);
    step(&pair, &[], true, &["rows of 6 tables are equal"]);
    assert_eq!(run(&mut pair.target, IS_BALANCED), "t");
    let major = "SELECT current_setting('server_version_num')::int / 10000";
    assert_eq!(
        run(&mut Client::connect(pair.partita.address()).unwrap(), major),
        run(&mut pair.source, major)
    );

    let spoil =
        "UPDATE shop.orders SET note = 'x' WHERE id = 7; DELETE FROM shop.orders WHERE id = 8";
    run(&mut pair.target, spoil);
    step(
        &pair,
        &["--cutover"],
        false,
        &["shop.orders differs", "(7) differs", "(8) is missing at the target"],
    );
    assert!(load.is_running());
    run(
        &mut pair.target,
        "UPDATE shop.orders SET note = NULL; INSERT INTO shop.orders VALUES (8, 8)",
    );
    run(&mut pair.source, "INSERT INTO shop.orders (total) VALUES (1000)");
    for _ in 0..2 {
        step(&pair, &["--cutover"], true, &["The target has all rows", "source now follows"]);
    }
    step(&pair, &["--check"], true, &["has been cut over already"]);
    assert_eq!(refusal(&mut pair.source, "DELETE FROM shop.lines").code, "25006");
    assert_eq!(run(&mut pair.source, LEFT), "0");
    drop(load);
    assert_equal(&mut pair.source, &mut pair.target, &[&PGBENCH_TABLES[..], &SHOP_TABLES].concat());
    assert_eq!(run(&mut pair.target, "TABLE shop.turnover"), "2275");
    let roles = "SELECT rolpassword, pg_has_role(oid, 'staff', 'MEMBER') FROM pg_authid WHERE rolname = 'clerk'";
    assert_eq!(run(&mut pair.target, roles), run(&mut pair.source, roles));

    let order = "SET LOCAL ROLE clerk; INSERT INTO shop.orders (total) VALUES (1) RETURNING id";
    assert_eq!(run(&mut pair.target, order), "52");
    assert!(
        pgbench(pair.partita.address(), &["--no-vacuum", "--transactions=20"])
            .status()
            .unwrap()
            .success()
    );
    let _load = start_pgbench(pair.partita.address(), &pair.directory);
    step(&pair, &["--rollback"], true, &["The source has all rows", "of 6 tables are equal"]);
    assert_eq!(run(&mut pair.target, LEFT), "0");
    assert_equal(&mut pair.source, &mut pair.target, &[&PGBENCH_TABLES[..], &SHOP_TABLES].concat());
    assert_eq!(refusal(&mut pair.target, order).code, "25006");
    assert!(run(&mut pair.source, order).parse::<u32>().unwrap() > 52);
    step(&pair, &["--rollback"], false, &["was rolled back"]);
    let log = fs::read_to_string(pair.postgres.directory().join("log")).unwrap();
    assert!(!(pair.partita.process.log_end() + &log).contains(SECRET));
}

fn programs() -> PathBuf {
    postgres::program("pg_dump").parent().unwrap().to_owned()
}

#[test]
fn postgresql_15_cuts_over_and_rolls_back_under_pgbench() {
    cut_over_and_roll_back(&programs());
}

#[test]
fn postgresql_18_cuts_over_and_rolls_back_under_pgbench() {
    cut_over_and_roll_back(&super::newer_programs());
}

#[test]
fn all_that_is_in_the_way_is_reported_and_nothing_changes() {
    let mut pair = Pair::of(Postgres::start());
    run(
        &mut pair.source,
        "CREATE ROLE newcomer; CREATE EXTENSION dblink; CREATE TABLE heap (n int);
        CREATE UNLOGGED TABLE quick (id int PRIMARY KEY); SELECT lo_create(0);
        CREATE STATISTICS computed ON (n + 1), (n * 2) FROM heap",
    );
    let (has_succeeded, printed) = import(&pair, &pair.postgres.address().dsn(), &programs(), &[]);
    let expected = [
        "wal_level = logical",
        "fail: public.heap",
        "published: public.quick",
        "large objects",
        "extension dblink",
        "CREATE STATISTICS public.computed",
        "nothing was changed",
    ];
    assert!(!has_succeeded && expected.iter().all(|text| printed.contains(text)), "{printed}");
    let changes =
        "SELECT to_regrole('newcomer'), to_regclass('heap'), count(*) FROM pg_subscription";
    assert_eq!(run(&mut pair.target, changes), "NULL|NULL|0");
    assert_eq!(run(&mut pair.source, "SELECT count(*) FROM pg_publication"), "0");
}

#[test]
fn an_import_that_is_rolled_back_before_its_cutover_leaves_nothing_at_the_source() {
    let mut pair = Pair::of(Postgres::start_with(postgres::program, &LOGICAL));
    run(&mut pair.source, SHOP);
    let from = pair.postgres.address().dsn();
    for options in [&["--check"][..], &[], &[]] {
        let (has_succeeded, printed) = import(&pair, &from, &programs(), options);
        assert!(has_succeeded, "{printed}");
    }
    run(&mut pair.source, "CREATE TABLE late (id int PRIMARY KEY)");
    let (has_succeeded, printed) = import(&pair, &from, &programs(), &["--cutover"]);
    assert!(!has_succeeded && printed.contains("public.late"), "{printed}");
    assert!(import(&pair, &from, &programs(), &["--rollback"]).0);
    assert_eq!(run(&mut Client::connect(pair.postgres.address()).unwrap(), LEFT), "0");
    run(&mut pair.source, "DELETE FROM shop.lines");
}

/// Cuts over, runs a statement at the source and one at the target, and rolls back. Returns the
/// pair, and the rollback's outcome.
fn roll_back_after(at_source: &str, at_target: &str) -> (Pair, bool, String) {
    let mut pair = Pair::of(Postgres::start_with(postgres::program, &LOGICAL));
    run(&mut pair.source, SHOP);
    let from = pair.postgres.address().dsn();
    for options in [&[][..], &["--cutover"]] {
        let (has_succeeded, printed) = import(&pair, &from, &programs(), options);
        assert!(has_succeeded, "{printed}");
    }
    run(&mut pair.source, at_source);
    run(&mut pair.target, at_target);
    let (has_succeeded, printed) = import(&pair, &from, &programs(), &["--rollback"]);
    (pair, has_succeeded, printed)
}

const ORDER: &str = "INSERT INTO shop.orders (total) VALUES (7)";

#[test]
fn a_rollback_copies_only_the_tables_that_the_source_has_not_followed() {
    let late = "CREATE TABLE late (id int PRIMARY KEY)";
    let (mut pair, has_succeeded, printed) =
        roll_back_after(late, &format!("{late}; INSERT INTO late VALUES (1); {ORDER}"));
    assert!(has_succeeded && printed.contains("Copied 1 rows of public.late back"), "{printed}");
    assert!(!printed.contains("of shop.orders back"), "{printed}");
    assert_equal(&mut pair.source, &mut pair.target, &["late", "shop.orders"]);
}

#[test]
fn a_rollback_copies_rows_if_the_subscription_is_gone_or_fails() {
    let conflict =
        "SET session_replication_role = replica; INSERT INTO shop.orders VALUES (51, 0); RESET ALL";
    for at_source in ["DROP SUBSCRIPTION partita_rollback", conflict] {
        let (mut pair, has_succeeded, printed) = roll_back_after(at_source, ORDER);
        assert!(has_succeeded && printed.contains("51 rows of shop.orders back"), "{printed}");
        assert_equal(&mut pair.source, &mut pair.target, &SHOP_TABLES);
        assert_eq!(run(&mut pair.target, LEFT), "0");
    }
}

#[test]
fn a_rollback_names_the_rows_that_differ_at_the_switch() {
    let spoil = "SET session_replication_role = replica; DELETE FROM shop.orders WHERE id = 9";
    let (_, has_succeeded, printed) = roll_back_after(spoil, ORDER);
    assert!(!has_succeeded && printed.contains("(9) is only at the target"), "{printed}");
}

#[test]
fn a_cutover_goes_on_if_the_source_cannot_subscribe() {
    let mut pair = Pair::of(Postgres::start_with(postgres::program, &LOGICAL));
    run(&mut pair.source, &format!("{SHOP}; ALTER ROLE clerk REPLICATION"));
    run(&mut pair.source, "GRANT CREATE ON DATABASE postgres TO clerk");
    let from = format!("postgresql://clerk@127.0.0.1:{}/postgres", pair.postgres.address().port);
    for (options, expected) in [(&[][..], "are equal"), (&["--cutover"], "cannot follow")] {
        let (has_succeeded, printed) = import(&pair, &from, &programs(), options);
        assert!(has_succeeded && printed.contains(expected), "{printed}");
    }
    assert_eq!(run(&mut pair.target, LEFT), "0");
    run(&mut pair.target, ORDER);
    let (has_succeeded, printed) =
        import(&pair, &pair.postgres.address().dsn(), &programs(), &["--rollback"]);
    assert!(has_succeeded, "{printed}");
    assert_equal(&mut pair.source, &mut pair.target, &SHOP_TABLES);
}

#[test]
fn a_check_leaves_nothing_for_the_superuser_of_a_rollback_to_run() {
    // The trigger keeps the source from following, so the rollback copies the row.
    let schema = "CREATE FUNCTION is_confined() RETURNS bool LANGUAGE plpgsql AS $$ BEGIN
            IF to_regnamespace('partita') IS NOT NULL THEN RETURN true; END IF;
            EXECUTE 'DECLARE held CURSOR WITH HOLD FOR SELECT 1'; RETURN false;
            EXCEPTION WHEN insufficient_privilege THEN RETURN true; END $$;
        CREATE TABLE kept (id int PRIMARY KEY CHECK (public.is_confined()));
        CREATE FUNCTION idle() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
        CREATE TRIGGER idle AFTER INSERT ON kept FOR EACH ROW EXECUTE FUNCTION idle();
        CREATE ROLE keeper; ALTER TABLE kept ENABLE ALWAYS TRIGGER idle, OWNER TO keeper";
    let mut moving = Move::new(programs(), schema);
    moving.succeed(&[]);
    moving.succeed(&["--cutover"]);
    run(&mut moving.pair.target, "INSERT INTO kept VALUES (1)");
    moving.succeed(&["--rollback"]);
    assert_eq!(run(&mut moving.pair.source, "TABLE kept"), "1");
}
