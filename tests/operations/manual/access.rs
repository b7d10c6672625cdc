//! The table in docs/operate/security.md of who may see and do what: it has every view and function
//! of the schema `partita`, every route and query of the console, and a server behaves as it says.
//!
//! All confidential values here contain [`SECRET`], which is looked for in each answer.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use tests::client::{Address, Client, ClientError};
use tests::nodes::client_port;
use tests::partita::{Partita, command};
use tests::wait;

use super::reference::{defined_functions, quoted, rows, source};
use super::{captures, read};
use crate::operations::curl;

const SECRET: &str = "classified";
/// The table's columns after "no login".
const ROLES: [&str; 5] = ["stranger", "restricted", "reader", "keeper", "chief"];
/// For the load to be sampled.
const LIMIT: Duration = Duration::from_secs(120);
/// Answers to a caller with the privilege, but with a number, a request or a region that names
/// nothing.
const BAD_ARGUMENT: [&str; 3] = ["42704", "22023", "55000"];

/// The UPDATE loses an index entry, by a fail point, for `partita.verify_index` to show.
const SETUP: &str = "
    ALTER ROLE chief SUPERUSER; GRANT CREATE ON SCHEMA public TO keeper; SET ROLE keeper;
    CREATE TABLE ranged (k text PRIMARY KEY, v text, w text) PARTITION BY RANGE (k)
        SPLIT AT VALUES (('classified 1'));
    ALTER TABLE ranged SPLIT AT VALUES (('classified 2'));
    CREATE INDEX damaged ON ranged (v) WITH (scope = global, maintenance = sync);
    INSERT INTO ranged VALUES ('classified', 'a'); UPDATE ranged SET v = 'b';
    CREATE TABLE hashed (k text, n int, PRIMARY KEY (k, n)) PARTITION BY HASH (k)
        WITH (partitions = 2);
    INSERT INTO hashed VALUES ('classified too', 1);
    SELECT partita.salt_key('hashed', 'classified', 2); CREATE TABLE words (word text);
    CREATE MATERIALIZED VIEW numbers WITH (maintenance = async) AS SELECT word::int FROM words;
    INSERT INTO words VALUES ('classified');
    ALTER TABLE ranged ENABLE ROW LEVEL SECURITY; ALTER TABLE hashed ENABLE ROW LEVEL SECURITY;
    GRANT SELECT ON ranged, hashed TO reader, restricted; RESET ROLE; ALTER ROLE reader BYPASSRLS;
    CREATE SUBSCRIPTION failing CONNECTION 'host=/classified' PUBLICATION p WITH (connect = false);
    ALTER SUBSCRIPTION failing ENABLE";

/// The cells of each view (`partita.x`), function (`partita.x()`), route (`/x`) and query (`x`).
fn table() -> BTreeMap<String, Vec<String>> {
    let mut table = BTreeMap::new();
    for row in rows(&read("docs/operate/security.md"), "view, function or route") {
        let cells: Vec<String> = row[1..ROLES.len() + 2].iter().map(ToString::to_string).collect();
        for name in quoted(row[0]) {
            assert!(table.insert(name.clone(), cells.clone()).is_none(), "{name} is there twice");
        }
    }
    table
}

#[test]
fn the_table_has_every_view_function_route_and_query() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let sql = "SELECT 'partita.' || relname FROM pg_class \
               WHERE relnamespace = 'partita'::regnamespace";
    let views = Client::connect(server.address()).unwrap().execute(sql).unwrap().rows;
    let mut product: BTreeSet<String> = views.into_iter().flatten().flatten().collect();
    let name = |signature: &String| format!("{}()", signature.split_once('(').unwrap().0);
    product.extend(defined_functions().iter().map(name));
    product.extend(captures(r#"\(\s*"(/[^"]*)","#, &source("server/console/src")));
    product.extend(captures(r"\n-- name: (\S+)", &read("server/console/page/queries.sql")));

    let page: BTreeSet<String> = table().into_keys().collect();
    let (missing, surplus) = (&product - &page, &page - &product);
    assert!(missing.is_empty(), "docs/operate/security.md does not say who may use {missing:?}");
    assert!(
        surplus.is_empty(),
        "docs/operate/security.md has {surplus:?}, which the product lacks"
    );
}

#[test]
fn each_role_may_see_and_do_what_the_table_says() {
    let directory = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::new(directory.path());
    for (name, expected) in table() {
        let mut found = Vec::new();
        wait::until(LIMIT, || {
            found = fixture.cells(&name);
            // What follows the load has nothing to show before that is sampled, nor long after.
            let mut pairs =
                found.iter().zip(&expected).filter(|(found, cell)| **found != cell.as_str());
            let is_idle =
                found != expected && pairs.all(|(found, cell)| *found == "yes" && cell == "values");
            if is_idle {
                fixture.load();
            }
            (!is_idle).then_some(())
        });
        assert_eq!(found, expected, "{name} without a login, and for {ROLES:?}");
    }
}

#[test]
fn a_copy_of_a_template_runs_no_function_and_has_its_index_entries() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    let setup = "CREATE FUNCTION noted(v int) RETURNS int LANGUAGE plpgsql IMMUTABLE \
                 AS $$ BEGIN RAISE NOTICE 'called'; RETURN abs(v); END $$; \
                 CREATE TABLE t (v int); CREATE UNIQUE INDEX ON t (noted(v)); \
                 INSERT INTO t VALUES (1)";
    client.execute(setup).unwrap();
    assert!(!client.take_notices().is_empty());
    client.execute("CREATE DATABASE copied TEMPLATE postgres").unwrap();
    assert!(client.take_notices().is_empty());

    let address = Address { database: "copied".to_owned(), ..server.address().clone() };
    let twice = Client::connect(&address).unwrap().execute("INSERT INTO t VALUES (-1)");
    assert!(matches!(twice, Err(ClientError::Server(error)) if error.code == "23505"));
}

#[test]
fn the_rows_of_a_copied_template_name_the_objects_of_the_copy() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    let setup = "CREATE TABLE t (v int); \
                 CREATE TABLE named (r regclass PRIMARY KEY, ty regtype UNIQUE, more regclass[]); \
                 INSERT INTO named VALUES ('t', 't', ARRAY['named'::regclass, 'pg_class'])";
    client.execute(setup).unwrap();
    let nested = "CREATE TYPE part AS (b bytea, r regclass); CREATE TYPE whole AS (parts part[]); \
                  CREATE TABLE nested AS SELECT ROW(ARRAY[('x', 't')::part])::whole AS w";
    client.execute(nested).unwrap();
    client.execute("CREATE DATABASE copied TEMPLATE postgres").unwrap();

    let address = Address { database: "copied".to_owned(), ..server.address().clone() };
    let query = "SELECT ((w).parts[1]).r::text FROM nested";
    assert_eq!(Client::connect(&address).unwrap().value(query).unwrap().as_deref(), Some("t"));
    let query = "SELECT ty::text || more[1]::text || more[2]::text FROM named \
                 WHERE r = 't'::regclass";
    let found = Client::connect(&address).unwrap().value(query).unwrap();
    assert_eq!(found.as_deref(), Some("tnamedpg_class"));
}

#[test]
fn a_copy_of_a_template_keeps_texts_that_look_like_constants() {
    let directory = tempfile::tempdir().unwrap();
    let server = Partita::start(directory.path(), 1).unwrap();
    let mut client = Client::connect(server.address()).unwrap();
    client.execute("CREATE TABLE t (v int)").unwrap();
    let oid = client.value("SELECT 't'::regclass::oid").unwrap().unwrap();
    let text = format!("'{oid}'::regclass");
    let setup = [
        format!("COMMENT ON TABLE t IS $${text}$$"),
        format!("CREATE TYPE label AS ENUM ($${text}$$)"),
        format!("CREATE FUNCTION f() RETURNS text LANGUAGE sql AS $f$SELECT $${text}$$::text$f$"),
        format!("ALTER TABLE t ADD said text DEFAULT $${text}$$"),
        format!("CREATE VIEW shown AS SELECT {text} AS r"),
        format!("CREATE FUNCTION named() RETURNS regclass LANGUAGE sql RETURN {text}"),
        "INSERT INTO t VALUES (1)".to_owned(),
        "CREATE DATABASE copied TEMPLATE postgres".to_owned(),
    ];
    for statement in &setup {
        client.execute(statement).unwrap();
    }

    let address = Address { database: "copied".to_owned(), ..server.address().clone() };
    let mut copy = Client::connect(&address).unwrap();
    for query in [
        "SELECT obj_description('t'::regclass, 'pg_class')",
        "SELECT enum_first(NULL::label)::text",
        "SELECT f()",
        "SELECT said FROM t",
    ] {
        assert_eq!(copy.value(query).unwrap().as_deref(), Some(text.as_str()), "{query}");
    }
    for query in ["SELECT r::text FROM shown", "SELECT named()::text"] {
        assert_eq!(copy.value(query).unwrap().as_deref(), Some("t"), "{query}");
    }
}

struct Fixture {
    _server: Partita,
    client: Client,
    port: u16,
    /// For each role, that of its console session.
    tokens: Vec<String>,
    signatures: BTreeSet<String>,
}

impl Fixture {
    fn new(directory: &Path) -> Self {
        let (port, fault) = (client_port(), [("PARTITA_FAIL_POINT", "index.entry_lost")]);
        let server =
            Partita::start_with(directory, &["--http", &port.to_string()], &fault).unwrap();
        let mut client = Client::connect(server.address()).unwrap();
        for role in ROLES {
            client.execute(&format!("CREATE ROLE {role} LOGIN PASSWORD 'word'")).unwrap();
        }
        for sql in SETUP.split(';') {
            client.execute(sql).unwrap();
        }
        let mut backup = command(&["backup", "--to", directory.join(SECRET).to_str().unwrap()]);
        let taken = backup.env("PARTITA_URL", server.address().dsn()).output().unwrap();
        assert!(taken.status.success(), "{taken:?}");
        let signatures = defined_functions();
        let mut fixture = Self { _server: server, client, port, tokens: Vec::new(), signatures };
        fixture.tokens = ROLES.iter().map(|role| fixture.log_in(role).unwrap()).collect();
        fixture.load();
        fixture
    }

    /// The owner runs a slow statement, makes a key hot, and repeats one that lacks an index.
    fn load(&mut self) {
        self.client.execute("SET ROLE keeper").unwrap();
        self.client.execute(&format!("SELECT pg_sleep(0.1) AS {SECRET}")).unwrap();
        for (column, count) in [("k", 200), ("w", 10)] {
            let sql = format!("SELECT v AS {SECRET} FROM ranged WHERE {column} = '{SECRET}'");
            (0..count).for_each(|_| drop(self.client.execute(&sql).unwrap()));
        }
    }

    /// A row of the table, as the server behaves.
    fn cells(&mut self, name: &str) -> Vec<&'static str> {
        let hex = SECRET.bytes().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        let cell = |answer: Option<String>| match answer {
            None => "no",
            Some(text) if text.contains(SECRET) || text.contains(&hex) => "values",
            Some(_) => "yes",
        };
        let roles = std::iter::once(None).chain((0..ROLES.len()).map(Some));
        roles.map(|role| cell(self.answer(name, role))).collect()
    }

    /// `None` if it is refused.
    fn answer(&mut self, name: &str, role: Option<usize>) -> Option<String> {
        let user = role.map_or("nobody", |at| ROLES[at]);
        let token = role.map_or("none", |at| &self.tokens[at]).to_owned();
        match name {
            _ if name.starts_with("partita.") => self.select(name, ROLES[role?]),
            "/api/login" => self.log_in(user),
            "/api/logout" => self.post(name, &self.log_in(user).unwrap_or(token), "{}"),
            "/api/query" => self.post(name, &token, r#"{"name": "session"}"#),
            _ if name.starts_with('/') => self.request(name, &["--oauth2-bearer", &token]),
            _ => {
                let of = match name {
                    "steps" | "effect" => "SELECT min(plan) FROM partita.rebalance_steps",
                    _ => "SELECT 'ranged'::regclass::oid",
                };
                let of = self.client.value(of).unwrap().unwrap();
                self.post("/api/query", &token, &format!(r#"{{"name": "{name}", "of": {of}}}"#))
            }
        }
    }

    fn select(&mut self, name: &str, role: &str) -> Option<String> {
        let item = name.strip_suffix(')').map_or_else(|| name.to_owned(), |call| self.call(call));
        self.client.execute(&format!("SET ROLE {role}")).unwrap();
        match self.client.execute(&format!("SELECT * FROM {item}")) {
            Ok(answer) => Some(format!("{:?}", answer.rows)),
            Err(ClientError::Server(error)) if error.code == "42501" => None,
            Err(ClientError::Server(error)) if BAD_ARGUMENT.contains(&error.code.as_str()) => {
                Some(error.message)
            }
            Err(error) => panic!("{item} as {role}: {error:?}"),
        }
    }

    /// Completes `partita.x(` with an argument of each type.
    fn call(&self, start: &str) -> String {
        let rest = self.signatures.iter().find_map(|known| known.strip_prefix(start)).unwrap();
        let argument = |ty: &str| match ty.trim() {
            "" => "",
            "regclass" if start.contains("index") => "'damaged'",
            "regclass" if start.contains("salt") => "'hashed'",
            "regclass" => "'ranged'",
            "int8" => "999999",
            _ => "'2'",
        };
        let arguments: Vec<_> = rest.split_once(')').unwrap().0.split(',').map(argument).collect();
        format!("{start}{})", arguments.join(", "))
    }

    fn log_in(&self, user: &str) -> Option<String> {
        let login = format!(r#"{{"user": "{user}", "password": "word", "database": "postgres"}}"#);
        self.post("/api/login", "none", &login)
    }

    fn post(&self, path: &str, token: &str, body: &str) -> Option<String> {
        self.request(path, &["--json", body, "--oauth2-bearer", token])
    }

    /// The console passes on a statement's message without its SQLSTATE.
    fn request(&self, path: &str, arguments: &[&str]) -> Option<String> {
        match curl(&format!("http://127.0.0.1:{}{path}", self.port), arguments) {
            (200, body) => Some(body),
            (401, _) => None,
            (400, body) if body.contains("must be superuser") => None,
            (400, body) if body.starts_with("plan ") => Some(body),
            other => panic!("{path} {arguments:?}: {other:?}"),
        }
    }
}
