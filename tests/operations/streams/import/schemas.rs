//! What the check passes is imported, cut over and rolled back, and what would harm is refused.

use std::path::PathBuf;

use tests::client::{Address, Client};
use tests::postgres::newer_programs;

use super::{Move, import, programs};
use crate::cluster::replication::{await_rows, refusal, run};
use crate::operations::streams::assert_equal;

const SCHEMA: &str = "
    CREATE SCHEMA app; ALTER DATABASE postgres SET search_path = app, public;
    CREATE TABLE app.prices (id serial PRIMARY KEY, amount int, of regclass);
    INSERT INTO app.prices (amount, of) VALUES (-1, 'app.prices');
    ALTER TABLE app.prices ADD CHECK (amount > 0) NOT VALID;
    CREATE TABLE doubles (n int, twice int GENERATED ALWAYS AS (n * 2) STORED);
    ALTER TABLE doubles REPLICA IDENTITY FULL; INSERT INTO doubles VALUES (1), (1), (2);
    CREATE TABLE batches (code text NOT NULL); CREATE UNIQUE INDEX by_code ON batches (code);
    ALTER TABLE batches REPLICA IDENTITY USING INDEX by_code; INSERT INTO batches VALUES ('a');
    CREATE TABLE events (year int, id int, batch text REFERENCES batches (code),
        PRIMARY KEY (year, id)) PARTITION BY LIST (year);
    CREATE TABLE events_old PARTITION OF events DEFAULT;
    CREATE TABLE events_new PARTITION OF events FOR VALUES IN (1) PARTITION BY HASH (id);
    CREATE TABLE events_0 PARTITION OF events_new FOR VALUES WITH (MODULUS 2, REMAINDER 0);
    CREATE TABLE events_1 PARTITION OF events_new FOR VALUES WITH (MODULUS 2, REMAINDER 1);
    INSERT INTO events SELECT i % 2, i, 'a' FROM generate_series(1, 40) i;
    SET check_function_bodies = off;
    CREATE FUNCTION app.counted() RETURNS bigint LANGUAGE sql AS 'SELECT count(*) FROM prices';
    CREATE VIEW later AS SELECT 0::bigint AS n; CREATE MATERIALIZED VIEW upper AS TABLE later;
    SET search_path = app, public; CREATE MATERIALIZED VIEW public.lower AS SELECT counted() AS n;
    CREATE OR REPLACE VIEW public.later AS TABLE lower;
    CREATE PUBLICATION feed FOR TABLE prices;
    CREATE TABLE public.log (id serial PRIMARY KEY, what text);
    CREATE FUNCTION public.log_ddl() RETURNS event_trigger LANGUAGE plpgsql
        AS 'BEGIN INSERT INTO public.log (what) VALUES (tg_tag); END';
    CREATE EVENT TRIGGER log_ddl ON ddl_command_end EXECUTE FUNCTION log_ddl();
    ALTER EVENT TRIGGER log_ddl ENABLE ALWAYS";
const TABLES: [&str; 5] = ["app.prices", "doubles", "batches", "events", "log"];
/// Changes that either side can take.
const WORK: &str = "
    INSERT INTO app.prices (amount, of) VALUES (5, 'events'); UPDATE doubles SET n = n + 1;
    DELETE FROM events WHERE id = (SELECT min(id) FROM events);
    INSERT INTO events SELECT 1, id + 100, 'a' FROM events;
    UPDATE events SET batch = NULL WHERE id % 3 = 0";

/// Runs `work` before the cutover and after it. Returns what the rollback prints.
fn there_and_back(moving: &mut Move, work: &str) -> String {
    moving.succeed(&[]);
    run(&mut moving.pair.source, work);
    moving.succeed(&[]);
    run(
        &mut moving.pair.source,
        "TRUNCATE batches, events; INSERT INTO batches VALUES ('a');
        INSERT INTO events SELECT i % 2, i FROM generate_series(1, 20) i",
    );
    moving.succeed(&["--cutover"]);
    let target = &mut moving.pair.target;
    assert_eq!(refusal(target, "INSERT INTO app.prices (amount) VALUES (0)").code, "23514");
    assert_eq!(run(target, "SELECT n FROM upper"), "2");
    assert_eq!(
        run(target, "SELECT tablename FROM pg_publication_tables WHERE pubname = 'feed'"),
        "prices"
    );
    run(&mut moving.pair.target, work);
    let printed = moving.succeed(&["--rollback"]);
    assert_eq!(run(&mut moving.pair.source, "SELECT n FROM upper"), "3");
    for side in [&mut moving.pair.source, &mut moving.pair.target] {
        run(side, "SET search_path = public");
    }
    assert_equal(&mut moving.pair.source, &mut moving.pair.target, &TABLES);
    printed
}

fn follows_back(programs: PathBuf, schema: &str, more_work: &str) {
    let mut moving = Move::new(programs, schema);
    let printed = there_and_back(&mut moving, &format!("{WORK}; {more_work}"));
    assert!(!printed.contains("Copied"), "{printed}");
    assert_eq!(run(&mut moving.pair.source, "SELECT count(*) FROM log"), "0");
}

#[test]
fn an_unusual_schema_of_postgresql_15_goes_there_and_back() {
    follows_back(programs(), SCHEMA, "");
}

#[test]
fn an_unusual_schema_of_postgresql_18_goes_there_and_back() {
    let temporal = "CREATE EXTENSION btree_gist; CREATE TABLE rates (id int, during daterange,
        n int, PRIMARY KEY (id, during WITHOUT OVERLAPS));
        INSERT INTO rates VALUES (1, '[2020-01-01,2021-01-01)', 0), (1, '[2021-01-01,)', 5)";
    // This version refreshes a view without the session's search path.
    let schema = format!("{temporal}; {}", SCHEMA.replace("FROM prices", "FROM app.prices"));
    follows_back(newer_programs(), &schema, "UPDATE rates SET n = n + 1");
}

#[test]
fn a_trigger_that_fires_on_replicas_acts_once_and_copied_rows_run_as_their_owner() {
    let audited = "CREATE ROLE keeper; CREATE TABLE audit (who text);
        ALTER TABLE audit REPLICA IDENTITY FULL;
        CREATE FUNCTION is_modest() RETURNS bool LANGUAGE plpgsql AS
            $$ BEGIN RETURN current_user = 'keeper'
                OR current_setting('session_replication_role') = 'origin'
                OR to_regnamespace('partita') IS NOT NULL; END $$;
        CREATE TABLE kept (id serial PRIMARY KEY CHECK (public.is_modest()));
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
            AS 'BEGIN INSERT INTO public.audit VALUES (''x''); RETURN NULL; END';
        CREATE TRIGGER note AFTER INSERT ON kept FOR EACH ROW EXECUTE FUNCTION note();
        ALTER TABLE kept ENABLE ALWAYS TRIGGER note, OWNER TO keeper, ENABLE ROW LEVEL SECURITY,
            FORCE ROW LEVEL SECURITY; INSERT INTO kept DEFAULT VALUES";
    let mut moving = Move::new(programs(), &format!("{audited}; {SCHEMA}"));
    let work = format!("{WORK}; INSERT INTO kept DEFAULT VALUES");
    let printed = there_and_back(&mut moving, &work);
    assert!(printed.contains("Copied 3 rows of public.kept back"), "{printed}");
    let state = "SELECT tgenabled, relforcerowsecurity, (SELECT count(*) FROM audit)
        FROM pg_trigger JOIN pg_class c ON c.oid = tgrelid WHERE tgname = 'note'";
    for side in [&mut moving.pair.source, &mut moving.pair.target] {
        assert_eq!(run(side, state), "A|t|3");
    }
}

#[test]
fn rows_may_keep_a_value_that_their_domain_no_longer_allows() {
    let schema = "CREATE DOMAIN short AS text;
        CREATE TABLE words (id int PRIMARY KEY, word short, uses int);
        INSERT INTO words VALUES (1, 'long', 0);
        ALTER DOMAIN short ADD CHECK (length(VALUE) < 3) NOT VALID";
    let (mut moving, update) = (Move::new(programs(), schema), "UPDATE words SET uses = uses + 1");
    moving.succeed(&[]);
    run(&mut moving.pair.source, update);
    moving.succeed(&["--cutover"]);
    assert_eq!(refusal(&mut moving.pair.target, "SELECT 'long'::short").code, "23514");
    run(&mut moving.pair.target, update);
    moving.succeed(&["--rollback"]);
    assert_eq!(refusal(&mut moving.pair.source, "SELECT 'long'::short").code, "23514");
    assert_eq!(run(&mut moving.pair.source, "TABLE words"), "1|long|2");
}

#[test]
fn functions_of_checks_and_indexes_get_the_search_path_of_the_database() {
    let schema = "CREATE SCHEMA app; ALTER DATABASE postgres SET search_path = app;
        SET search_path = app;
        CREATE FUNCTION half(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN $1 / 2; END';
        CREATE FUNCTION quarter(int) RETURNS int LANGUAGE plpgsql IMMUTABLE
            AS 'BEGIN RETURN half(half($1)); END';
        CREATE TABLE items (id int PRIMARY KEY CHECK (quarter(id) > 0));
        CREATE INDEX ON items (quarter(id)); INSERT INTO items VALUES (8)";
    let mut moving = Move::new(programs(), schema);
    moving.succeed(&[]);
    run(&mut moving.pair.source, "UPDATE items SET id = 12");
    moving.succeed(&["--cutover"]);
    assert_eq!(run(&mut moving.pair.target, "TABLE app.items"), "12");
}

#[test]
fn an_import_that_ends_without_a_cutover_leaves_a_usable_copy() {
    let mut moving = Move::new(programs(), SCHEMA);
    moving.succeed(&[]);
    run(&mut moving.pair.source, WORK);
    moving.succeed(&[]);
    moving.succeed(&["--rollback"]);
    let target = &mut moving.pair.target;
    assert_eq!(run(target, "INSERT INTO app.prices (amount) VALUES (1) RETURNING id"), "3");
    assert_eq!(run(target, "TABLE upper"), "2");
    run(target, "CREATE TABLE more ()");
    assert_eq!(run(target, "SELECT what FROM log"), "CREATE TABLE");
}

#[test]
fn tables_whose_changes_could_not_be_followed_are_refused() {
    let hashed = |name: &str, columns: &str| {
        format!(
            "CREATE TABLE {name} ({columns}) PARTITION BY HASH (id); CREATE TABLE {name}_0
            PARTITION OF {name} FOR VALUES WITH (MODULUS 1, REMAINDER 0);"
        )
    };
    let schema = format!(
        "CREATE TABLE derived (a int, b int GENERATED ALWAYS AS (a + 1) STORED PRIMARY KEY);
        CREATE TABLE virtual (a int, b int GENERATED ALWAYS AS (a + 1));
        ALTER TABLE virtual REPLICA IDENTITY FULL;
        {} ALTER TABLE keyless_0 REPLICA IDENTITY FULL;
        {} GRANT SELECT ON granted_0 TO PUBLIC;
        {} ALTER TABLE checked_0 ADD CHECK (id > 0)",
        hashed("keyless", "id int"),
        hashed("granted", "id int PRIMARY KEY"),
        hashed("checked", "id int PRIMARY KEY"),
    );
    let mut moving = Move::new(newer_programs(), &schema);
    let printed = moving.fail(&[]);
    for named in [
        "identifies their rows: public.derived.",
        "deletes fail: public.virtual.",
        "that of their table: public.keyless_0.",
        "at the target: public.granted_0, public.checked_0.",
    ] {
        assert!(printed.contains(named), "{named}: {printed}");
    }
    run(&mut moving.pair.source, "UPDATE virtual SET a = 1");
}

#[test]
fn rows_that_break_a_valid_constraint_are_found_by_the_check() {
    let most = |value: u32| {
        format!(
            "CREATE OR REPLACE FUNCTION most() RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
            RETURN CASE session_user WHEN 'postgres' THEN 9 ELSE {value} END; END $$"
        )
    };
    let schema = format!(
        "{}; CREATE DOMAIN small AS int CHECK (VALUE < most()); CREATE DOMAIN tiny AS small;
        CREATE TABLE parents (id int PRIMARY KEY CHECK (id < most()), size tiny);
        CREATE TABLE children (id int PRIMARY KEY CHECK (id < most()), of int REFERENCES parents)
            PARTITION BY LIST (id);
        CREATE TABLE children_rest PARTITION OF children DEFAULT;
        INSERT INTO parents VALUES (7, 7); SET session_replication_role = replica;
        INSERT INTO children VALUES (1, 2), (2, NULL); {}",
        most(9),
        most(5)
    );
    let mut moving = Move::new(programs(), &schema);
    let printed = moving.fail(&[]);
    for named in ["children_of_fkey", "parents_id_check", "small_check", "3 problem(s)"] {
        assert!(printed.contains(named), "{named}: {printed}");
    }
    run(&mut moving.pair.source, "DELETE FROM children WHERE id = 1; DELETE FROM parents");
    moving.succeed(&[]);
}

#[test]
fn checks_and_views_get_the_settings_of_the_database() {
    let schema = "ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'; SET timezone = 'Asia/Tokyo';
        ALTER DATABASE postgres SET intervalstyle = iso_8601;
        CREATE TABLE codes (code char(3) PRIMARY KEY); INSERT INTO codes VALUES ('a');
        CREATE TABLE sales (made timestamptz PRIMARY KEY, sold date CHECK (sold = made::date),
            took interval, code text REFERENCES codes);
        INSERT INTO sales VALUES ('2020-01-01 20:00+00', '2020-01-02', '1 hour');
        CREATE MATERIALIZED VIEW days AS
            SELECT made::date::text || ' ' || took::text AS line FROM sales";
    let mut moving = Move::new(programs(), schema);
    run(&mut moving.pair.source, "UPDATE sales SET code = 'a '");
    moving.succeed(&["--check"]);
    run(&mut moving.pair.source, "UPDATE sales SET code = NULL");
    moving.succeed(&[]);
    assert_eq!(run(&mut moving.pair.target, "TABLE days"), "2020-01-02 PT1H");
    moving.succeed(&["--cutover"]);
    assert_eq!(run(&mut moving.pair.target, "TABLE days"), "2020-01-02 PT1H");
    moving.succeed(&["--rollback"]);
    assert_eq!(run(&mut moving.pair.source, "TABLE days"), "2020-01-02 PT1H");
}

#[test]
fn the_check_finds_text_that_is_not_utf_8() {
    let create = "CREATE DATABASE bytes ENCODING SQL_ASCII LOCALE 'C' TEMPLATE template0";
    let moving = Move::new(programs(), create);
    let bytes = Address { database: "bytes".to_owned(), ..moving.pair.postgres.address().clone() };
    run(
        &mut Client::connect(&bytes).unwrap(),
        "CREATE TABLE words (word text PRIMARY KEY); INSERT INTO words VALUES (chr(233))",
    );
    let (has_succeeded, printed) = import(&moving.pair, &bytes.dsn(), &programs(), &["--check"]);
    assert!(!has_succeeded && printed.contains("public.words has text that is not"), "{printed}");
}

#[test]
fn the_check_names_what_is_left_out_and_refuses_to_be_a_synchronous_standby() {
    let schema = "CREATE ROLE clerk; COMMENT ON ROLE clerk IS 'sells';
        CREATE TABLE adopted (id int); ALTER EXTENSION plpgsql ADD TABLE adopted;
        ALTER ROLE postgres SET timezone = 'Asia/Tokyo'";
    let mut moving = Move::new(programs(), schema);
    run(&mut moving.pair.source, "ALTER SYSTEM SET synchronous_standby_names = 'ANY 1 (*)'");
    run(&mut moving.pair.source, "SELECT pg_reload_conf()");
    await_rows(&mut moving.pair.source, "SHOW synchronous_standby_names", "ANY 1 (*)");
    let printed = moving.fail(&["--check"]);
    assert!(printed.contains("sets one (Asia/Tokyo)"), "{printed}");
    for named in ["the database (clerk)", "rows (public.adopted)", "a synchronous standby"] {
        assert!(printed.contains(named), "{named}: {printed}");
    }
}
