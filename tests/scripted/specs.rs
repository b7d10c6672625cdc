//! PostgreSQL's own isolation specs, run by its `isolationtester`.
//!
//! `tests/install` takes them from Debian's source package. A spec must give one of its expected
//! outputs, unless `isolation/differences.txt` has the reason why it does not.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use libtest_mimic::{Failed, Trial};
use tests::client::Client;
use tests::partita::Partita;

use crate::files;

const WORKERS: u32 = 3;
const DATABASE: &str = "isolation_regression";

/// The seconds after which the tester cancels a step, and after which it is stopped.
struct Limits {
    step: u32,
    spec: u32,
}

const PATIENT: Limits = Limits { step: 60, spec: 600 };
/// A spec that differs may wait forever, since its steps assume PostgreSQL's waits and failures.
const IMPATIENT: Limits = Limits { step: 2, spec: 15 };

pub(crate) fn suite() -> Vec<Trial> {
    let directory = tests::cache().join("isolation-specs");
    if !directory.exists() {
        return vec![Trial::test("installed", || Err("run `tests/install full`".into()))];
    }
    let mut listed = differences();
    let mut trials = Vec::new();
    for file in files(&directory.join("specs"), "spec").into_keys() {
        let name = file.trim_end_matches(".spec").to_owned();
        let (directory, may_differ) = (directory.clone(), listed.remove(&name));
        trials.push(Trial::test(format!("specs::{name}"), move || {
            judge(&directory, &name, may_differ)
        }));
    }
    // Each minor release of PostgreSQL may add specs, so a listed one may be missing.
    listed
        .iter()
        .for_each(|name| tests::skip(&format!("the isolation spec {name}: not installed")));
    trials
}

/// The names of the specs that differ.
fn differences() -> BTreeSet<String> {
    let path = tests::crate_directory().join("transactions/isolation/differences.txt");
    let text = std::fs::read_to_string(path).unwrap();
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let name = |line: &str| line.split_once(' ').expect("a name and a reason").0.to_owned();
    lines.map(name).collect()
}

fn judge(directory: &Path, name: &str, may_differ: bool) -> Result<(), Failed> {
    let output = directory.join("results").join(format!("{name}.out"));
    let spec = directory.join("specs").join(format!("{name}.spec"));
    run(&spec, &output, if may_differ { &IMPATIENT } else { &PATIENT })?;
    let found = std::fs::read(&output).unwrap();
    let variants = (1..10).map(|number| format!("{name}_{number}"));
    let is_equal = std::iter::once(name.to_owned())
        .chain(variants)
        .filter_map(|variant| std::fs::read(directory.join(format!("expected/{variant}.out"))).ok())
        .any(|expected| expected == found);
    match (is_equal, may_differ) {
        (true, false) | (false, true) => Ok(()),
        (true, true) => Err("the output is equal: remove the spec from differences.txt".into()),
        (false, false) => Err(format!("the output differs: {}", output.display()).into()),
    }
}

/// Runs a spec on a new server, which must survive it.
fn run(spec: &Path, output: &Path, limits: &Limits) -> Result<(), Failed> {
    let data = tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap();
    let mut partita = Partita::start(data.path(), WORKERS)?;
    let mut client = Client::connect(partita.address()).unwrap();
    client.execute_all(&format!("CREATE DATABASE {DATABASE}")).unwrap();
    std::fs::create_dir_all(output.parent().unwrap()).unwrap();
    let written = File::create(output).unwrap();
    Command::new("timeout")
        .arg(limits.spec.to_string())
        .arg(tester())
        .arg(format!("{} dbname={DATABASE}", partita.address().dsn()))
        .env("PGISOLATIONTIMEOUT", limits.step.to_string())
        .env("PGAPPNAME", format!("isolation/{}", spec.file_stem().unwrap().display()))
        .envs([("PGTZ", "America/Los_Angeles"), ("PGDATESTYLE", "Postgres, MDY")])
        .stdin(File::open(spec).unwrap())
        .stdout(written.try_clone().unwrap())
        .stderr(written)
        .status()
        .unwrap();
    let log = partita.process.log_end();
    if !partita.process.is_running() || log.contains("panicked at") {
        return Err(format!("the server has crashed or panicked:\n{log}").into());
    }
    if !std::fs::read_to_string(output).unwrap().contains("Parsed test spec") {
        return Err(format!("the tester did not start: {}", output.display()).into());
    }
    Ok(())
}

fn tester() -> PathBuf {
    let programs = tests::postgres::program("initdb");
    programs.parent().unwrap().join("../lib/pgxs/src/test/isolation/isolationtester")
}
