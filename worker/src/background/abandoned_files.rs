//! Discards the pieces of [table files](storage::ingestion) whose sender has given up.

use std::time::Duration;

use common::simulation::shrunk_time;
use storage::UnfinishedFile;

use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;

/// An unfinished file that has got no piece for so long is abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The files that were unfinished at the last look, and the time of that.
#[derive(Default)]
pub(super) struct AbandonedFiles {
    unfinished: Vec<UnfinishedFile>,
    looked: Duration,
}

impl AbandonedFiles {
    /// Discards their pieces, if a look is due. A sender that goes on after all finds that its file
    /// has not arrived.
    pub(super) async fn discard(&mut self, core: &Core) -> Result<()> {
        let now = core.clock.monotonic();
        if now < self.looked + shrunk_time("abandoned file", 1_000, ABANDONED_AFTER) {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.unfinished, core.engine.unfinished_files());
        self.looked = now;
        for file in before.into_iter().filter(|file| self.unfinished.contains(file)) {
            let Some(turn) = core.file_senders.try_turn((file.shard, file.relation)) else {
                continue;
            };
            let job = Job::plain(file.discard().collect());
            core.pipeline.submit(job.then(Box::new(move |_| drop(turn)))).await?;
        }
        Ok(())
    }
}
