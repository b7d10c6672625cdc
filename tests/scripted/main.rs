//! Tests that are files: each script runs on PostgreSQL and on Partita, as one test for each
//! target.
//!
//! `cargo test --workspace --test scripted -- [SUITE] [FILTER] [OPTIONS]` runs the suite `logic`,
//! `isolation`, `specs` or `clients`, or all of them.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod clients;
mod isolation;
mod logic;
mod specs;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use libtest_mimic::{Arguments, Trial};
use tests::postgres::Postgres;

/// A name, and the function that lists the tests.
type Suite = (&'static str, fn() -> Vec<Trial>);

const SUITES: [Suite; 4] = [
    ("logic", logic::suite),
    ("isolation", isolation::suite),
    ("specs", specs::suite),
    ("clients", clients::suite),
];

static POSTGRES_USED: AtomicBool = AtomicBool::new(false);

fn main() -> ExitCode {
    assert_each_suite_has_a_part();
    let mut words: Vec<String> = std::env::args().collect();
    let mut suites = SUITES.to_vec();
    if let Some(chosen) =
        SUITES.into_iter().find(|(name, _)| words.get(1).is_some_and(|word| word == name))
    {
        suites = vec![chosen];
        words.remove(1);
    }
    let mut arguments = Arguments::from_iter(words);
    // Two processes of Partita at a time are enough for a small machine.
    arguments.test_threads = arguments.test_threads.or(Some(2));
    let conclusion = libtest_mimic::run(
        &arguments,
        suites.into_iter().flat_map(|(_, trials)| trials()).collect(),
    );
    if POSTGRES_USED.load(Ordering::Relaxed) {
        Postgres::shared().stop_shared();
    }
    conclusion.exit_code()
}

/// `tests/part` runs the suites by name, so it would silently leave out a new one.
fn assert_each_suite_has_a_part() {
    let script = std::fs::read_to_string(tests::crate_directory().join("part")).unwrap();
    for (name, _) in SUITES {
        assert!(
            script.contains(&format!("run_selected {name} scripted {name}")),
            "tests/part has no part for the suite {name}"
        );
    }
}

/// The PostgreSQL that the suites share. It starts on first use, and `main` stops it.
fn postgres() -> &'static Postgres {
    POSTGRES_USED.store(true, Ordering::Relaxed);
    Postgres::shared()
}

/// The files of an extension by name: the path below the directory.
fn files(directory: &Path, extension: &str) -> BTreeMap<String, PathBuf> {
    let mut found = BTreeMap::new();
    let mut open = vec![directory.to_path_buf()];
    while let Some(next) = open.pop() {
        for entry in std::fs::read_dir(next).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path);
            } else if path.extension().is_some_and(|e| e == extension) {
                found.insert(
                    path.strip_prefix(directory).unwrap().to_str().unwrap().to_owned(),
                    path,
                );
            }
        }
    }
    found
}
