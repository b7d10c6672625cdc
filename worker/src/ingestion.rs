//! The leader's side of [ingestion](storage::ingestion): when versions go into the log as table
//! files, and what becomes of a file whose sender has given up.

use std::sync::Arc;
use std::time::Duration;

use catalog::state::CatalogState;
use common::ids::RelationId;
use common::simulation::{shrunk, shrunk_time};
use storage::{Frame, Shape, UnfinishedFile};

use crate::background::shapes::shape_of;
use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;

/// Fewer bytes of versions are not worth the checkpoint that follows a file.
const FILE_INPUT_BYTES_MIN: u64 = 2 << 20;
/// An unfinished file that has got no piece for so long is abandoned.
const ABANDONED_AFTER: Duration = Duration::from_secs(60);

/// The shape for files with about so many bytes of a relation's versions. It is `None` if those
/// must be written as rows, which is all that earlier releases read.
pub(crate) fn file_shape(state: &CatalogState, relation: RelationId, bytes: u64) -> Option<Shape> {
    let is_worthwhile = bytes >= shrunk("input of a file", 1, FILE_INPUT_BYTES_MIN);
    (is_worthwhile && state.is_upgraded()).then(|| shape_of(state, relation))?
}

/// The files that were unfinished at the last look, and the time of that.
#[derive(Default)]
pub(crate) struct AbandonedFiles {
    unfinished: Vec<UnfinishedFile>,
    looked: Duration,
}

impl AbandonedFiles {
    /// Discards their pieces, if a look is due. A sender that goes on after all finds that its file
    /// has not arrived.
    pub(crate) async fn discard(&mut self, core: &Core) -> Result<()> {
        let now = core.clock.monotonic();
        if now < self.looked + shrunk_time("abandoned file", 1_000, ABANDONED_AFTER) {
            return Ok(());
        }
        let Ok(alone) = Arc::clone(&core.file_pieces).try_lock_owned() else { return Ok(()) };
        let before = std::mem::replace(&mut self.unfinished, core.engine.unfinished_files());
        self.looked = now;
        let abandoned = before.into_iter().filter(|file| self.unfinished.contains(file));
        let frame: Frame = abandoned.flat_map(UnfinishedFile::discard).collect();
        if !frame.is_empty() {
            core.pipeline.submit(Job::plain(frame).then(Box::new(move |_| drop(alone)))).await?;
        }
        Ok(())
    }
}
