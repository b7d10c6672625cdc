//! The end of a group that the catalog has closed: it takes no more prepares, so that nobody will
//! have to ask it for an outcome once it is gone.

use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use common::ids::{ShardId, TransactionId};
use storage::{Engine, Record};

use super::participants::Participants;
use crate::commit::{Job, Pipeline};
use crate::error::{Result, WorkerError};

/// Stored in the group, because its next leader may have an older state of the catalog.
const KEY: &[u8] = b"closed";

/// Whether the group refuses prepares.
#[derive(Debug)]
pub(crate) struct Closing(AtomicBool);

fn is_stored(engine: &Engine) -> bool {
    engine.metadata(ShardId(0), KEY).is_some()
}

impl Closing {
    pub(crate) fn load(engine: &Engine) -> Self {
        Self(is_stored(engine).into())
    }

    /// Asked when the transaction is a participant already.
    pub(super) fn admit_prepare(&self, id: TransactionId) -> Result<()> {
        if self.0.load(Ordering::SeqCst) { Err(WorkerError::TransactionEnded(id)) } else { Ok(()) }
    }

    /// Follows the catalog once no transaction holds anything here. Returns whether the group is
    /// closed for good, with a durable decision for each of its prepares.
    pub(crate) async fn close(
        &self,
        engine: &Engine,
        pipeline: &Pipeline,
        participants: &Participants,
    ) -> Result<bool> {
        if !participants.is_empty() {
            return Ok(false);
        }
        self.0.store(true, Ordering::SeqCst);
        if !is_stored(engine) {
            let record =
                Record::Metadata { key: Bytes::from_static(KEY), value: Some(vec![1].into()) };
            pipeline.submit(Job::plain(vec![(ShardId(0), record)])).await?;
        }
        let is_idle = participants.is_empty();
        pipeline.sync().await?;
        Ok(is_idle)
    }
}
