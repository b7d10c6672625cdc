//! `partita recover`: see [`cluster::recovery`].

use std::io::Write;
use std::path::Path;

use cluster::recovery::{Action, Recovered, recover};
use common::clock::{Clock, SystemClock};
use common::ids::WorkerId;
use storage::EngineOptions;

use crate::data_directory::DataDirectory;
use crate::error::ServerError;

const WHAT_MAY_BE_LOST: &str = "\
Commits that only the lost workers had are gone, although they were acknowledged. A transaction \
                                that wrote to several groups may be there in part, so
indexes and foreign keys may not hold: check them, and run REINDEX. If the catalog was taken over, \
                                sequences may repeat their last values.
Run this command with the same --lost on every other survivor, then start them all. Never start a \
                                lost worker's directory again.";

/// Prints a line for each replica, and what may be lost.
pub(crate) async fn run(path: &Path, lost: &[WorkerId], shards: u32) -> Result<(), ServerError> {
    let data = DataDirectory::inspect(path)?;
    data.require(&data.part(replication::store::JOURNAL))?;
    let options = EngineOptions { shards, ..EngineOptions::new(path) };
    let replicas = recover(options, lost, SystemClock::new().unix_micros())
        .await
        .map_err(ServerError::part("cannot recover"))?;
    let mut lines: Vec<String> =
        replicas.iter().map(|replica| format!("{replica}: {}", outcome(replica))).collect();
    lines.push(
        if lost.is_empty() {
            "Nothing was changed: name the lost workers with --lost."
        } else {
            WHAT_MAY_BE_LOST
        }
        .to_owned(),
    );
    writeln!(std::io::stdout(), "{}", lines.join("\n")).map_err(ServerError::Output)
}

fn outcome(replica: &Recovered) -> String {
    match replica.action {
        Action::Kept => "kept as it is".to_owned(),
        Action::Discarded(worker) => format!("discarded; the copy on worker {worker} takes over"),
        Action::TookOver(micros) => {
            match micros.and_then(chrono::DateTime::from_timestamp_micros) {
                Some(at) => format!(
                    "this copy takes over; its last change is from {at}, and later ones may be \
                     lost"
                ),
                None => "this copy takes over; it has no commit".to_owned(),
            }
        }
    }
}
