//! The isolation specs: each is one test on PostgreSQL and on Partita with one worker and with
//! three; see [`tests::isolation`].
//!
//! `UPDATE=1 cargo test --workspace --test scripted -- isolation NAME` writes what PostgreSQL
//! answers into the expected files.

use std::path::{Path, PathBuf};

use libtest_mimic::{Failed, Trial};
use tests::isolation::{Spec, differences, run};
use tests::logic::Engine;
use tests::partita::Partita;

use crate::{files, postgres};

/// How many workers Partita has.
const WORKERS: [u32; 2] = [1, 3];

pub(crate) fn suite() -> Vec<Trial> {
    let directory = tests::crate_directory().join("transactions/isolation");
    let specs = files(&directory.join("specs"), "spec");
    let names: Vec<&str> = specs.keys().map(|name| name.trim_end_matches(".spec")).collect();
    let is_update = std::env::var_os("UPDATE").is_some();
    let trials = names.iter().flat_map(|name| {
        if is_update { vec![update(&directory, name)] } else { trials(&directory, name) }
    });
    trials.collect()
}

fn spec(directory: &Path, name: &str) -> Spec {
    Spec::parse(
        &std::fs::read_to_string(directory.join("specs").join(format!("{name}.spec"))).unwrap(),
    )
}

fn expected_path(directory: &Path, name: &str) -> PathBuf {
    directory.join("expected").join(format!("{name}.out"))
}

fn on_postgres(directory: &Path, name: &str) -> String {
    run(&spec(directory, name), &postgres().create_database(name), Engine::Postgresql, None)
}

fn update(directory: &Path, name: &str) -> Trial {
    let (directory, name) = (directory.to_path_buf(), name.to_owned());
    Trial::test(format!("update::{name}"), move || {
        std::fs::write(expected_path(&directory, &name), on_postgres(&directory, &name)).unwrap();
        Ok(())
    })
}

fn trials(directory: &Path, name: &str) -> Vec<Trial> {
    let postgres = {
        let (directory, name) = (directory.to_path_buf(), name.to_owned());
        Trial::test(format!("postgresql::{name}"), move || {
            passed(&directory, &name, &on_postgres(&directory, &name))
        })
    };
    let partita = WORKERS.map(|workers| {
        let (directory, name) = (directory.to_path_buf(), name.to_owned());
        Trial::test(format!("workers_{workers}::{name}"), move || {
            passed(&directory, &name, &on_partita(&directory, &name, workers)?)
        })
    });
    std::iter::once(postgres).chain(partita).collect()
}

fn on_partita(directory: &Path, name: &str, workers: u32) -> Result<String, String> {
    let data = tempfile::Builder::new().prefix("partita-tests-").tempdir().unwrap();
    let mut partita = Partita::start(data.path(), workers)?;
    let expected = std::fs::read_to_string(expected_path(directory, name)).unwrap_or_default();
    let found = run(&spec(directory, name), partita.address(), Engine::Partita, Some(&expected));
    let log = partita.process.log_end();
    if !partita.process.is_running() || log.contains("panicked at") {
        return Err(format!("the server has crashed or panicked:\n{log}\n{found}"));
    }
    Ok(found)
}

fn passed(directory: &Path, name: &str, found: &str) -> Result<(), Failed> {
    let expected = std::fs::read_to_string(expected_path(directory, name)).unwrap_or_default();
    let different = differences(&expected, found);
    if different.is_empty() {
        Ok(())
    } else {
        Err(format!("{} differences:\n{}", different.len(), different.join("\n")).into())
    }
}
