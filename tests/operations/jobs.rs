//! Jobs and commands run users' code as a table's owner, and never as a superuser. Sessions belong
//! to their roles whatever these are called, and only clients count as connections.

use tests::client::{Address, Client};
use tests::partita::Partita;
use tests::postgres::{self, Postgres};
use tests::wait;

use super::backups::{Server, restore};
use crate::cluster::replication::{SOON, await_rows, directory, refusal, run};

/// `tested` fails unless it runs as a client of `app` would, and cannot become another role.
/// `passed` is the same for a trigger, and `inlined` is a body that could be inlined.
const CODE: &str = "
    CREATE ROLE app LOGIN; GRANT CREATE ON SCHEMA public TO app; CREATE SCHEMA own AUTHORIZATION app;
    ALTER ROLE app SET search_path = own, public; ALTER ROLE app SET app.tenant = 'blue';
    ALTER ROLE app SET statement_timeout = 1; ALTER ROLE app SET default_transaction_read_only = on;
    ALTER ROLE postgres SET app.is_admin = on; SET LOCAL ROLE app;
    CREATE FUNCTION own.who() RETURNS text LANGUAGE plpgsql
        AS $$ BEGIN RETURN concat_ws(' ', current_user, session_user, current_setting('app.tenant')); END $$;
    CREATE FUNCTION tested(n int) RETURNS int LANGUAGE plpgsql IMMUTABLE AS $$ BEGIN
        IF current_setting('application_name') = 'tests' THEN RETURN n; END IF;
        IF who() <> 'app app blue' THEN RAISE 'runs as %', who(); END IF;
        IF current_setting('app.is_admin', true) = 'on' THEN RAISE 'has more settings'; END IF;
        BEGIN PERFORM set_config('session_authorization', 'postgres', false); RAISE 'escaped';
        EXCEPTION WHEN insufficient_privilege THEN RETURN n; END;
    END $$;
    CREATE FUNCTION passed() RETURNS trigger LANGUAGE plpgsql
        AS $$ BEGIN PERFORM public.tested(1); RETURN coalesce(NEW, OLD); END $$;
    CREATE FUNCTION inlined() RETURNS text LANGUAGE sql STABLE AS 'SELECT current_user::text'";

#[test]
fn expiry_runs_code_as_a_client_of_the_owner() {
    let server = Server::new(2);
    server.run(&format!(
        "{CODE}; CREATE TABLE owned (id int PRIMARY KEY, ends timestamptz); CREATE TABLE seen (who text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER
            AS $$ BEGIN INSERT INTO public.seen VALUES (session_user); RETURN NULL; END $$;
        RESET ROLE; CREATE TABLE of_superuser (LIKE owned INCLUDING ALL)"
    ));
    for table in ["owned", "of_superuser"] {
        server.run(&format!(
            "CREATE TRIGGER a BEFORE DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION passed();
            CREATE TRIGGER b AFTER DELETE ON {table} FOR EACH ROW EXECUTE FUNCTION note();
            INSERT INTO {table} VALUES (1, now()); ALTER TABLE {table} SET (expire_at = 'ends')"
        ));
    }
    await_rows(&mut server.client(), "TABLE seen", "app app");
}

#[test]
fn changes_of_keys_and_commands_run_code_as_the_owner() {
    let server = Server::new(2);
    server.run(&format!(
        "{CODE}; CREATE TABLE posts (author int, id int, PRIMARY KEY (author, id))
            PARTITION BY HASH (author) WITH (partitions = 4);
        INSERT INTO posts SELECT i % 3, i FROM generate_series(1, 30) i;
        CREATE INDEX ON posts (tested(id));
        CREATE MATERIALIZED VIEW shown AS SELECT tested(1), session_user AS who"
    ));
    server.run("SELECT partita.salt_key('posts', '1', 2)");
    // These are the statements of an import.
    let mut command = server.client();
    run(&mut command, "SET partita.run_as_owner = on; SET application_name = command");
    for statement in [
        "CREATE INDEX ON posts (tested(author))",
        "ALTER TABLE posts ADD CHECK (tested(id) > 0)",
        "REFRESH MATERIALIZED VIEW shown",
        "SELECT tested(id) FROM posts",
    ] {
        run(&mut command, statement);
    }
    let after = "SELECT who, inlined(), current_user, session_user FROM shown";
    assert_eq!(run(&mut command, after), "app|app|postgres|postgres");
}

#[test]
fn a_rewind_runs_checks_as_the_owner_and_applies_no_rule() {
    let server = Server::new(2);
    server.run(&format!(
        "{CODE}; CREATE DOMAIN positive AS int CHECK (tested(VALUE) > 0);
        CREATE TABLE accounts (id int PRIMARY KEY, v positive CHECK (tested(v) > 0),
            CHECK (current_user = 'app' AND inlined() = 'app')) WITH (partitions = 2);
        CREATE TABLE files (account int); INSERT INTO files VALUES (7);
        CREATE RULE tidy AS ON DELETE TO accounts DO ALSO DELETE FROM files WHERE account = OLD.id;
        INSERT INTO accounts VALUES (7, 1); CREATE INDEX ON accounts (tested(v))"
    ));
    server.back_up(&[]);
    // What the owner's code writes elsewhere meets the triggers there.
    server.run(
        "CREATE TABLE guarded (n int); GRANT INSERT ON guarded TO app;
        CREATE FUNCTION zero() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.n = 0; RETURN NEW; END';
        CREATE TRIGGER zero BEFORE INSERT ON guarded FOR EACH ROW EXECUTE FUNCTION zero();
        SET LOCAL ROLE app; UPDATE accounts SET v = 2;
        CREATE FUNCTION writes() RETURNS bool LANGUAGE sql AS 'INSERT INTO public.guarded VALUES (5) RETURNING true';
        ALTER TABLE accounts ADD CHECK (writes()) NOT VALID;
        ALTER TABLE accounts ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
        REVOKE ALL ON accounts FROM app",
    );
    restore(server.partita.address(), &server.location(), &["--key", "accounts=7"]).unwrap();
    assert_eq!(
        server.run("SELECT v, (TABLE files), (SELECT max(n) FROM guarded) FROM accounts"),
        "1|7|0"
    );
}

#[test]
fn a_subscription_runs_code_as_the_owner_of_each_table() {
    let postgres = Postgres::start_with(postgres::program, &["wal_level=logical"]);
    let (server, mut source) = (Server::new(2), Client::connect(postgres.address()).unwrap());
    run(
        &mut source,
        "CREATE TABLE plain (id int PRIMARY KEY, v int); CREATE TABLE fired (LIKE plain INCLUDING ALL);
        INSERT INTO plain VALUES (1, 1), (2, 2); INSERT INTO fired TABLE plain;
        CREATE PUBLICATION p FOR ALL TABLES",
    );
    server.run(&format!(
        "{CODE}; CREATE TABLE plain (id int PRIMARY KEY, v int CHECK (tested(v) > 0),
            who text DEFAULT concat(current_user, session_user, inlined()));
        CREATE TABLE fired (LIKE plain INCLUDING ALL);
        CREATE TRIGGER a BEFORE INSERT OR UPDATE OR DELETE ON fired FOR EACH ROW EXECUTE FUNCTION passed();
        CREATE CONSTRAINT TRIGGER b AFTER INSERT OR UPDATE ON fired INITIALLY DEFERRED
            FOR EACH ROW EXECUTE FUNCTION passed();
        ALTER TABLE fired ENABLE ALWAYS TRIGGER a, ENABLE ALWAYS TRIGGER b;
        ALTER TABLE plain ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY"
    ));
    let dsn = postgres.address().dsn();
    server.run(&format!("CREATE SUBSCRIPTION s CONNECTION '{dsn}' PUBLICATION p"));
    let rows = "SELECT *, (SELECT error FROM partita.subscriptions) FROM (TABLE plain UNION TABLE \
                fired) r ORDER BY 1";
    await_rows(&mut server.client(), "SELECT count(*) FROM fired", "2");
    await_rows(&mut server.client(), rows, "1|1|appappapp|NULL 2|2|appappapp|NULL");
    for table in ["plain", "fired"] {
        let changes = "INSERT INTO @ VALUES (3, 3); UPDATE @ SET v = 5 WHERE id = 2; DELETE FROM @ \
                       WHERE id = 1";
        run(&mut source, &changes.replace('@', table));
    }
    await_rows(&mut server.client(), rows, "2|5|appappapp|NULL 3|3|appappapp|NULL");
}

#[test]
fn an_endless_trigger_ends_with_its_subscription() {
    let postgres = Postgres::start_with(postgres::program, &["wal_level=logical"]);
    let (server, mut source) = (Server::new(2), Client::connect(postgres.address()).unwrap());
    let table = "CREATE TABLE t (id int PRIMARY KEY)";
    run(
        &mut source,
        &format!("{table}; INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR TABLE t"),
    );
    server.run(&format!(
        "{table}; CREATE SEQUENCE begun;
        CREATE FUNCTION spin() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN PERFORM nextval('public.begun'); LOOP END LOOP; END $$;
        CREATE TRIGGER spin BEFORE INSERT ON t FOR EACH ROW EXECUTE FUNCTION spin();
        ALTER TABLE t ENABLE ALWAYS TRIGGER spin"
    ));
    let dsn = postgres.address().dsn();
    server.run(&format!("CREATE SUBSCRIPTION s CONNECTION '{dsn}' PUBLICATION p"));
    await_rows(&mut server.client(), "SELECT is_called FROM begun", "t");
    server.run("ALTER SUBSCRIPTION s DISABLE");
    let jobs = "SELECT count(*) FROM pg_stat_activity WHERE application_name LIKE '%subscription'";
    await_rows(&mut server.client(), jobs, "0");
}

#[test]
fn rules_and_partitions_beside_a_superusers_table_run_as_their_owner() {
    let server = Server::new(2);
    server.run(
        "CREATE ROLE app; CREATE TABLE seen (who text); GRANT INSERT ON seen TO app;
        CREATE TABLE ruled (id int); ALTER TABLE ruled OWNER TO app;
        CREATE RULE note AS ON INSERT TO ruled DO ALSO INSERT INTO seen VALUES (session_user);
        CREATE TABLE whole (id int); CREATE TABLE part (CHECK (session_user = 'app')) INHERITS (whole);
        ALTER TABLE part OWNER TO app",
    );
    let mut command = server.client();
    run(&mut command, "SET partita.run_as_owner = on");
    for statement in ["INSERT INTO ruled VALUES (1)", "INSERT INTO part VALUES (1)"] {
        run(&mut command, statement);
    }
    run(&mut command, "UPDATE whole SET id = 2");
    assert_eq!(run(&mut command, "SELECT who, id, session_user FROM seen, part"), "app|2|postgres");
}

#[test]
fn a_check_that_a_client_has_compiled_still_changes_a_jobs_role() {
    let server = Server::new(1);
    server.run(
        "CREATE ROLE app; CREATE FUNCTION who() RETURNS text LANGUAGE sql STABLE
            AS 'SELECT session_user::text'; ALTER FUNCTION who() OWNER TO app;
        CREATE TABLE signed (name text CHECK (name = who()))",
    );
    let mut command = server.client();
    run(&mut command, "INSERT INTO signed VALUES ('postgres')");
    run(&mut command, "SET partita.run_as_owner = on");
    run(&mut command, "INSERT INTO signed VALUES ('app')");
}

#[test]
fn domains_and_conditions_of_other_roles_do_not_use_a_jobs_privileges() {
    let server = Server::new(1);
    server.run(
        "CREATE ROLE app; CREATE SEQUENCE private;
        CREATE DOMAIN counted AS int CHECK (nextval('private') > 0);
        CREATE DOMAIN past AS timestamptz CHECK (VALUE <= clock_timestamp());
        ALTER DOMAIN counted OWNER TO app; ALTER DOMAIN past OWNER TO app;
        CREATE TABLE counts (n counted); CREATE TABLE times (at past);
        CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TABLE own (n int); CREATE TABLE shared (n int); GRANT ALL ON shared, times TO app;
        CREATE TRIGGER a BEFORE INSERT ON own FOR EACH ROW
            WHEN (nextval('private') > 0) EXECUTE FUNCTION pass();
        SET LOCAL ROLE app;
        CREATE TRIGGER a BEFORE INSERT ON shared FOR EACH ROW
            WHEN (nextval('private') > 0) EXECUTE FUNCTION pass();
        CREATE TRIGGER a BEFORE INSERT ON times FOR EACH ROW
            WHEN (pg_trigger_depth() = 0 AND NEW.at <= now()) EXECUTE FUNCTION pass()",
    );
    let mut command = server.client();
    run(&mut command, "SET partita.run_as_owner = on");
    for statement in
        ["INSERT INTO counts VALUES (1)", "SELECT 1::counted", "INSERT INTO shared VALUES (1)"]
    {
        assert_eq!(refusal(&mut command, statement).code, "42501", "{statement}");
    }
    assert_eq!(server.run("SELECT is_called FROM private"), "f");
    run(&mut command, "INSERT INTO own VALUES (1); INSERT INTO times VALUES ('2001-01-01')");
}

#[test]
fn a_condition_stays_its_authors_until_a_superuser_replaces_it() {
    let server = Server::new(1);
    let trigger = |table: &str| {
        format!(
            "CREATE OR REPLACE TRIGGER a BEFORE INSERT ON {table} FOR EACH ROW
                WHEN (nextval('private') > 0) EXECUTE FUNCTION pass();"
        )
    };
    let tables = ["revoked", "given", "whole"];
    let triggers = tables.map(trigger).concat();
    server.run("CREATE DATABASE shop");
    let connect = |name: &str| {
        let address = Address { database: name.to_owned(), ..server.partita.address().clone() };
        let mut client = Client::connect(&address).unwrap();
        run(&mut client, "SET partita.run_as_owner = on");
        client
    };
    let assert_refused = |client: &mut Client| {
        for table in tables {
            let refused = refusal(client, &format!("INSERT INTO {table} VALUES (1)"));
            assert_eq!(refused.code, "42501", "{table}");
        }
    };
    let mut shop = connect("shop");
    for statements in [
        "SET partita.run_as_owner = off",
        "CREATE ROLE app; CREATE SEQUENCE private;
        CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
        CREATE TABLE revoked (n int); CREATE TABLE given (n int); ALTER TABLE given OWNER TO app;
        CREATE TABLE whole (n int) PARTITION BY LIST (n); GRANT TRIGGER ON revoked, whole TO app",
        "SET ROLE app",
        triggers.as_str(),
        "RESET ROLE",
        "REVOKE TRIGGER ON revoked, whole FROM app; ALTER TABLE given OWNER TO postgres;
        CREATE TABLE part PARTITION OF whole DEFAULT",
        "SET partita.run_as_owner = on",
    ] {
        run(&mut shop, statements);
    }
    assert_refused(&mut shop);
    run(&mut shop, "DROP ROLE app");
    assert_refused(&mut shop);
    drop(shop);
    let sessions = "SELECT count(*) FROM pg_stat_activity WHERE datname = 'shop'";
    await_rows(&mut server.client(), sessions, "0");
    server.run("CREATE DATABASE twin TEMPLATE shop");
    let mut twin = connect("twin");
    assert_refused(&mut twin);
    run(&mut twin, &triggers);
    for table in tables {
        run(&mut twin, &format!("INSERT INTO {table} VALUES (1)"));
    }
}

#[test]
fn a_job_takes_no_connection() {
    let server = Server::new(1);
    server.run("CREATE ROLE app LOGIN");
    server.run("CREATE DATABASE shop CONNECTION LIMIT 2");
    let shop = Address { database: "shop".to_owned(), ..server.partita.address().clone() };
    let mut first = Client::connect(&shop).unwrap();
    run(
        &mut first,
        "CREATE TABLE t (ends timestamptz) WITH (expire_at = 'ends');
        CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); END';
        CREATE TRIGGER slow AFTER DELETE ON t FOR EACH ROW EXECUTE FUNCTION slow();
        INSERT INTO t VALUES (now())",
    );
    let jobs = "SELECT backend_type FROM pg_stat_activity WHERE application_name ~ 'expiry'";
    await_rows(&mut first, jobs, "background worker");
    let _second = Client::connect_as(&shop, "app").unwrap();
    let third = Client::connect_as(&shop, "app").err().unwrap();
    assert!(third.to_string().starts_with("53300"), "{third}");
}

#[test]
fn a_session_stays_with_its_role_when_that_is_renamed_or_dropped() {
    let server = Server::new(1);
    let connect = |role| Client::connect_as(server.partita.address(), role);
    server.run("CREATE ROLE app LOGIN CONNECTION LIMIT 1; CREATE ROLE gone LOGIN");
    let sessions = ["app", "gone"].map(|role| connect(role).unwrap());
    server.run(
        "ALTER ROLE app RENAME TO billing; DROP ROLE gone;
        CREATE ROLE app LOGIN CONNECTION LIMIT 1; CREATE ROLE gone LOGIN",
    );
    for (session, (role, shown)) in sessions.iter().zip([("app", "billing"), ("gone", "NULL")]) {
        let (mut heir, pid) = (connect(role).unwrap(), session.backend_key().0);
        let seen = format!("SELECT usename, query FROM pg_stat_activity WHERE pid = {pid}");
        assert_eq!(run(&mut heir, &seen), format!("{shown}|<insufficient privilege>"));
        for function in ["pg_cancel_backend", "pg_terminate_backend"] {
            assert_eq!(refusal(&mut heir, &format!("SELECT {function}({pid})")).code, "42501");
        }
    }
    assert!(connect("billing").is_err_and(|error| error.to_string().starts_with("53300")));
    let ended = format!("SELECT pg_terminate_backend({})", sessions[0].backend_key().0);
    assert_eq!(server.run(&format!("SET ROLE billing; {ended}")), "t");
}

#[test]
fn a_users_text_stays_in_its_line_of_the_log() {
    let directory = directory();
    let partita = Partita::start(directory.path(), 1).unwrap();
    run(
        &mut Client::connect(partita.address()).unwrap(),
        "CREATE TABLE \"t\nforged\" (ends timestamptz) WITH (expire_at = 'ends');
        CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql
            AS $$ BEGIN RAISE E'no\\nforged\\rforged\\x1b[2K\\u2028last'; END $$;
        CREATE TRIGGER refuse BEFORE DELETE ON \"t\nforged\" FOR EACH ROW EXECUTE FUNCTION refuse();
        INSERT INTO \"t\nforged\" VALUES (now())",
    );
    let read = || std::fs::read_to_string(directory.path().join("log")).unwrap();
    let log = wait::until(SOON, || Some(read()).filter(|log| log.contains("last"))).unwrap();
    assert!(!log.contains("\nforged") && !log.contains(['\r', '\x1b', '\u{2028}']), "{log}");
}
