//! What black-box tests share: servers as processes, and clients that look closely.
//!
//! - [`partita`]: Partita as one process or as a cluster of processes. [`postgres`]: a PostgreSQL
//!   15 of the tests' own.
//! - [`nodes`]: a replicated cluster, on a network that can be cut.
//! - [`process`]: a child process with its log, which can be killed, stopped, frozen and waited
//!   for, always with a limit.
//! - [`client`]: a client of the simple protocol that gives everything that the server says.
//! - [`differential`]: statements by the tens of thousands that PostgreSQL and Partita are to
//!   answer alike.
//! - [`crossings`]: random scenarios in which features and sessions meet.
//! - [`acknowledged`]: writers that know what must be there after a crash.
//! - [`pending`]: which tests Partita does not pass yet.
//! - [`history`]: concurrent clients whose histories are searched for anomalies.
//! - [`isolation`]: sessions that take their steps in a given order (`isolation/specs/*.spec`).
//! - [`logic`]: logic tests (`slt/**.slt`), and [`partita_clauses`], what is left of them for
//!   PostgreSQL.
//! - [`sqlite_corpus`]: SQLite's logic tests, where they are there.
//!
//! Everything here panics when something goes wrong: it is used by tests alone.
#![allow(clippy::unwrap_used, clippy::missing_panics_doc, reason = "a test fails by panicking")]

pub mod acknowledged;
pub mod client;
pub mod crossings;
pub mod differential;
pub mod history;
pub mod isolation;
pub mod logic;
pub mod nodes;
pub mod partita;
pub mod partita_clauses;
pub mod pending;
pub mod postgres;
pub mod process;
pub mod sqlite_corpus;
pub mod wait;

use std::io::Write;
use std::path::PathBuf;

/// The directory of the test crate.
pub fn crate_directory() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// The directory of the workspace.
pub fn workspace_directory() -> PathBuf {
    crate_directory().parent().unwrap().to_path_buf()
}

/// Reports that a test, or a part of one, lacks a privilege, a network or optional data on this
/// machine. A missing program is a failure instead. `tests/run` repeats it in its summary.
pub fn skip(what_and_why: &str) {
    eprintln!("skipped: {what_and_why}");
    if let Some(path) = std::env::var_os("PARTITA_SKIPPED") {
        let mut file = std::fs::OpenOptions::new().create(true).append(true).open(path).unwrap();
        file.write_all(format!("{what_and_why}\n").as_bytes()).unwrap();
    }
}

/// A number from the environment, or its default.
pub fn number_from_environment(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| {
        text.parse().unwrap_or_else(|_| panic!("{name} must be a number, not {text:?}"))
    })
}

/// Where `tests/run` installs the programs that tests need.
pub fn cache() -> PathBuf {
    let given = std::env::var_os("PARTITA_CACHE").map(PathBuf::from);
    given.unwrap_or_else(|| {
        PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache/partita")
    })
}

/// A program in the path, or of a package that `tests/install` has put into the cache.
pub fn installed(package: &str, program: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain([cache().join(package).join("bin")])
        .map(|folder| folder.join(program))
        .find(|path| path.is_file())
        .unwrap_or_else(|| panic!("{program} is missing: `tests/install full` installs it"))
}
