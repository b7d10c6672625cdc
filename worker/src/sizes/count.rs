//! Answers requests for partition sizes, and counts a partition by a scan when its size is unknown
//! or too uncertain.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::{OwnWrites, PartitionId, RelationId, Timestamp};
use rpc::worker_api::PartitionSize;
use storage::{ScanEnd, ScanRange};

use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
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
    let mut counts = Vec::new();
    for &(relation, partition) in &asked {
        let Some(own) = state.partition(relation, partition).filter(|own| own.group == core.id)
        else {
            continue;
        };
        let Some(range) = state.range_of(relation, partition) else { continue };
        let owned = OwnedPartition { id: partition, shard: own.shard, range };
        if core.sizes.claim(relation, partition, core.clock.monotonic()) {
            let core = Arc::clone(core);
            counts.push(common::tasks::spawn_blocking(move || count(&core, relation, &owned)));
        }
    }
    if !counts.is_empty() {
        // Not in time: what has been counted so far is answered.
        let _late = tokio::time::timeout(FIRST_COUNT_WAIT, futures::future::join_all(counts)).await;
    }
    asked.into_iter().map(|(_, partition)| core.sizes.get(partition).size).collect()
}

fn count(core: &Core, relation: RelationId, partition: &OwnedPartition) {
    let began = core.clock.monotonic();
    core.sizes.known.lock().entry(partition.id).or_default().uncertain = 0;
    let first = !core.sizes.get(partition.id).complete;
    let mut size = PartitionSize::default();
    let mut lo = Some(partition.range.lo.clone());
    while let Some(from) = lo {
        let (chunk, next) = match count_chunk(core, relation, partition, &from) {
            Ok(counted) => counted,
            Err(error) => {
                tracing::warn!(
                    %error,
                    partition = %partition.id,
                    "a partition could not be counted"
                );
                core.sizes.known.lock().entry(partition.id).or_default().counting = false;
                return;
            }
        };
        size.rows += chunk.rows;
        size.bytes += chunk.bytes;
        if first || next.is_none() {
            core.sizes.known.lock().entry(partition.id).or_default().size = size;
        }
        lo = next;
    }
    let now = core.clock.monotonic();
    let mut known = core.sizes.known.lock();
    let known = known.entry(partition.id).or_default();
    known.counting = false;
    known.complete = true;
    known.next = now + now.saturating_sub(began) * PAUSE_FACTOR;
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
