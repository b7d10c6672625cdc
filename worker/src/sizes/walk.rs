//! Visits the committed rows of a partition: all of a small relation, and a sample of a large one.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::ids::{RelationId, Timestamp};
use storage::{SampledRow, Sampling, ScanEnd, ScanRange};

use crate::core::{Core, OwnedPartition};
use crate::error::Result;
use crate::read::{after, read};

const CHUNK_ROWS: usize = 16_384;
/// A relation whose table files in a shard have more versions or bytes is sampled.
const SCANNED_VERSIONS_MAX: u64 = 250_000;
const SCANNED_BYTES_MAX: u64 = 32 << 20;
/// Its partitions of up to this size are scanned all the same: a sample resolves only whole blocks.
const SCANNED_PART_BYTES_MAX: u64 = 512 << 10;

/// Adds rows to `sum` with `visit`, in the order of their keys, on threads that may block.
/// Also returns the space that the partition takes, if it was sampled.
pub(crate) async fn walk<T: Send + 'static>(
    core: &Arc<Core>,
    (relation, partition): (RelationId, &OwnedPartition),
    sampling: Sampling,
    mut sum: T,
    visit: fn(&mut T, SampledRow<'_>),
) -> Result<(T, Option<u64>)> {
    let mut lo = partition.range.lo.clone();
    let (versions, bytes) = core.engine.view(partition.shard).flushed(relation);
    let is_large = versions > SCANNED_VERSIONS_MAX || bytes > SCANNED_BYTES_MAX;
    let mut is_first = true;
    loop {
        let may_sample = std::mem::take(&mut is_first) && is_large;
        let (view, hi) = (core.engine.view(partition.shard), partition.range.hi.clone());
        let chunk = move || {
            let range = ScanRange { relation, lo: &lo, hi: hi.as_deref(), reverse: false };
            let stored = may_sample.then(|| view.stored_bytes(range)).transpose()?;
            if stored.is_some_and(|bytes| bytes > SCANNED_PART_BYTES_MAX) {
                view.sample(range, sampling, &mut |row| visit(&mut sum, row))?;
                return Ok((sum, lo, ScanEnd::Done, stored));
            }
            let (mut rows, mut last) = (0, Vec::new());
            let end = view.scan(range, Timestamp::MAX, None, &mut |key, _, row| {
                visit(&mut sum, SampledRow::new(key, row, 1.0));
                key.clone_into(&mut last);
                rows += 1;
                if rows < CHUNK_ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok((sum, if rows > 0 { after(&last) } else { lo }, end, None))
        };
        let (end, sampled);
        (sum, lo, end, sampled) = read(false, chunk).await?;
        match end {
            ScanEnd::Done => return Ok((sum, sampled)),
            ScanEnd::Stopped => {}
            // Its client may have been answered already.
            ScanEnd::Undecided(transaction) => core.resolve(transaction).await?,
        }
    }
}
