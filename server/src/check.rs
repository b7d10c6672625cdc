//! `partita check`: verifies the data directory of a stopped node, and changes nothing.

use std::io::Write;
use std::path::Path;

use catalog::store::Store;

use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;

/// Prints a line for each part that is intact and for each fault; fails if there is a fault.
pub(crate) fn run(path: &Path) -> Result<(), ServerError> {
    let data = DataDirectory::inspect(path)?;
    let mut parts: Vec<(std::path::PathBuf, Vec<String>)> = Vec::new();
    let mut workers = if data.kind() == Kind::Worker { vec![data.part("worker")] } else { Vec::new() };
    if data.kind() != Kind::Worker {
        let catalog = Store::check(&data.part("catalog"));
        if data.kind() == Kind::Start {
            let known = catalog.iter().flat_map(|state| state.workers().map(|worker| worker.id.0)).max().unwrap_or(0);
            workers.extend((1..=data.workers(None)?.max(known)).map(|number| data.worker(number)));
        }
        parts.push((data.part("catalog"), catalog.err().iter().map(ToString::to_string).collect()));
    }
    for worker in workers {
        let faults = match data.require(&worker) {
            Ok(()) => storage::check(&worker).unwrap_or_else(|error| vec![error]).iter().map(ToString::to_string).collect(),
            Err(missing) => vec![missing.to_string()],
        };
        parts.push((worker, faults));
    }
    let mut out = std::io::stdout().lock();
    for (part, faults) in &parts {
        let intact = faults.is_empty().then_some("ok");
        for line in faults.iter().map(String::as_str).chain(intact) {
            // The exit code has the verdict, whether or not anybody reads this.
            _ = writeln!(out, "{}: {line}", part.display());
        }
    }
    match parts.iter().map(|(_, faults)| faults.len()).sum() {
        0 => Ok(()),
        faults => Err(ServerError::Damaged { path: path.to_path_buf(), faults }),
    }
}
