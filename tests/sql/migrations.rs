//! Random migrations: schema changes and DML inside one transaction, on tables that have rows,
//! compared with PostgreSQL statement by statement.
//!
//! After each transaction all rows are compared, and each column is searched by value, which reads
//! through its indexes. `PARTITA_MIGRATION_SEED` and `PARTITA_MIGRATIONS` choose other seeds and
//! more of them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod generate;

use generate::{Generator, Schema};
use tests::client::{Address, Client, ClientError};
use tests::number_from_environment;
use tests::partita::Partita;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;

const TRANSACTIONS: usize = 3;
const STATEMENTS: usize = 9;

/// Rows in order and the command tag, or a SQLSTATE.
type Outcome = Result<(Vec<Vec<Option<String>>>, String), String>;

/// One session in each server.
struct Pair {
    postgres: Client,
    partita: Client,
    /// What was run, for the report of a difference.
    script: Vec<String>,
}

impl Pair {
    fn connect(postgres: &Address, partita: &Address) -> Self {
        Self {
            postgres: Client::connect(postgres).unwrap(),
            partita: Client::connect(partita).unwrap(),
            script: Vec::new(),
        }
    }

    /// Runs a statement in both; answers whether it succeeded, or else the script up to the
    /// difference.
    fn run(&mut self, sql: &str) -> Result<bool, String> {
        let (expected, _) = outcome(&mut self.postgres, &without_partita_clauses(sql));
        let (found, message) = outcome(&mut self.partita, sql);
        // Which of several violations a statement reports depends on the order of its rows.
        let is_violation = |outcome: &Outcome| {
            outcome.as_ref().is_err_and(|code| code.starts_with("23") || code.starts_with("22"))
        };
        if expected != found && !(is_violation(&expected) && is_violation(&found)) {
            return Err(format!(
                "{};\n{sql};\n-- PostgreSQL: {expected:?}\n-- Partita: {found:?} {message}",
                self.script.join(";\n")
            ));
        }
        if !sql.starts_with("SELECT") {
            self.script.push(sql.to_owned());
        }
        Ok(expected.is_ok())
    }

    /// The names that exist now, according to PostgreSQL.
    fn schema(&mut self) -> Schema {
        Schema::read(|sql| {
            self.postgres
                .execute(sql)
                .unwrap()
                .rows
                .into_iter()
                .map(|row| row.into_iter().flatten().collect())
                .collect()
        })
    }

    fn compare_rows(&mut self, generator: &mut Generator) -> Result<(), String> {
        generator.reads(&self.schema()).iter().try_for_each(|sql| self.run(sql).map(|_| ()))
    }
}

fn outcome(client: &mut Client, sql: &str) -> (Outcome, String) {
    match client.execute(sql) {
        Ok(mut answer) => {
            answer.rows.sort();
            (Ok((answer.rows, answer.tag)), String::new())
        }
        Err(ClientError::Server(report)) => (Err(report.code), report.message),
        Err(ClientError::Connection(error)) => (Err("connection".to_owned()), error.to_string()),
    }
}

fn migrate(pair: &mut Pair, seed: u64) -> Result<(), String> {
    let mut generator = Generator::new(seed);
    for sql in generator.setup() {
        assert!(pair.run(&sql)?, "{sql}");
    }
    for _ in 0..TRANSACTIONS {
        pair.run("BEGIN")?;
        pair.run("SAVEPOINT mark")?;
        for _ in 0..STATEMENTS {
            let sql = generator.statement(&pair.schema());
            if sql.ends_with("SAVEPOINT mark") {
                pair.run(&sql)?;
                continue;
            }
            pair.run("SAVEPOINT attempt")?;
            if !pair.run(&sql)? {
                pair.run("ROLLBACK TO attempt")?;
            }
        }
        pair.compare_rows(&mut generator)?;
        pair.run(generator.ending())?;
        pair.compare_rows(&mut generator)?;
    }
    Ok(())
}

fn compare_migrations(workers: u32) {
    let directory = tempfile::Builder::new().prefix("partita-migrations-").tempdir().unwrap();
    let (postgres, partita) =
        (Postgres::start(), Partita::start(directory.path(), workers).unwrap());
    let first = number_from_environment("PARTITA_MIGRATION_SEED", 1000 * u64::from(workers));
    let mut differences = Vec::new();
    for seed in first..first + number_from_environment("PARTITA_MIGRATIONS", 12) {
        let mut pair = Pair::connect(postgres.address(), partita.address());
        differences.extend(
            migrate(&mut pair, seed).err().map(|script| format!("-- seed {seed}\n{script}")),
        );
    }
    assert!(differences.is_empty(), "{}\n{}", differences.join("\n\n"), partita.process.log_end());
}

#[test]
fn migrations_on_one_worker_match_postgresql() {
    compare_migrations(1);
}

#[test]
fn migrations_on_three_workers_match_postgresql() {
    compare_migrations(3);
}

fn run(client: &mut Client, sql: &str) {
    client.execute(sql).unwrap_or_else(|error| panic!("{sql}: {error}"));
}

fn two_sessions() -> (tempfile::TempDir, Partita, Client, Client) {
    let directory = tempfile::Builder::new().prefix("partita-migrations-").tempdir().unwrap();
    let partita = Partita::start(directory.path(), 2).unwrap();
    let (mut one, other) =
        (Client::connect(partita.address()).unwrap(), Client::connect(partita.address()).unwrap());
    run(
        &mut one,
        "CREATE TABLE t (id int PRIMARY KEY, v int) WITH (partitions = 2); INSERT INTO t VALUES \
         (1, 1), (2, 2)",
    );
    (directory, partita, one, other)
}

/// A failed block has released its locks, and its indexes are in the catalog until ROLLBACK.
#[test]
fn indexes_of_a_failed_migration_do_not_concern_other_sessions() {
    let (_directory, _partita, mut migrating, mut other) = two_sessions();
    run(
        &mut migrating,
        "BEGIN; ALTER TABLE t ADD c int; CREATE INDEX ON t (c); CREATE UNIQUE INDEX ON t (c); \
         CREATE UNIQUE INDEX ON t (v)",
    );
    assert_eq!(other.value("SELECT count(*) FROM t WHERE v = 1").unwrap().as_deref(), Some("1"));
    assert_eq!(
        other.value("SELECT count(*) FROM pg_indexes WHERE tablename = 't'").unwrap().as_deref(),
        Some("1")
    );
    migrating.execute("SELECT 1 / 0").unwrap_err();
    run(&mut other, "INSERT INTO t VALUES (3, 1), (4, 1)");
    run(&mut migrating, "ROLLBACK");
    assert_eq!(other.value("SELECT count(*) FROM t WHERE v = 1").unwrap().as_deref(), Some("3"));
}

#[test]
fn a_snapshot_older_than_an_index_finds_its_rows() {
    let (_directory, _partita, mut writer, mut reader) = two_sessions();
    let builds = [
        "CREATE INDEX i ON t (v)",
        "REINDEX TABLE t",
        "DROP INDEX i; CREATE INDEX i ON t (v) WITH (scope = global)",
        "REINDEX INDEX i",
    ];
    for build in builds.into_iter().chain(["REINDEX TABLE CONCURRENTLY t"]) {
        run(&mut writer, "UPDATE t SET v = id");
        run(&mut reader, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t");
        run(&mut writer, "UPDATE t SET v = 10 WHERE id = 1");
        run(&mut writer, build);
        for value in ["1", "2"] {
            assert_eq!(
                reader.execute(&format!("SELECT id FROM t WHERE v = {value}")).unwrap().rows,
                [[Some(value.to_owned())]],
                "{build}"
            );
        }
        run(&mut reader, "COMMIT");
    }
}

#[test]
fn a_transaction_finds_the_rows_of_its_snapshot_after_building_an_index() {
    let (_directory, _partita, mut writer, mut builder) = two_sessions();
    for scope in ["local", "global"] {
        run(&mut writer, "UPDATE t SET v = id");
        run(&mut builder, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t");
        run(&mut writer, "UPDATE t SET v = 10 WHERE id = 1");
        run(&mut builder, &format!("CREATE INDEX ON t (v) WITH (scope = {scope})"));
        assert_eq!(
            builder.execute("SELECT id FROM t WHERE v = 1").unwrap().rows,
            [[Some("1".to_owned())]],
            "{scope}"
        );
        run(&mut builder, "ROLLBACK");
    }
}

/// The rows of a table that the transaction has written are indexed in pieces.
#[test]
fn a_new_unique_index_finds_duplicates_that_are_far_apart() {
    let (_directory, _partita, mut client, _) = two_sessions();
    run(
        &mut client,
        "CREATE TABLE wide (a int, b int, c int, PRIMARY KEY (a, b)) PARTITION BY HASH (a)",
    );
    run(
        &mut client,
        "BEGIN; INSERT INTO wide SELECT 1, g, g % 2500 FROM generate_series(1, 2501) g",
    );
    let error = client.execute("CREATE UNIQUE INDEX ON wide (a, c)").unwrap_err().to_string();
    assert!(error.starts_with("23505"), "{error}");
}
