//! The logic tests: each `slt/**.slt` is one test for each of its targets.
//!
//! `postgresql::FILE`, `workers_1::FILE`, `workers_3::FILE`; files under `slt/partita` have no
//! PostgreSQL. Each run gets an empty database: a new one in a shared PostgreSQL, a new process of
//! Partita. A table without a clause has one partition on one worker, and 16 on three (but see
//! [`NOT_SPREAD`]). On three workers, what the file leaves in its database must then survive
//! pg_dump and psql ([`tests::logic::dump`]).
//!
//! The tables of these files are small, so that row plans answer most queries. Three workers
//! therefore run with the batch executor. `PARTITA_TEST_EXECUTOR` chooses one executor for all; the
//! files under `slt/partita` show plans, and choose for themselves. Those under
//! `slt/compatibility` do too, since some differences belong to one executor.
//!
//! `nodes_3::FILE` runs on a new cluster of three replicated nodes.
//!
//! The files of SQLite's corpus ([`tests::sqlite_corpus`]), if it is given, are
//! `workers_1::sqlite/FILE` and `workers_3::sqlite/FILE`.
//!
//! `slt/pending.txt` names the records that Partita does not pass yet ([`tests::pending`]). No
//! other record may differ on any target. `pending::FILE` runs such a file on one worker and on
//! three, and fails if a listed record passes on both.
//!
//! `UPDATE=1 cargo test --workspace --test scripted -- logic FILE` writes PostgreSQL's answers into
//! the files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use libtest_mimic::{Failed, Trial};
use tests::client::{Address, forced_executor};
use tests::logic::{COMPATIBILITY, Engine, dump, run_file, update_file};
use tests::nodes::Nodes;
use tests::partita::Partita;
use tests::pending::{Pending, pending};
use tests::postgres::{Postgres, newer_programs};
use tests::sqlite_corpus;

use crate::{files, postgres};

/// How many workers Partita has.
const WORKERS: [u32; 2] = [1, 3];
/// The target whose database is dumped and restored after each file.
const DUMPED: u32 = 3;
/// The log target of a statement that gives its plan up. None in these files may.
const FALLBACK: &str = "plan_fallback";
/// The directory of what PostgreSQL does not have.
const PARTITA_ONLY: &str = "partita/";

/// The directory whose files run on PostgreSQL 18, and on a Partita that reports that version.
const VERSION_18: &str = "version_18/";

/// Directories whose files place their rows themselves, or show the order in which triggers,
/// policies and cursors meet them.
const NOT_SPREAD: [&str; 6] =
    [PARTITA_ONLY, COMPATIBILITY, "ddl", "roles", "routines", "transactions"];

/// The file that checks what a single process shows of replication.
const UNREPLICATED: &str = "partita/replicas.slt";
/// How often a file is run on replicated nodes if a change of leader, which a busy machine can
/// cause at any moment, has failed one of its transactions.
const REPLICATED_ATTEMPTS: usize = 3;

pub(crate) fn suite() -> Vec<Trial> {
    let files = files(&tests::crate_directory().join("sql/slt"), "slt");
    if std::env::var_os("UPDATE").is_some() {
        updates(&files)
    } else {
        trials(files).into_iter().chain(sqlite_trials()).collect()
    }
}

fn updates(files: &BTreeMap<String, PathBuf>) -> Vec<Trial> {
    let shared = files.iter().filter(|(name, _)| !name.starts_with(PARTITA_ONLY));
    let update = |(name, path): (&String, &PathBuf)| {
        let (name, path) = (name.clone(), path.clone());
        Trial::test(format!("update::{name}"), move || {
            Ok(on_postgres(&name, |address| update_file(&path, address))?)
        })
    };
    shared.map(update).collect()
}

fn trials(files: BTreeMap<String, PathBuf>) -> Vec<Trial> {
    let pending = pending();
    for name in pending.keys() {
        assert!(files.contains_key(name), "pending.txt names {name}, which is not there");
    }
    let mut trials = Vec::new();
    for (name, path) in files {
        if name != UNREPLICATED {
            let known = pending.get(&name).cloned().unwrap_or_default();
            trials.push(replicated_trial(&name, path.clone(), known));
        }
        if !name.starts_with(PARTITA_ONLY) {
            trials.push(postgres_trial(&name, path.clone()));
        }
        match pending.get(&name) {
            Some(pending) => trials.push(pending_trial(&name, path, pending.clone())),
            None => {
                trials.extend(WORKERS.map(|workers| partita_trial(&name, path.clone(), workers)))
            }
        }
    }
    trials
}

/// Runs something in a new database of the PostgreSQL that a file is for.
fn on_postgres<T>(name: &str, run: impl FnOnce(&Address) -> T) -> T {
    if !name.starts_with(VERSION_18) {
        return run(&postgres().create_database(name));
    }
    let newer = Postgres::start_with(|program| newer_programs().join(program), &[]);
    run(&newer.create_database(name))
}

/// Makes a server report the version that a file is for.
fn choose_version(path: &Path, address: &Address) {
    if is_below(path, &[VERSION_18]) {
        dump::query(address, "ALTER SYSTEM SET partita.postgres_version = 18").unwrap();
    }
}

fn postgres_trial(name: &str, path: PathBuf) -> Trial {
    let database = name.to_owned();
    Trial::test(format!("postgresql::{name}"), move || {
        passed(&on_postgres(&database, |address| run_file(&path, address, Engine::Postgresql)))
    })
}

fn partita_trial(name: &str, path: PathBuf, workers: u32) -> Trial {
    Trial::test(format!("workers_{workers}::{name}"), move || {
        passed(&run_on_partita(&path, workers)?)
    })
}

/// `known`: the differences that `pending.txt` allows.
fn replicated_trial(name: &str, path: PathBuf, known: Pending) -> Trial {
    Trial::test(format!("nodes_3::{name}"), move || {
        let mut differences = Vec::new();
        for _ in 0..REPLICATED_ATTEMPTS {
            let directory = tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap();
            let nodes = Nodes::new(directory.path()).grown_to(3);
            choose_version(&path, nodes.address(2));

            differences = run_file(&path, nodes.address(2), engine(&path, 3));
            if !differences.iter().any(|difference| difference.contains("40001")) {
                break;
            }
        }
        passed(&known.unlisted(&differences))
    })
}

/// The files of SQLite's corpus.
fn sqlite_trials() -> Vec<Trial> {
    let Some(directory) = sqlite_corpus::directory() else { return Vec::new() };
    let mut trials = Vec::new();
    for (name, path) in files(&directory, "test") {
        for workers in WORKERS {
            let path = path.clone();
            trials.push(Trial::test(format!("workers_{workers}::sqlite/{name}"), move || {
                passed(&on_partita(&path, workers, |address| {
                    sqlite_corpus::run_file(&path, address, engine(&path, workers))
                })?)
            }));
        }
    }
    trials
}

/// The trial passes if exactly the listed records differ.
fn pending_trial(name: &str, path: PathBuf, pending: Pending) -> Trial {
    let trial = Trial::test(format!("pending::{name}"), move || {
        let runs = WORKERS
            .map(|workers| run_on_partita(&path, workers))
            .into_iter()
            .collect::<Result<Vec<_>, String>>()?;
        passed(&pending.judge(&runs))
    });
    trial.with_kind("pending")
}

fn passed(differences: &[String]) -> Result<(), Failed> {
    if differences.is_empty() {
        Ok(())
    } else {
        Err(format!("{} differences:\n{}", differences.len(), differences.join("\n")).into())
    }
}

fn run_on_partita(path: &Path, workers: u32) -> Result<Vec<String>, String> {
    on_partita(path, workers, |address| {
        let differences = run_file(path, address, engine(path, workers));
        if is_dumped(path, workers) {
            dump::round_trip(address)
                .map_err(|error| format!("{}\n{error}", differences.join("\n")))?;
        }
        Ok(differences)
    })
}

fn is_dumped(path: &Path, workers: u32) -> bool {
    workers == DUMPED && !dump::is_exempt(path)
}

/// Several workers share each table.
fn engine(path: &Path, workers: u32) -> Engine {
    let stays = is_below(path, &NOT_SPREAD);
    if workers == 1 || stays { Engine::Partita } else { Engine::SpreadPartita }
}

/// Runs something on a new Partita. Gives the differences. `Err`: the server has crashed or
/// panicked.
fn on_partita(
    path: &Path,
    workers: u32,
    run: impl FnOnce(&Address) -> Result<Vec<String>, String>,
) -> Result<Vec<String>, String> {
    let directory = tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap();
    let filter = std::env::var("PARTITA_TEST_LOG").unwrap_or_else(|_| "warn".into());
    let logged = format!("{filter},{FALLBACK}=debug");
    let mut partita = Partita::start_with(
        directory.path(),
        &["--workers", &workers.to_string()],
        &[("RUST_LOG", &logged)],
    )?;
    let executor = forced_executor()
        .or((workers > 1).then_some("batch"))
        .filter(|_| !is_below(path, &[PARTITA_ONLY, COMPATIBILITY]));
    choose_version(path, partita.address());

    let mut differences = run(&Address { executor, ..partita.address().clone() })?;
    let fallbacks =
        std::fs::read_to_string(directory.path().join("log")).unwrap().matches(FALLBACK).count();
    if fallbacks > 0 {
        differences.push(format!("{fallbacks} statements have fallen back to scans"));
    }
    let log = partita.process.log_end();
    if !partita.process.is_running() || log.contains("panicked at") {
        return Err(format!(
            "the server has crashed or panicked:\n{log}\n{}",
            differences.join("\n")
        ));
    }
    // One that may still be busy with a statement that was given up is killed.
    if differences.is_empty() {
        partita.stop();
    }
    Ok(differences)
}

/// Whether a file is in one of these directories of `slt`.
fn is_below(path: &Path, directories: &[&str]) -> bool {
    directories
        .iter()
        .any(|name| path.starts_with(tests::crate_directory().join("sql/slt").join(name)))
}
