//! The statements of [`tests::differential`] on PostgreSQL 15 and on Partita.
//!
//! A run takes a slice of the statements, one in `PARTITA_DIFFERENTIAL_SLICE` (default 40; 1 takes
//! all), and fails when a difference appears that `differential/known.txt` does not name.
//! `PARTITA_DIFFERENTIAL_SEED` chooses other statements, `PARTITA_DIFFERENTIAL_FILTER` those whose
//! feature or text has a word; `PARTITA_DIFFERENTIAL_OUTPUT` names a file that all differences are
//! written to. Half of the statements run with the batch executor, unless `PARTITA_TEST_EXECUTOR`
//! chooses one for all.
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

use tests::client::{Address, Client, forced_executor};
use tests::differential::generate::{Source, statements, tables};
use tests::differential::known::Known;
use tests::differential::pipeline::{Outcome, run};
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
/// The connections that send statements to Partita at a time, by their executors.
const EXECUTORS: [&str; 2] = ["auto", "batch"];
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
    let report = compare(&chosen, &expected_at, partita.address());
    let log = partita.process.log_end();
    partita.stop();

    let known = Known::read();
    print_summary(&report, &known);
    assert!(!log.contains("panicked at"), "the server has panicked:\n{log}");
    if update {
        let path = tests::workspace_directory().join("docs/reference/compatibility.md");
        let document = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, replace_table(&document, &report.markdown(&known, &signatures)))
            .unwrap();
    }
    let unnamed = report.unnamed(&known);
    let shown: Vec<String> =
        unnamed.iter().take(UNNAMED_SHOWN_MAX).map(|difference| show(difference, None)).collect();
    assert!(
        unnamed.is_empty(),
        "{} differences that differential/known.txt does not name:\n{}",
        unnamed.len(),
        shown.join("\n")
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

/// Sessions that run side by side, each with a part of the statements.
fn compare(statements: &[&Statement], postgresql: &Address, partita: &Address) -> Report {
    let share =
        |first: usize| statements.iter().copied().skip(first).step_by(EXECUTORS.len()).collect();
    let parts: Vec<Vec<&Statement>> = (0..EXECUTORS.len()).map(share).collect();
    let user_types = user_types(
        &mut Client::connect(postgresql).unwrap(),
        &mut Client::connect(partita).unwrap(),
    );
    let executors = EXECUTORS.map(|executor| Address {
        executor: forced_executor().or(Some(executor)),
        ..partita.clone()
    });
    let outcomes: Vec<Vec<(Outcome, Outcome)>> = std::thread::scope(|scope| {
        let sessions = parts.iter().zip(&executors);
        let running: Vec<_> = sessions
            .map(|(part, partita)| {
                (scope.spawn(|| run(postgresql, part)), scope.spawn(|| run(partita, part)))
            })
            .collect();
        running
            .into_iter()
            .map(|(expected, found)| {
                expected.join().unwrap().into_iter().zip(found.join().unwrap()).collect()
            })
            .collect()
    });
    let mut report = Report { user_types, ..Report::default() };
    for (statement, (expected, found)) in parts.iter().flatten().zip(outcomes.into_iter().flatten())
    {
        report.add(statement, &expected, &found);
    }
    report
}

fn print_summary(report: &Report, known: &Known) {
    for (feature, count) in &report.counts {
        println!(
            "{feature}: {} statements, {} equal, {} different, {} refused",
            count.tried, count.equal, count.different, count.refused
        );
    }
    if let Some(path) = std::env::var_os("PARTITA_DIFFERENTIAL_OUTPUT") {
        let mut out = String::new();
        for difference in &report.differences {
            _ = writeln!(
                out,
                "{}",
                show(
                    difference,
                    known.cause_of(difference).map(|cause| known.0[cause].title.as_str())
                )
            );
        }
        std::fs::write(PathBuf::from(path), out).unwrap();
    }
}

fn show(difference: &Difference, cause: Option<&str>) -> String {
    let Difference { feature, statement, postgresql, partita, .. } = difference;
    let cause = cause.map(|cause| format!("\n  cause: {cause}")).unwrap_or_default();
    format!("[{feature}] {statement}\n  postgresql: {postgresql}\n  partita:    {partita}{cause}\n")
}
