//! Answers requests for partition sizes, and counts a partition by a scan when its size is unknown
//! or too uncertain.

use std::collections::HashMap;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::objects::IndexState;
use catalog::state::CatalogState;
use common::ids::{OwnWrites, PartitionId, RelationId, Timestamp};
use rpc::worker_api::PartitionSize;
use storage::{ScanEnd, ScanRange};

use super::{Counted, SMALL_ROWS};
use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
use crate::index::entries::with_prefix;
use crate::read::after;

/// How long an asker waits for a first count before it gets what has been counted so far.
const FIRST_COUNT_WAIT: Duration = Duration::from_millis(1_500);

/// A running count is published after this many rows.
const PUBLISH_ROWS: u64 = 4_096;

/// Counting again takes at most this part of the time.
const PAUSE_FACTOR: u32 = 20;

/// Undecided transactions that a count meets in one step before it gives up.
const UNDECIDED_MAX: u32 = 16;

/// The sizes of partitions of this worker; nothing for others.
pub(crate) async fn sizes(
    core: &Arc<Core>,
    asked: Vec<(RelationId, PartitionId)>,
) -> Vec<PartitionSize> {
    let state = core.cache.current();
    let (mut counts, mut found) = (Vec::new(), Vec::with_capacity(asked.len()));
    for &(space, partition) in &asked {
        let own = locate(core, &state, space, partition);
        found.push(own.as_ref().map(|(counted, _)| *counted));
        if let Some((counted, owned)) = own
            && core.sizes.claim(counted, core.clock.monotonic())
        {
            let core = Arc::clone(core);
            counts.push(common::tasks::spawn_blocking(move || count(&core, counted, &owned)));
        }
    }
    if !counts.is_empty() {
        // Not in time: what has been counted so far is answered.
        let _late = tokio::time::timeout(FIRST_COUNT_WAIT, futures::future::join_all(counts)).await;
    }
    let uncommitted = uncommitted(core);
    let size = |counted: Counted| {
        let open = uncommitted.get(&counted.partition).filter(|_| counted.local_index.is_none());
        let (uncommitted_rows, uncommitted_bytes) = open.copied().unwrap_or_default();
        let committed = core.sizes.update(counted, |known| known.size);
        PartitionSize { uncommitted_rows, uncommitted_bytes, ..committed }
    };
    found.into_iter().map(|counted| counted.map(size).unwrap_or_default()).collect()
}

/// The keys that a key space has in a partition of this worker.
fn locate(
    core: &Core,
    state: &CatalogState,
    space: RelationId,
    partition: PartitionId,
) -> Option<(Counted, OwnedPartition)> {
    let mut counted = Counted { relation: space, partition, local_index: None };
    if state.partition(space, partition).is_none() {
        let table = state.table_of_storage(space)?;
        // A build adds entries without any write that would outdate their count.
        state
            .indexes_of(&table)
            .find(|index| index.storage == space && index.state == IndexState::Ready)?;
        counted = Counted { relation: table.storage, partition, local_index: Some(space) };
    }
    let own = state.partition(counted.relation, partition).filter(|own| own.group == core.id)?;
    let mut range = state.range_of(counted.relation, partition)?;
    if counted.local_index.is_some() {
        range.lo = with_prefix(partition, &[]);
        range.hi = Some(with_prefix(PartitionId(partition.0 + 1), &[]));
    }
    Some((counted, OwnedPartition { id: partition, shard: own.shard, range }))
}

/// The rows and bytes that open transactions have written to each partition.
fn uncommitted(core: &Core) -> HashMap<PartitionId, (i64, u64)> {
    let mut sums: HashMap<PartitionId, (i64, u64)> = HashMap::new();
    for participant in core.participants.all() {
        participant.visit_sizes(|(partition, change)| {
            let (rows, bytes) = sums.entry(*partition).or_default();
            *rows += change.rows;
            *bytes += change.bytes.max(0).cast_unsigned();
        });
    }
    sums
}

fn count(core: &Core, counted: Counted, partition: &OwnedPartition) {
    let began = core.clock.monotonic();
    let first = core.sizes.update(counted, |known| {
        known.uncertain = 0;
        !known.complete
    });
    let space = counted.local_index.unwrap_or(counted.relation);
    let mut size = PartitionSize { is_counting: true, ..PartitionSize::default() };
    let mut lo = Some(partition.range.lo.clone());
    while let Some(from) = lo {
        let (chunk, next) = match count_chunk(core, space, partition, &from) {
            Ok(chunk) => chunk,
            Err(error) => {
                tracing::warn!(
                    %error,
                    partition = %partition.id,
                    "a partition could not be counted"
                );
                core.sizes.update(counted, |known| known.size.is_counting = false);
                return;
            }
        };
        size.rows += chunk.rows;
        size.bytes += chunk.bytes;
        if first || next.is_none() {
            core.sizes.update(counted, |known| known.size = size);
        }
        lo = next;
    }
    let now = core.clock.monotonic();
    let pause = if size.rows < SMALL_ROWS { 0 } else { PAUSE_FACTOR };
    core.sizes.update(counted, |known| {
        known.size.is_counting = false;
        known.complete = true;
        known.next = now + now.saturating_sub(began) * pause;
    });
}

/// Counts some rows; answers where to go on. A transaction that is not decided is taken as
/// committed: this is an estimate.
fn count_chunk(
    core: &Core,
    relation: RelationId,
    partition: &OwnedPartition,
    lo: &[u8],
) -> Result<(PartitionSize, Option<Bytes>)> {
    let view = core.engine.view(partition.shard);
    let range = ScanRange { relation, lo, hi: partition.range.hi.as_deref(), reverse: false };
    let mut own = None;
    for _ in 0..UNDECIDED_MAX {
        let (mut size, mut last) = (PartitionSize::default(), None);
        let end = view.scan(range, Timestamp::MAX, own, &mut |key, _, value| {
            size.rows += 1;
            size.bytes += (key.len() + value.len()) as u64;
            if size.rows < PUBLISH_ROWS {
                return ControlFlow::Continue(());
            }
            last = Some(after(key));
            ControlFlow::Break(())
        })?;
        match end {
            ScanEnd::Done => return Ok((size, None)),
            ScanEnd::Stopped => return Ok((size, last)),
            ScanEnd::Undecided(transaction) => own = Some(OwnWrites::all(transaction)),
        }
    }
    Err(WorkerError::Undecided(own.map(|own| own.transaction).unwrap_or_default()))
}
