//! Asynchronous indexes, at the owner of the entries: takes batches of changes, and knows how far
//! each source has come.
//!
//! A worker's log is one for all of its shards, so a source is a worker, named by its shard 0. The
//! watermark of an index and a source says: every commit of that source at or below it has its
//! entries here. Changes become durable in one frame with the watermark that they reach. A batch
//! without changes moves the watermark in memory alone: after a restart an older one is answered,
//! and the source goes on from there, as nothing lies between.
//!
//! Entries carry the commit timestamps of their rows, so taking a change twice changes nothing.
//!
//! A source that has let go of its log rebuilds: it sends all its entries as of one snapshot, and
//! this worker then removes the source's older entries. The changes between the old watermark and
//! that snapshot never arrive, so the index is not fresh for any timestamp in this [`Gap`]. The
//! same holds before the snapshot of the first build, if the index is in use by then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::{Index, IndexState};
use catalog::state::CatalogState;
use common::ids::{CatalogVersion, GroupId, Oid, RelationId, ShardId, Timestamp};
use futures::FutureExt;
use futures::future::join_all;
use rpc::maintenance_api::MaintenanceRequest;
use rpc::worker_api::IndexFeedRequest;
use storage::{Change, Frame, Record};

use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::entries::stored_key;
use crate::index::watermarks::{Gap, Mark, Source, Turn};
use crate::locks::Held;

/// Where watermarks are kept.
const MARKS_SHARD: ShardId = ShardId(0);
/// The shard that stands for a worker's whole log.
pub(crate) const SOURCE_SHARD: ShardId = ShardId(0);
/// The longest wait for freshness that a caller may ask for.
const FRESH_WAIT_MAX: Duration = Duration::from_secs(60);
/// A reader that accepts entries of any age asks for this timestamp.
const ANY_AGE: Timestamp = Timestamp(Timestamp::MIN.0 + 1);

const MARK_PREFIX: &[u8] = b"index_mark/";
const GAP_PREFIX: &[u8] = b"index_gap/";

fn metadata_key(prefix: &[u8], storage: RelationId, (group, shard): Source) -> Bytes {
    [prefix, &storage.0.to_be_bytes(), &group.0.to_be_bytes(), &shard.0.to_be_bytes()]
        .concat()
        .into()
}

/// The records that store a watermark, and a gap if it has changed.
pub(super) fn mark_records(
    storage: RelationId,
    source: Source,
    watermark: Timestamp,
    gap: Option<Gap>,
) -> Frame {
    let values = gap
        .map(|gap| (GAP_PREFIX, gap.encode()))
        .into_iter()
        .chain([(MARK_PREFIX, Bytes::copy_from_slice(&watermark.0.to_be_bytes()))]);
    values
        .map(|(prefix, value)| {
            (
                MARKS_SHARD,
                Record::Metadata { key: metadata_key(prefix, storage, source), value: Some(value) },
            )
        })
        .collect()
}

/// Whether a partition of an index has moved, split or merged after that version.
fn has_moved(state: &CatalogState, storage: RelationId, version: CatalogVersion) -> bool {
    state.last_switch().0 > version
        && state.partition_map(storage).is_some_and(|map| map.has_moved_since(version))
}

impl Core {
    /// See [`rpc::worker_api::WorkerApi::index_feed`].
    pub(crate) async fn take_feed(
        self: &Arc<Self>,
        request: IndexFeedRequest,
    ) -> Result<Timestamp> {
        self.state(request.catalog_version).await?;
        let held = Held::for_statement(&self.locks, 0);
        let enter =
            || self.writers.enter(&self.cache, std::iter::once(request.storage), held.owner()).1;
        let writing = self.enter_unsealed(request.storage, enter).await?;
        let state = self.cache.current();
        if has_moved(&state, request.storage, request.catalog_version) {
            return Err(WorkerError::StaleMap);
        }
        let index = state
            .index(request.index)
            .filter(|index| index.storage == request.storage)
            .ok_or(WorkerError::UnknownIndex(request.index))?;
        let turn = self.mark(index.storage, request.source).turn;
        let _turn = turn.lock().await;
        let mut mark = self.mark(index.storage, request.source);
        if mark.watermark != request.after {
            return Ok(mark.watermark);
        }
        let (up_to, source, ends_rebuild) =
            (request.up_to.max(mark.watermark), request.source, request.ends_rebuild);
        let mut frame = self.entries_frame(&state, &index, request)?;
        if ends_rebuild {
            self.remove_older_entries(&state, &index, source.0, up_to).await?;
        }
        let gap = if ends_rebuild {
            let extends = self.engine.oldest_snapshot() < mark.gap.to;
            Some(Gap { from: if extends { mark.gap.from } else { mark.watermark }, to: up_to })
        } else {
            // A rewrite or a transaction puts an index into use before its feeds have built it.
            let is_late = mark.watermark == Timestamp::MIN
                && up_to > Timestamp::MIN
                && index.state == IndexState::Ready
                && self.sources(&state, &index).contains(&source);
            is_late.then_some(Gap { from: ANY_AGE, to: up_to })
        };
        mark.gap = gap.unwrap_or(mark.gap);
        if gap.is_some() || !frame.is_empty() {
            frame.extend(mark_records(index.storage, source, up_to, gap));
            // A seal waits for the frame even if this call is dropped, and for the watermark in
            // memory too.
            self.pipeline
                .submit(
                    Job::plain(frame)
                        .holding(Held::new(&self.locks, held.owner()), writing.again()),
                )
                .await?;
        }
        self.marks.known.lock().insert((index.storage, source), Mark { watermark: up_to, ..mark });
        self.marks.moved.send_replace(());
        Ok(up_to)
    }

    /// Deletes, as of the snapshot, the entries for the source's rows that it has not sent again.
    async fn remove_older_entries(
        self: &Arc<Self>,
        state: &CatalogState,
        index: &Index,
        source: GroupId,
        snapshot: Timestamp,
    ) -> Result<()> {
        let table = state.table(index.table).ok_or(WorkerError::UnknownIndex(index.oid))?;
        let (map, bounds) = state
            .partition_map(table.storage)
            .zip(state.bounds(table.storage))
            .ok_or(WorkerError::StaleMap)?;
        // The snapshot lacks the rows that the source has got since.
        if map.partitions.iter().any(|rows| {
            rows.group == source && rows.arrival.is_some_and(|arrival| arrival.at > snapshot)
        }) {
            return Err(WorkerError::SnapshotTooOld);
        }
        for partition in self.owned(state, index.storage) {
            let mut from = Some(partition.range.lo.clone());
            while let Some(lo) = from {
                let entries = self.rows(index.storage, &partition, lo, Timestamp::MAX).await?;
                let mut changes = Vec::new();
                for (key, version, entry) in entries.rows {
                    if version < snapshot
                        && map.partitions[bounds.route(stored_key(&entry)?)].group == source
                    {
                        changes.push(Change {
                            relation: index.storage,
                            key,
                            value: None,
                            before: None,
                        });
                    }
                }
                if !changes.is_empty() {
                    // The frame with the watermark syncs it.
                    self.pipeline
                        .submit(
                            Job::plain(vec![(
                                partition.shard,
                                Record::Write { at: snapshot, changes },
                            )])
                            .buffered(),
                        )
                        .await?;
                }
                from = entries.next;
            }
        }
        Ok(())
    }

    fn entries_frame(
        &self,
        state: &CatalogState,
        index: &Index,
        request: IndexFeedRequest,
    ) -> Result<Frame> {
        let mut checked = BTreeSet::new();
        let mut records: BTreeMap<(ShardId, Timestamp), Vec<Change>> = BTreeMap::new();
        for change in request.changes {
            if checked.insert(change.partition.id) {
                self.check(state, index.storage, change.partition)?;
            }
            let entry = Change {
                relation: index.storage,
                key: change.key,
                value: change.value,
                before: None,
            };
            records.entry((change.partition.shard, change.at)).or_default().push(entry);
        }
        Ok(records
            .into_iter()
            .map(|((shard, at), changes)| (shard, Record::Write { at, changes }))
            .collect())
    }

    /// The watermark of an index and a source, read from disk the first time.
    pub(super) fn mark(&self, storage: RelationId, source: Source) -> Mark {
        let mut known = self.marks.known.lock();
        let mark = known.entry((storage, source)).or_insert_with(|| {
            let stored =
                |prefix| self.engine.metadata(MARKS_SHARD, &metadata_key(prefix, storage, source));
            let at = stored(MARK_PREFIX)
                .and_then(|bytes| bytes.as_ref().try_into().ok())
                .map_or(0, u64::from_be_bytes);
            let gap = stored(GAP_PREFIX).and_then(|bytes| Gap::decode(&bytes)).unwrap_or_default();
            Mark { watermark: Timestamp(at), gap, turn: Turn::default() }
        });
        mark.clone()
    }

    /// See [`rpc::worker_api::WorkerApi::index_fresh`].
    pub(crate) async fn index_fresh(
        &self,
        version: CatalogVersion,
        index: Oid,
        storage: RelationId,
        at: Timestamp,
        wait_ms: u32,
    ) -> Result<bool> {
        let limit = Duration::from_millis(u64::from(wait_ms)).min(FRESH_WAIT_MAX);
        let _known = self.state(version).await?;
        let mut moved = self.marks.moved.subscribe();
        let fresh = async {
            loop {
                self.pass_gates(|gate| gate.seal.relations.contains(&storage)).await?;
                let state = self.cache.current();
                // The reader of an index that was dropped or rebuilt reads the table instead.
                let Some(index) = state.index(index) else { return Ok(false) };
                if index.storage != storage || has_moved(&state, storage, version) {
                    return Ok(false);
                }
                let is_ready = |source| self.mark(storage, source).watermark >= at;
                if self.sources(&state, &index).into_iter().all(is_ready) {
                    // A group whose rows have left may have fed this snapshot.
                    let mut gaps = state
                        .groups()
                        .map(|group| self.mark(storage, (group.id, SOURCE_SHARD)).gap);
                    return Ok(!gaps.any(|gap| gap.has(at, self.engine.oldest_snapshot())));
                }
                // The sender outlives this loop.
                _ = moved.changed().await;
            }
        };
        let hurried = self.hurry_sources(index, at).then(|()| std::future::pending());
        let fresh = async {
            tokio::select! { biased; fresh = fresh => fresh, never = hurried => never }
        };
        tokio::time::timeout(limit, fresh).await.unwrap_or(Ok(false))
    }

    /// Ends the pauses of the feeds that have not reached a timestamp. One that does not hear of it
    /// goes on by itself.
    async fn hurry_sources(&self, index: Oid, at: Timestamp) {
        let state = self.cache.current();
        let Some(known) = state.index(index) else { return };
        let (storage, sources) = (known.storage, self.sources(&state, &known));
        let behind = sources.into_iter().filter(|it| self.mark(storage, *it).watermark < at);
        let hurried = behind.map(|(group, _)| async move {
            let request = MaintenanceRequest::Hurry { storage, owner: Some(self.id) };
            self.directory.leader(group)?.maintenance(request).await
        });
        join_all(hurried).await;
    }

    /// The sources that feed this worker's part of an index: none, when it has no part.
    fn sources(&self, state: &CatalogState, index: &Index) -> BTreeSet<Source> {
        if self.owned(state, index.storage).is_empty() {
            return BTreeSet::new();
        }
        let map = state.table(index.table).and_then(|table| state.partition_map(table.storage));
        map.iter().flat_map(|map| &map.partitions).map(|p| (p.group, SOURCE_SHARD)).collect()
    }
}
