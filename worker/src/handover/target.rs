//! The target of a handover, and what follows a handover: imports versions, and removes the rows of
//! retired partitions.
//!
//! Both are decided on a catalog state that is at the [floor](super::fence) or above, and raise it.
//! So a call that comes late, also to a later leader, neither writes into a range that was cleaned
//! nor cleans one that is being written.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::rebalancing::RetiredPartition;
use catalog::state::CatalogState;
use common::fail_point;
use common::ids::{CatalogVersion, PartitionId, RelationId, ShardId};
use partition::range::{KeyRange, normalise};
use rpc::handover_api::{FeedMark, HandoverReply};
use storage::{Frame, Record};

use super::fence::{Seal, Stored};
use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::file_senders::SenderTurn;
use crate::index::entries::partition_prefix;
use crate::index::feed_log::import_marker;
use crate::sizes::sample::spread_keys;

/// Between looks at the index feeds that are still writing.
const FEEDS_POLL: Duration = Duration::from_millis(1);

impl Core {
    /// Appends what `work` finds for the newest state, with the floor and a seal; answers whether
    /// it has found anything.
    pub(crate) async fn append_fenced(
        self: &Arc<Self>,
        version: CatalogVersion,
        seal: Option<&Seal>,
        work: impl FnOnce(&CatalogState) -> Option<Frame>,
    ) -> Result<bool> {
        self.append_in_turn(Vec::new(), version, seal, work).await
    }

    /// As [`Self::append_fenced`], with turns that are kept until the frame is applied.
    async fn append_in_turn(
        self: &Arc<Self>,
        turns: Vec<SenderTurn>,
        version: CatalogVersion,
        seal: Option<&Seal>,
        work: impl FnOnce(&CatalogState) -> Option<Frame>,
    ) -> Result<bool> {
        let writing = Arc::clone(&self.fence.writing).lock_owned().await;
        let stored = Stored::load(&self.engine)?;
        let state = self.state(version.max(stored.floor)).await?;
        let Some(mut frame) = work(&state) else { return Ok(false) };
        self.engine.assert_invariant(
            state.version() >= stored.floor,
            "the floor of the handover fence only rises",
        );
        frame.push(stored.raised(&state, seal)?);
        let release = Box::new(move |_| drop((writing, turns)));
        self.pipeline.submit(Job::plain(frame).then(release)).await?;
        Ok(true)
    }

    /// Makes a seal durable, unless its attempt has ended.
    pub(super) async fn store_seal(self: &Arc<Self>, seal: &Seal) -> Result<bool> {
        let is_current = |state: &CatalogState| {
            state.handover(seal.handover).is_some_and(|handover| handover.attempt == seal.attempt)
        };
        self.append_fenced(seal.attempt, Some(seal), |state| is_current(state).then(Frame::new))
            .await
    }

    pub(super) async fn import(
        self: &Arc<Self>,
        id: CatalogVersion,
        body: &Bytes,
    ) -> Result<HandoverReply> {
        let relation_of_file = |record: &Record| match record {
            Record::FilePiece { relation, .. } => Some(*relation),
            Record::Attach(file) => Some(file.relation),
            _ => None,
        };
        let is_allowed =
            |it: &Record| relation_of_file(it).is_some() || matches!(it, Record::Write { .. });
        let frame =
            storage::decode_body(body).filter(|frame| frame.iter().all(|(_, it)| is_allowed(it)));
        let mut frame = frame.ok_or_else(|| {
            WorkerError::Background("the rows of a handover cannot be read".to_owned())
        })?;
        let places = frame.iter().filter_map(|(shard, it)| Some((*shard, relation_of_file(it)?)));
        let mut turns = Vec::new();
        for place in places.collect::<BTreeSet<_>>() {
            turns.push(self.file_senders.turn(place).await);
        }
        let is_missing = |(shard, record): &(ShardId, Record)| match record {
            Record::Attach(file) => !self.engine.has_arrived(*shard, file),
            _ => false,
        };
        if frame.iter().any(is_missing) {
            return Ok(HandoverReply::Lost);
        }
        // The first record that is no write ends the import: at the latest that of the floor.
        frame.insert(0, import_marker());
        let is_wanted = |state: &CatalogState| {
            let handover = state.handover(id).filter(|handover| handover.to == self.id);
            handover.is_some_and(|handover| {
                handover.parts.iter().all(|part| {
                    state.partition_map(part.relation).is_some()
                        && state.local_indexes(part.relation) == part.indexes
                })
            })
        };
        let work = |state: &CatalogState| is_wanted(state).then_some(frame);
        let is_done = self.append_in_turn(turns, id, None, work).await?;
        fail_point::reached("handover.imported");
        Ok(if is_done { HandoverReply::Done } else { HandoverReply::Lost })
    }

    /// Gets ready to feed the asynchronous indexes of the tables that come, or to be fed the
    /// entries of the index that comes.
    pub(super) async fn accept(
        self: &Arc<Self>,
        id: CatalogVersion,
        attempt: CatalogVersion,
        marks: Vec<FeedMark>,
    ) -> Result<HandoverReply> {
        let state = self.state(attempt).await?;
        let Some(handover) = state.handover(id).filter(|handover| handover.to == self.id) else {
            return Ok(HandoverReply::Lost);
        };
        let seal = Seal {
            handover: id,
            attempt,
            relations: marks.iter().map(|mark| mark.index).collect(),
            partitions: Vec::new(),
        };
        if !self.fed_by(handover).into_iter().all(|index| self.feeds.is_built(index))
            || !self.store_seal(&seal).await?
        {
            return Ok(HandoverReply::Late);
        }
        self.fence.close(seal.clone()).complete();
        self.drain(&seal, None, false, FEEDS_POLL).await;
        self.take_marks(&state, marks).await?;
        Ok(HandoverReply::Done)
    }

    pub(super) async fn clean(self: &Arc<Self>, version: CatalogVersion) -> Result<HandoverReply> {
        let drops = |state: &CatalogState| {
            let expired = state
                .retired_partitions()
                .filter(|retired| retired.is_expired && retired.placed.partition.group == self.id);
            Some(expired.flat_map(|retired| self.drops(state, retired)).collect())
        };
        self.append_fenced(version, None, drops).await?;
        self.sizes.forget_dropped(&self.cache.current());
        Ok(HandoverReply::Done)
    }

    /// The records that remove a retired partition's index entries, and those of its rows that
    /// nothing else in the shard has.
    fn drops(&self, state: &CatalogState, retired: &RetiredPartition) -> Frame {
        self.fence.note_cleaning(retired.until);
        let RetiredPartition { relation, placed, .. } = retired;
        // The rows of a dropped key space go all at once, and a backup may read them until then.
        if state.partition_map(*relation).is_none() {
            return Frame::new();
        }
        let all_owned = self.owned(state, *relation);
        let owned = all_owned
            .iter()
            .filter(|owned| owned.shard == placed.partition.shard)
            .map(|owned| &owned.range);
        let read = state
            .retired_partitions_of(*relation)
            .filter(|other| !other.is_expired)
            .map(|other| &other.placed);
        let parts = state
            .handovers()
            .flat_map(|handover| &handover.parts)
            .filter(|part| part.relation == *relation);
        let others = read
            .chain(parts.flat_map(|part| &part.targets))
            .filter(|other| other.is_beside(&placed.partition));
        let rows = without(
            placed.range(),
            owned.clone().cloned().chain(others.map(|other| other.range())).collect(),
        );
        for kept in owned {
            self.engine.assert_invariant(
                rows.iter().all(|removed| removed.intersect(kept).is_empty()),
                "the cleanup after a handover removes no row that the group owns",
            );
        }
        let entries = state
            .local_indexes(*relation)
            .into_iter()
            .map(|index| (index, KeyRange::prefix(&partition_prefix(placed.partition.id))));
        let ranges = rows.into_iter().map(|range| (*relation, range)).chain(entries);
        ranges
            .map(|(relation, KeyRange { lo, hi })| {
                (placed.partition.shard, Record::DropRange { relation, lo, hi })
            })
            .collect()
    }

    pub(super) async fn sample(
        self: &Arc<Self>,
        version: CatalogVersion,
        relation: RelationId,
        id: PartitionId,
    ) -> Result<HandoverReply> {
        let state = self.state(version).await?;
        let partition = self
            .owned(&state, relation)
            .into_iter()
            .find(|owned| owned.id == id)
            .ok_or(WorkerError::StaleMap)?;
        spread_keys(self, relation, &partition).await.map(HandoverReply::Sample)
    }
}

/// The parts of a range that are in none of the others.
fn without(range: KeyRange, others: Vec<KeyRange>) -> Vec<KeyRange> {
    let (mut gaps, mut lo) = (Vec::new(), Some(Bytes::new()));
    for other in normalise(others) {
        gaps.extend(lo.map(|lo| KeyRange { lo, hi: Some(other.lo) }));
        lo = other.hi;
    }
    gaps.extend(lo.map(|lo| KeyRange { lo, hi: None }));
    gaps.iter().map(|gap| gap.intersect(&range)).filter(|part| !part.is_empty()).collect()
}
