//! The watermarks of the asynchronous indexes that have entries at this worker, one for each index
//! and source.
//!
//! [`super::feed_target`] advances and stores them.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{GroupId, RelationId, ShardId, Timestamp};
use parking_lot::Mutex;
use tokio::sync::watch;

pub(super) type Source = (GroupId, ShardId);

/// The lock of who takes a batch for an index from a source.
pub(super) type Turn = Arc<tokio::sync::Mutex<()>>;

/// How far one source has fed one index.
#[derive(Clone, Debug)]
pub(super) struct Mark {
    pub(super) watermark: Timestamp,
    pub(super) gap: Gap,
    pub(super) turn: Turn,
}

/// The snapshots strictly between these see the entries as of `from`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Gap {
    pub(super) from: Timestamp,
    pub(super) to: Timestamp,
}

impl Gap {
    /// Whether a reader that needs the commits up to `at` may be in it. None is once the oldest
    /// snapshot has passed it.
    pub(super) fn has(self, at: Timestamp, oldest: Timestamp) -> bool {
        self.from < at && at < self.to && oldest < self.to
    }

    pub(super) fn encode(self) -> Bytes {
        [self.from.0.to_be_bytes(), self.to.0.to_be_bytes()].concat().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (from, to) = bytes.split_first_chunk()?;
        Some(Self {
            from: Timestamp(u64::from_be_bytes(*from)),
            to: Timestamp(u64::from_be_bytes(to.try_into().ok()?)),
        })
    }
}

/// The watermarks of the indexes whose partitions are here, by the index's key space.
#[derive(Debug)]
pub(crate) struct Marks {
    pub(super) known: Mutex<HashMap<(RelationId, Source), Mark>>,
    pub(super) moved: watch::Sender<()>,
}

impl Default for Marks {
    fn default() -> Self {
        Self { known: Mutex::default(), moved: watch::channel(()).0 }
    }
}
