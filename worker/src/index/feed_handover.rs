//! Asynchronous indexes when partitions change their group.
//!
//! **Rows move.** The target's feed runs from the beginning of the handover, and skips what is
//! imported. The source is sealed only when the index has all its changes, and it never sends those
//! again: the target's later changes may have been collected by then.
//!
//! **Entries move.** Feeds wait at the source and at the target. The target's watermarks fall to
//! those of the source, and after the switch a feed with the old map is refused. It begins again
//! from its saved position, and sends what the watermarks lack.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::rebalancing::Handover;
use catalog::state::CatalogState;
use common::ids::{RelationId, ShardId, Timestamp};
use rpc::handover_api::FeedMark;
use storage::Record;

use crate::commit::Job;
use crate::core::Core;
use crate::error::Result;
use crate::index::feed_target::{SOURCE_SHARD, mark_records};
use crate::index::watermarks::{Gap, Mark};

const SHARD: ShardId = ShardId(0);
/// An undecided prepare holds a feed back however often it steps, so it is not hurried more often
/// than this.
const HURRY_PAUSE: Duration = Duration::from_millis(2);

fn delivered_key(index: RelationId) -> Bytes {
    [b"index_delivered/".as_slice(), &index.0.to_be_bytes()].concat().into()
}

impl Core {
    /// The key spaces of the asynchronous indexes of the rows that a handover takes to another
    /// group.
    pub(crate) fn fed_by(&self, handover: &Handover) -> Vec<RelationId> {
        let state = self.cache.current();
        let is_moved = |table| {
            handover.from != handover.to && handover.parts.iter().any(|part| part.relation == table)
        };
        let indexes = state
            .asynchronous_indexes()
            .filter(|index| state.table(index.table).is_some_and(|table| is_moved(table.storage)));
        indexes.map(|index| index.storage).collect()
    }

    /// Waits until those indexes have all that was committed here until now; answers a timestamp
    /// that says so.
    pub(crate) async fn deliver_feeds(&self, handover: &Handover) -> Result<Timestamp> {
        let indexes = self.fed_by(handover);
        if indexes.is_empty() {
            return Ok(Timestamp::MIN);
        }
        let (now, mut progress) = (self.timestamp().await?, self.feeds.progress.subscribe());
        let mut earliest = tokio::time::Instant::now();
        while !indexes
            .iter()
            .all(|index| self.feeds.reached(*index).is_some_and(|reached| reached.watermark >= now))
        {
            if tokio::time::Instant::now() >= earliest {
                indexes.iter().for_each(|index| self.feeds.hurry(*index, None));
                earliest = tokio::time::Instant::now() + HURRY_PAUSE;
            }
            // The sender lives as long as this worker.
            _ = tokio::time::timeout(HURRY_PAUSE, progress.changed()).await;
        }
        Ok(now)
    }

    /// Stores that the feeds need never send a commit at or below `at` again.
    pub(crate) async fn note_delivered(&self, indexes: &[RelationId], at: Timestamp) -> Result<()> {
        let value = Some(Bytes::copy_from_slice(&at.0.to_be_bytes()));
        let frame = indexes
            .iter()
            .map(|index| {
                (SHARD, Record::Metadata { key: delivered_key(*index), value: value.clone() })
            })
            .collect();
        if !indexes.is_empty() {
            self.pipeline.submit(Job::plain(frame)).await?;
        }
        Ok(())
    }

    /// What [`Self::note_delivered`] has stored.
    pub(crate) fn delivered(&self, index: RelationId) -> Timestamp {
        let stored = self.engine.metadata(SHARD, &delivered_key(index));
        Timestamp(
            stored.and_then(|bytes| bytes.as_ref().try_into().ok()).map_or(0, u64::from_be_bytes),
        )
    }

    /// How far each group has fed a key space here; nothing unless that is an asynchronous index.
    pub(crate) fn marks_of(&self, state: &CatalogState, index: RelationId) -> Vec<FeedMark> {
        let feeders = state
            .groups()
            .filter(|_| state.asynchronous_indexes().any(|known| known.storage == index));
        let mark = |feeder| {
            let Mark { watermark, gap, .. } = self.mark(index, (feeder, SOURCE_SHARD));
            FeedMark { index, feeder, watermark, gap: (gap.from, gap.to) }
        };
        feeders.map(|group| mark(group.id)).collect()
    }

    /// Makes this group's watermarks hold for the entries that come, too. No feed is writing.
    pub(crate) async fn take_marks(
        self: &Arc<Self>,
        state: &CatalogState,
        marks: Vec<FeedMark>,
    ) -> Result<()> {
        let mut frame = Vec::new();
        for FeedMark { index, feeder, watermark, gap: (from, to) } in marks {
            let source = (feeder, SOURCE_SHARD);
            let own = self.mark(index, source);
            let has_entries = !self.owned(state, index).is_empty();
            let watermark = if has_entries { watermark.min(own.watermark) } else { watermark };
            let gaps = [Gap { from, to }, own.gap]
                .into_iter()
                .filter(|gap| gap.to > self.engine.oldest_snapshot());
            let gap = gaps
                .reduce(|one, other| Gap {
                    from: one.from.min(other.from),
                    to: one.to.max(other.to),
                })
                .unwrap_or_default();
            frame.extend(mark_records(index, source, watermark, Some(gap)));
            self.marks.known.lock().insert((index, source), Mark { watermark, gap, ..own });
        }
        if !frame.is_empty() {
            self.pipeline.submit(Job::plain(frame)).await?;
        }
        Ok(())
    }
}
