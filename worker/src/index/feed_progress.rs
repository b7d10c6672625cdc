//! The progress of this worker's index feeds: the log position and snapshot that each one holds,
//! and the watermark that it has reached.
//!
//! [`super::feed_source`] updates it.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use common::ids::{GroupId, LogPosition, RelationId, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

/// So many segments of the log are kept for a feed that fails.
pub(super) const BACKLOG_SEGMENTS: u64 = 4;

/// An owner gets a watermark with each step for so long after it has asked.
const DEMAND_TIME: Duration = Duration::from_secs(1);

/// Stands for the snapshot of an index while one is being chosen; the log is held meanwhile.
const NOT_CHOSEN: Timestamp = Timestamp::MAX;

/// What a feed has on disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Saved {
    /// The snapshot that the index was, or is to be, built from.
    pub(super) snapshot: Timestamp,
    pub(super) built: bool,
    /// From where to read the log.
    pub(super) position: LogPosition,
    /// The owners may have entries of this worker that the snapshot does not have.
    #[serde(default)]
    pub(super) is_rebuild: bool,
}

impl Saved {
    /// Without a snapshot and without a position in the log: it holds nothing.
    pub(super) const fn idle(is_rebuild: bool) -> Self {
        Self { snapshot: NOT_CHOSEN, built: true, position: LogPosition(u64::MAX), is_rebuild }
    }
}

/// What the feeds of this worker need to be kept, by the index's key space: an index that gets a
/// new one is built again.
#[derive(Debug)]
pub(crate) struct Feeds {
    pub(crate) backlog_bytes_max: u64,
    pub(super) kept: Mutex<BTreeMap<RelationId, Saved>>,
    pub(super) reached: Mutex<HashMap<RelationId, Reached>>,
    /// Signals that one has reached more.
    pub(super) progress: watch::Sender<()>,
    pub(super) demands: Mutex<HashMap<RelationId, Arc<Demand>>>,
}

/// Who waits for the watermarks of a feed.
#[derive(Debug, Default)]
pub(super) struct Demand {
    /// Ends the feed's pause.
    pub(super) waker: Notify,
    /// The owners, and when each has asked last. `None` stands for all.
    asked: Mutex<BTreeMap<Option<GroupId>, Instant>>,
}

impl Demand {
    /// Those that have asked lately. One answer may not do: a prepare can hold the watermark back.
    pub(super) fn owners(&self) -> Vec<Option<GroupId>> {
        let mut asked = self.asked.lock();
        asked.retain(|_, at| at.elapsed() < DEMAND_TIME);
        asked.keys().copied().collect()
    }
}

impl Feeds {
    /// For a log with segments of this size.
    pub(crate) fn new(segment_bytes: u64) -> Self {
        let (kept, reached, progress, demands) = Default::default();
        Self {
            backlog_bytes_max: segment_bytes.saturating_mul(BACKLOG_SEGMENTS),
            kept,
            reached,
            progress,
            demands,
        }
    }

    /// Makes a feed take its next step at once, and send its watermark to an owner, or to all.
    pub(crate) fn hurry(&self, storage: RelationId, owner: Option<GroupId>) {
        if let Some(demand) = self.demands.lock().get(&storage) {
            demand.asked.lock().insert(owner, Instant::now());
            demand.waker.notify_one();
        }
    }

    /// Whether the feed of an index follows the log from a durable position.
    pub(crate) fn is_built(&self, storage: RelationId) -> bool {
        self.get(storage).is_some_and(|saved| saved.built)
    }

    /// Whether the feed of an index holds more of the log, which ends at `end`, than one that fails
    /// may.
    pub(crate) fn is_far_behind(&self, storage: RelationId, end: LogPosition) -> bool {
        self.kept
            .lock()
            .get(&storage)
            .is_some_and(|saved| end.0.saturating_sub(saved.position.0) > self.backlog_bytes_max)
    }

    /// The oldest snapshot that a feed still has to scan.
    pub(crate) fn oldest_pinned(&self) -> Option<Timestamp> {
        self.kept.lock().values().filter(|saved| !saved.built).map(|saved| saved.snapshot).min()
    }

    /// How far the feed of an index is; unknown before the owners of its entries have answered
    /// once.
    pub(crate) fn reached(&self, storage: RelationId) -> Option<Reached> {
        self.reached.lock().get(&storage).copied()
    }

    /// `None` for an index without a snapshot yet: whoever was choosing one may have been stopped.
    pub(super) fn get(&self, storage: RelationId) -> Option<Saved> {
        self.kept.lock().get(&storage).copied().filter(|saved| saved.snapshot != NOT_CHOSEN)
    }
}

/// What a feed has reached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reached {
    /// All owners of entries have every commit at or below it.
    pub(crate) sent: Timestamp,
    /// They all know that up to here.
    pub(crate) watermark: Timestamp,
    /// Every commit that is not sent is after this position of the log.
    pub(crate) position: LogPosition,
}
