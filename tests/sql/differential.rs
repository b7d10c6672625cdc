//! The statements of [`tests::differential`] on PostgreSQL 15 and on Partita.
//!
//! A run takes a slice of the statements, one in `PARTITA_DIFFERENTIAL_SLICE` (default 40; 1 takes
//! all), and fails when a difference appears that `differential/known.txt` does not name.
//! `PARTITA_DIFFERENTIAL_SEED` chooses other statements, `PARTITA_DIFFERENTIAL_FILTER` those whose
//! feature or text has a word; `PARTITA_DIFFERENTIAL_OUTPUT` names a file that all differences are
//! written to. PostgreSQL answers each statement once, and Partita on each of the [`PATHS`].
//!
//! `UPDATE=1 cargo test --workspace --test black_box differential::` runs all of the first seed's
//! and writes the table into docs/reference/compatibility.md.
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints what it counted"
)]

mod access_paths;
mod joins;
mod plans;
mod privileges;

use std::fmt::Write;
use std::path::PathBuf;

use tests::client::{Address, Client};
use tests::differential::generate::{Source, statements, tables};
use tests::differential::known::Known;
use tests::differential::pipeline::run;
use tests::differential::random::Random;
use tests::differential::report::{Difference, Report, replace_table, user_types};
use tests::differential::signatures::Signatures;
use tests::differential::statement::Statement;
use tests::differential::values::Values;
use tests::number_from_environment;
use tests::partita::Partita;
use tests::partita_clauses::without_partita_clauses;
use tests::postgres::Postgres;

const SLICE: u64 = 40;
const FIRST_SEED: u64 = 1;
const WORKERS: u32 = 3;
/// These settings force each way to run a statement. The first is the default, which the manual's
/// table counts.
const PATHS: [&str; 7] = [
    "SET partita.point_path = on",
    "SET partita.point_path = off",
    "SET partita.point_path = off; SET partita.executor = row",
    "SET partita.point_path = off; SET partita.executor = row; SET enable_indexscan = off",
    "SET partita.executor = row; SET enable_indexonlyscan = off; SET enable_hashjoin = off",
    "SET partita.executor = batch",
    "SET partita.point_path = off; SET partita.executor = batch; SET partita.large_join_rows = 0",
];
/// What PostgreSQL may take for a statement.
const STATEMENT_TIMEOUT: &str = "ALTER DATABASE differential SET statement_timeout = '3s'";
/// Partita, which may be a debug build, has longer.
const PARTITA_STATEMENT_TIMEOUT: &str = "ALTER ROLE CURRENT_USER SET statement_timeout = '30s'";
const UNNAMED_SHOWN_MAX: usize = 40;

#[test]
fn postgresql_and_partita_answer_alike() {
    let update = std::env::var_os("UPDATE").is_some();
    let seed = if update {
        FIRST_SEED
    } else {
        number_from_environment("PARTITA_DIFFERENTIAL_SEED", FIRST_SEED)
    };
    let values = Values::read();
    let postgres = Postgres::start();
    let expected_at = postgres.create_database("differential");
    Client::connect(&expected_at).unwrap().execute(STATEMENT_TIMEOUT).unwrap();
    let directory = tempfile::Builder::new().prefix("partita-differential-").tempdir().unwrap();
    let partita = Partita::start(directory.path(), WORKERS).unwrap();
    let (mut expected, mut found) =
        (Client::connect(&expected_at).unwrap(), Client::connect(partita.address()).unwrap());
    found.execute(PARTITA_STATEMENT_TIMEOUT).unwrap();
    for sql in tables(&values) {
        expected
            .execute(&without_partita_clauses(&sql))
            .and_then(|_| found.execute(&sql))
            .unwrap_or_else(|error| panic!("{sql}: {error}"));
    }
    let signatures = Signatures::read(&mut expected, &values);
    let all = statements(&Source { values: &values, signatures: &signatures, seed });
    let chosen = if update { all.iter().collect() } else { slice(&all, seed) };
    let reports = compare(&chosen, &expected_at, partita.address());
    let log = partita.process.log_end();
    partita.stop();

    let known = Known::read();
    print_summary(&reports, &known);
    assert!(!log.contains("panicked at"), "the server has panicked:\n{log}");
    if update {
        let path = tests::workspace_directory().join("docs/reference/compatibility.md");
        let document = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, replace_table(&document, &reports[0].markdown(&known, &signatures)))
            .unwrap();
    }
    let mut unnamed = Vec::new();
    for (path, report) in PATHS.iter().zip(&reports) {
        unnamed.extend(report.unnamed(&known).iter().map(|found| show(found, path, None)));
    }
    assert!(
        unnamed.is_empty(),
        "{} differences that differential/known.txt does not name:\n{}",
        unnamed.len(),
        unnamed[..unnamed.len().min(UNNAMED_SHOWN_MAX)].join("\n")
    );
}

/// One statement in some, and of these those that the filter takes. Another seed takes others.
fn slice(all: &[Statement], seed: u64) -> Vec<&Statement> {
    let step =
        usize::try_from(number_from_environment("PARTITA_DIFFERENTIAL_SLICE", SLICE)).unwrap();
    let mut random = Random::new(seed, "slice");
    let filter = std::env::var("PARTITA_DIFFERENTIAL_FILTER").unwrap_or_default();
    all.iter()
        .filter(|_| random.below(step) == 0)
        .filter(|s| s.feature.contains(&filter) || s.sql.contains(&filter))
        .collect()
}

/// Runs the statements in one session for each path, side by side, and reports on each path.
fn compare(statements: &[&Statement], postgresql: &Address, partita: &Address) -> Vec<Report> {
    let user_types = user_types(
        &mut Client::connect(postgresql).unwrap(),
        &mut Client::connect(partita).unwrap(),
    );
    std::thread::scope(|scope| {
        let sessions = PATHS.map(|path| scope.spawn(move || run(partita, Some(path), statements)));
        let expected = run(postgresql, None, statements);
        let mut reports = Vec::new();
        for session in sessions {
            let mut report = Report { user_types: user_types.clone(), ..Report::default() };
            let outcomes = expected.iter().zip(session.join().unwrap());
            for (statement, (expected, found)) in statements.iter().zip(outcomes) {
                report.add(statement, expected, &found);
            }
            reports.push(report);
        }
        reports
    })
}

fn print_summary(reports: &[Report], known: &Known) {
    for (feature, count) in &reports[0].counts {
        println!(
            "{feature}: {} statements, {} equal, {} different, {} refused",
            count.tried, count.equal, count.different, count.refused
        );
    }
    if let Some(file) = std::env::var_os("PARTITA_DIFFERENTIAL_OUTPUT") {
        let mut out = String::new();
        for (path, report) in PATHS.iter().zip(reports) {
            for difference in &report.differences {
                let cause = known.cause_of(difference).map(|cause| known.0[cause].title.as_str());
                _ = writeln!(out, "{}", show(difference, path, cause));
            }
        }
        std::fs::write(PathBuf::from(file), out).unwrap();
    }
}

fn show(difference: &Difference, path: &str, cause: Option<&str>) -> String {
    let Difference { feature, statement, postgresql, partita, .. } = difference;
    let cause = cause.map(|cause| format!("\n  cause: {cause}")).unwrap_or_default();
    format!(
        "[{feature}] {statement}\n  path:       {path}\n  postgresql: {postgresql}\n  \
         partita:    {partita}{cause}\n"
    )
}
