//! Tells the storage the [shapes](crate::shapes) of the relations that it has flushed.

use std::collections::BTreeSet;

use common::ids::{RelationId, ShardId};
use storage::{Frame, Record};

use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;
use crate::shapes::shape_of;

/// The flushed relations whose shapes have not been looked at, such as those of open transactions.
#[derive(Default)]
pub(super) struct Shapes {
    waiting: BTreeSet<(ShardId, RelationId)>,
}

impl Shapes {
    /// Writes the shapes that the storage lacks or that have changed.
    pub(super) async fn write(&mut self, core: &Core) -> Result<()> {
        let state = core.cache.current();
        if !state.is_upgraded() {
            return Ok(());
        }
        self.waiting.extend(core.engine.take_flushed());
        let mut frame = Frame::new();
        self.waiting.retain(|(shard, relation)| {
            if !core.engine.view(*shard).may_have_versions(*relation) {
                return false;
            }
            let Some(shape) = shape_of(&state, *relation) else { return true };
            let is_stored = core.engine.shape(*shard, *relation).as_ref() == Some(&shape);
            frame.extend((!is_stored).then(|| (*shard, Record::shape(*relation, Some(&shape)))));
            !is_stored
        });
        if !frame.is_empty() {
            core.pipeline.submit(Job::plain(frame)).await?;
        }
        Ok(())
    }
}
