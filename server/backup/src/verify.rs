//! `partita backup verify`: reads every file of a location as a restore would.

use std::sync::atomic::Ordering;

use catalog::backup::state_of;
use futures::TryStreamExt;

use crate::chain::{Backups, show_moment};
use crate::error::{BackupError, Result};
use crate::files::{Manifest, plan_file};
use crate::location::Location;
use crate::pace::Pace;

/// Checks every backup, and fails with the first fault of each. `say` gets the lines for the
/// operator.
pub async fn run(location: &Location, pace: &Pace, say: &(dyn Fn(String) + Sync)) -> Result<()> {
    let mut backups = Backups::require(location).await?;
    pace.total.store(backups.manifests.values().map(Manifest::bytes).sum(), Ordering::Relaxed);
    let mut numbers = [backups.numbers.as_slice(), &[backups.latest]].concat();
    numbers.dedup();
    for number in numbers {
        match check(&backups, number, pace).await {
            Ok(line) => say(line),
            Err(error) if error.is_of_one_file() => {
                say(format!("Backup {number} cannot be restored: {error}."));
                backups.exclude(number, &error);
            }
            Err(error) => return Err(error),
        }
    }
    say(backups.covered());
    let mut faults: Vec<String> = backups.faults().cloned().collect();
    faults.dedup();
    if faults.is_empty() { Ok(()) } else { Err(BackupError::Faults(faults)) }
}

/// Reads one backup, and describes it.
async fn check(backups: &Backups, number: u32, pace: &Pace) -> Result<String> {
    backups.chain(number)?;
    let (backup, location) = (backups.open(number).await?, &backups.location);
    state_of(&backup.plan.image.objects)
        .map_err(|error| location.damaged(&plan_file(number), error.to_string()))?;
    let (mut pieces, mut versions) =
        (std::pin::pin!(backup.rows(location, 0..backup.plan.ranges.len(), pace.jobs)), 0);
    while let Some(rows) = pieces.try_next().await? {
        versions += rows.versions.len();
        pace.advance(rows.size);
        pace.pay(rows.size).await;
    }
    let kind = if backup.manifest.after.is_some() { "incremental" } else { "full" };
    Ok(format!(
        "Backup {number} ({kind}, as of {}) is intact: {versions} row version(s), {:.1} MB.",
        show_moment(backup.manifest.moment.micros),
        backup.manifest.bytes() as f64 / 1e6
    ))
}
