//! `partita backup verify`: reads every file of a location as a restore would.

use std::sync::atomic::Ordering;

use catalog::backup::state_of;
use futures::TryStreamExt;

use crate::chain::{Backups, show_moment};
use crate::error::Result;
use crate::files::{Manifest, plan_file};
use crate::location::Location;
use crate::pace::Pace;

/// Fails at the first file that is missing or damaged. `say` gets the lines for the operator.
pub async fn run(location: &Location, pace: &Pace, say: &(dyn Fn(String) + Sync)) -> Result<()> {
    let backups = Backups::require(location).await?;
    pace.total.store(backups.manifests.values().map(Manifest::bytes).sum(), Ordering::Relaxed);
    for number in backups
        .numbers
        .iter()
        .copied()
        .filter(|number| *number != backups.latest)
        .chain([backups.latest])
    {
        backups.chain(number)?;
        let backup = backups.open(number).await?;
        state_of(&backup.plan.image.objects)
            .map_err(|error| location.damaged(&plan_file(number), error.to_string()))?;
        let (mut pieces, mut versions) =
            (std::pin::pin!(backup.rows(location, 0..backup.plan.ranges.len(), pace.jobs)), 0);
        while let Some(rows) = pieces.try_next().await? {
            versions += rows.versions.len();
            pace.advance(rows.size);
            pace.pay(rows.size).await;
        }
        let (kind, moment) = (
            if backup.manifest.after.is_some() { "incremental" } else { "full" },
            show_moment(backup.manifest.moment.micros),
        );
        say(format!(
            "Backup {number} ({kind}, as of {moment}) is intact: {versions} row version(s), {:.1} \
             MB.",
            backup.manifest.bytes() as f64 / 1e6
        ));
    }
    say(backups.covered());
    Ok(())
}
