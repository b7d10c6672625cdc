//! Answers requests for partition sizes, and counts a partition by a scan when its size is unknown
//! or too uncertain.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::IndexState;
use catalog::state::CatalogState;
use common::ids::{PartitionId, RelationId};
use rpc::worker_api::PartitionSize;

use super::walk::walk;
use super::{Counted, SMALL_ROWS};
use crate::core::{Core, OwnedPartition};
use crate::index::entries::with_prefix;

/// How long an asker waits for a first count before it gets what has been counted so far.
const FIRST_COUNT_WAIT: Duration = Duration::from_millis(1_500);

/// Counting again takes at most this part of the time.
const PAUSE_FACTOR: u32 = 20;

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
            counts.push(common::tasks::spawn("count", count(Arc::clone(core), counted, owned)));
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

async fn count(core: Arc<Core>, counted: Counted, partition: OwnedPartition) {
    let began = core.clock.monotonic();
    let first = core.sizes.update(counted, |known| {
        known.uncertain = 0;
        !known.complete
    });
    let space = counted.local_index.unwrap_or(counted.relation);
    let add = |size: &mut PartitionSize, key: &[u8], row: &[u8]| {
        size.rows += 1;
        size.bytes += (key.len() + row.len()) as u64;
    };
    let publish = |size: &PartitionSize| {
        core.sizes.update(counted, |known| {
            (known.size.rows, known.size.bytes) = (size.rows, size.bytes);
        });
    };
    let progress = |size: &PartitionSize| {
        if first {
            publish(size);
        }
    };
    let size = match walk(&core, (space, &partition), PartitionSize::default(), add, progress).await
    {
        Ok(size) => size,
        Err(error) => {
            tracing::warn!(%error, partition = %partition.id, "a partition could not be counted");
            core.sizes.update(counted, |known| known.size.is_counting = false);
            return;
        }
    };
    publish(&size);
    let now = core.clock.monotonic();
    let pause = if size.rows < SMALL_ROWS { 0 } else { PAUSE_FACTOR };
    core.sizes.update(counted, |known| {
        known.size.is_counting = false;
        known.complete = true;
        known.next = now + now.saturating_sub(began) * pause;
    });
}
