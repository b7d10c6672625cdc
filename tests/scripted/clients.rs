//! Programs that users have: drivers, psql, pgbench. Each file of `clients/` is a script that takes
//! a DSN and fails when something is not as it should be; it runs against PostgreSQL and against
//! Partita with one worker and with three.
//!
//! `tests/install` installs what the scripts need, in `$PARTITA_CACHE`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use libtest_mimic::Trial;
use tests::cache;
use tests::client::Address;
use tests::partita::Partita;
use tests::postgres::Postgres;
use tests::process::Process;

const WORKERS: [u32; 2] = [1, 3];
const SCRIPT_LIMIT: Duration = Duration::from_secs(120);

pub(crate) fn suite() -> Vec<Trial> {
    let mut trials = Vec::new();
    for script in scripts() {
        let name = format!("clients/{}", script.file_name().unwrap().to_str().unwrap());
        let on_postgres = script.clone();
        trials.push(Trial::test(format!("postgresql::{name}"), move || {
            let server = Postgres::start();
            Ok(run(&on_postgres, server.address())?)
        }));
        trials.extend(WORKERS.map(|workers| {
            let script = script.clone();
            Trial::test(format!("workers_{workers}::{name}"), move || {
                Ok(run_on_partita(&script, workers)?)
            })
        }));
    }
    trials
}

fn run_on_partita(script: &Path, workers: u32) -> Result<(), String> {
    let directory = tempfile::Builder::new().prefix("partita-clients-").tempdir().unwrap();
    let partita = Partita::start(directory.path(), workers)?;
    run(script, partita.address())
        .map_err(|output| format!("{}\n{output}", partita.process.log_end()))?;
    partita.stop();
    Ok(())
}

/// Runs a script to its end; `Err` has what it wrote.
fn run(script: &Path, address: &Address) -> Result<(), String> {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut command = Command::new(interpreter(script));
    command
        .arg(script)
        .arg(address.dsn())
        .env("NODE_PATH", cache().join("node/node_modules"))
        .env("PYTHONDONTWRITEBYTECODE", "1");
    let mut process = Process::start(&mut command, log.path());
    match process.wait_or_kill(SCRIPT_LIMIT) {
        Some(0) => Ok(()),
        _ => Err(process.log_end()),
    }
}

fn interpreter(script: &Path) -> PathBuf {
    match script.extension().and_then(|e| e.to_str()) {
        Some("py") => cache().join("venv/bin/python"),
        Some("js") => "node".into(),
        _ => "bash".into(),
    }
}

fn scripts() -> Vec<PathBuf> {
    let entries = std::fs::read_dir(tests::crate_directory().join("clients/drivers")).unwrap();
    let mut scripts: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    scripts.retain(|path| path.extension().is_some_and(|e| e == "py" || e == "sh" || e == "js"));
    scripts.sort();
    scripts
}
