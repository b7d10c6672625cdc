//! `partita check`: verifies the data directory of a stopped node, and changes nothing.

use std::io::Write;
use std::path::Path;

use catalog::store::Store;
use replication::store::{FOUNDED, JOURNAL, REPLICAS};

use crate::data_directory::{DataDirectory, Kind};
use crate::error::ServerError;

/// Prints a line for each part that is intact and for each fault; fails if there is a fault.
pub(crate) fn run(path: &Path) -> Result<(), ServerError> {
    let data = DataDirectory::inspect(path)?;
    let mut parts: Vec<(std::path::PathBuf, Vec<String>)> = Vec::new();
    let replicas: Vec<_> = std::fs::read_dir(data.part(REPLICAS))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
        .collect();
    // Replicas replace the parts that a node began with.
    let is_expected = |name, kinds: &[Kind]| {
        data.part(name).exists() || (kinds.contains(&data.kind()) && !data.part(REPLICAS).exists())
    };
    let mut workers = Vec::from_iter(
        is_expected(FOUNDED, &[Kind::Worker, Kind::Node]).then(|| data.part(FOUNDED)),
    );
    workers
        .extend((!replicas.is_empty() || data.part(JOURNAL).exists()).then(|| data.part(JOURNAL)));
    // One without this file was being written from a snapshot, and is removed at the next start.
    workers.extend(replicas.into_iter().filter(|replica| replica.join("FORMAT").exists()));
    if is_expected("catalog", &[Kind::Start, Kind::Catalog]) {
        let catalog = Store::check(&data.part("catalog"));
        if data.kind() == Kind::Start {
            let known = catalog
                .iter()
                .flat_map(|state| state.workers().map(|worker| worker.id.0))
                .max()
                .unwrap_or(0);
            workers.extend((1..=data.workers(None)?.max(known)).map(|number| data.worker(number)));
        }
        parts.push((data.part("catalog"), catalog.err().iter().map(ToString::to_string).collect()));
    }
    for worker in workers {
        let faults = match data.require(&worker) {
            Ok(()) => storage::check(&worker)
                .unwrap_or_else(|error| vec![error])
                .iter()
                .map(ToString::to_string)
                .collect(),
            Err(missing) => vec![missing.to_string()],
        };
        parts.push((worker, faults));
    }
    let mut out = std::io::stdout().lock();
    for (part, faults) in &parts {
        let intact = faults.is_empty().then_some("ok");
        for line in faults.iter().map(String::as_str).chain(intact) {
            // The exit code carries the result, whether or not this is read.
            _ = writeln!(out, "{}: {line}", part.display());
        }
    }
    match parts.iter().map(|(_, faults)| faults.len()).sum() {
        0 => Ok(()),
        faults => Err(ServerError::Damaged { path: path.to_path_buf(), faults }),
    }
}
