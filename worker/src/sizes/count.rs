//! Answers requests for partition sizes, and counts a partition when its size is unknown or too
//! uncertain.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::IndexState;
use catalog::state::CatalogState;
use common::ids::{PartitionId, RelationId};
use rpc::worker_api::PartitionSize;
use storage::{SampledRow, Sampling, ScanRange, TransactionState};

use super::walk::walk;
use super::{Counted, SMALL_ROWS, SizeChange};
use crate::core::{Core, OwnedPartition};
use crate::index::entries::with_prefix;
use crate::read::read;

/// How long an asker waits for a first count before it gets a size of zero.
const FIRST_COUNT_WAIT: Duration = Duration::from_millis(1_500);

/// So many rows of a large partition are read where its table files overlap or have dead versions.
const SAMPLED_ROWS: usize = 400;

/// Counting again takes at most this part of the time.
const PAUSE_FACTOR: u32 = 20;

/// The sizes of partitions of this worker; nothing for others.
pub(crate) async fn sizes(
    core: &Arc<Core>,
    asked: Vec<(RelationId, PartitionId)>,
) -> Vec<PartitionSize> {
    let state = core.cache.current();
    let located: Vec<_> =
        asked.iter().map(|(space, partition)| locate(core, &state, *space, *partition)).collect();
    let found: Vec<_> =
        located.iter().map(|own| own.as_ref().map(|(counted, _)| *counted)).collect();
    let deadline = tokio::time::Instant::now() + FIRST_COUNT_WAIT;
    // Another asker's count may miss a commit that this one knows of, and is then repeated.
    let _late = tokio::time::timeout_at(deadline, await_counts(core, &found)).await;
    let stored = stored_bytes(core, located.clone()).await;
    for (at, located) in located.into_iter().enumerate() {
        if let Some((counted, owned)) = located
            && core.sizes.claim(counted, stored.get(at).copied().flatten(), core.clock.monotonic())
        {
            let core = Arc::clone(core);
            common::tasks::spawn("count", async move {
                count(Arc::clone(&core), counted, owned).await;
                core.sizes.count_ended.notify_waiters();
            });
        }
    }
    let _late = tokio::time::timeout_at(deadline, await_counts(core, &found)).await;
    let uncommitted = uncommitted(core);
    let size = |counted: Counted| {
        let open = uncommitted.get(&counted.partition).filter(|_| counted.local_index.is_none());
        let (uncommitted_rows, uncommitted_bytes) =
            open.map_or((0, 0), |change| (change.rows, change.bytes.cast_unsigned()));
        let committed = core.sizes.update(counted, |known| known.size);
        PartitionSize { uncommitted_rows, uncommitted_bytes, ..committed }
    };
    let sizes = found.into_iter().map(|counted| counted.map(size).unwrap_or_default());
    let stored = stored.into_iter().chain(std::iter::repeat(None));
    sizes.zip(stored).map(|(size, stored_bytes)| PartitionSize { stored_bytes, ..size }).collect()
}

/// The space that each takes, unless the index of a table file cannot be read.
async fn stored_bytes(
    core: &Arc<Core>,
    located: Vec<Option<(Counted, OwnedPartition)>>,
) -> Vec<Option<u64>> {
    let engine = Arc::clone(&core.engine);
    let of_one = move |(counted, OwnedPartition { shard, range, .. }): (Counted, _)| {
        let relation = counted.local_index.unwrap_or(counted.relation);
        let range = ScanRange { relation, lo: &range.lo, hi: range.hi.as_deref(), reverse: false };
        engine.view(shard).stored_bytes(range).ok()
    };
    let of_all = move || Ok(located.into_iter().map(|own| own.and_then(&of_one)).collect());
    read(false, of_all).await.unwrap_or_default()
}

/// Waits for the counts that have begun within the last [`FIRST_COUNT_WAIT`].
async fn await_counts(core: &Core, all: &[Option<Counted>]) {
    let now = core.clock.monotonic();
    for counted in all {
        let Some(counted) = *counted else { continue };
        loop {
            let ended = core.sizes.count_ended.notified();
            let known = core.sizes.update(counted, |known| *known);
            if !known.size.is_counting || now >= known.began + FIRST_COUNT_WAIT {
                break;
            }
            ended.await;
        }
    }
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

/// The rows and bytes that open transactions have written to each partition. One that is committed
/// and has not ended yet is left out where a count may have seen it.
fn uncommitted(core: &Core) -> HashMap<PartitionId, SizeChange> {
    let mut sums: HashMap<PartitionId, SizeChange> = HashMap::new();
    for participant in core.participants.all() {
        let state = core.engine.transaction_state(participant.id);
        participant.visit_sizes(|(partition, change)| {
            if let TransactionState::Committed(at) = state
                && at <= core.sizes.get(*partition).counted_up_to
            {
                return;
            }
            let sum = sums.entry(*partition).or_default();
            sum.rows += change.rows;
            sum.bytes += change.bytes.max(0);
        });
    }
    sums
}

async fn count(core: Arc<Core>, counted: Counted, partition: OwnedPartition) {
    let _turn = core.sizes.turns.acquire().await;
    let began = core.clock.monotonic();
    core.sizes.update(counted, |known| known.uncertain = 0);
    let space = counted.local_index.unwrap_or(counted.relation);
    let add = |(rows, bytes): &mut (f64, f64), row: SampledRow<'_>| {
        (*rows, *bytes) = (*rows + row.rows, *bytes + row.bytes);
    };
    let sampling = Sampling::Sums(SAMPLED_ROWS);
    let walked = walk(&core, (space, &partition), sampling, (0.0, 0.0), add).await;
    let (rows, bytes, sampled_bytes) = match walked {
        Ok(((rows, bytes), sampled)) => (rows.round() as u64, bytes.round() as u64, sampled),
        Err(error) => {
            tracing::warn!(%error, partition = %partition.id, "a partition could not be counted");
            core.sizes.update(counted, |known| known.size.is_counting = false);
            return;
        }
    };
    let (now, counted_up_to) = (core.clock.monotonic(), core.engine.last_timestamp());
    let pause = if rows < SMALL_ROWS { 0 } else { PAUSE_FACTOR };
    core.sizes.update(counted, |known| {
        (known.size.rows, known.size.bytes, known.size.is_counting) = (rows, bytes, false);
        (known.complete, known.counted_up_to) = (true, counted_up_to);
        known.sampled_bytes = sampled_bytes;
        known.next = now + now.saturating_sub(began) * pause;
    });
}
