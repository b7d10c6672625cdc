//! Visits the committed rows of a partition in chunks, each on a thread that may block and in a
//! view of its own.

use std::ops::ControlFlow;
use std::sync::Arc;

use common::ids::{RelationId, Timestamp};
use storage::{ScanEnd, ScanRange};

use crate::core::{Core, OwnedPartition};
use crate::error::Result;
use crate::read::{after, read};

const CHUNK_ROWS: usize = 16_384;

/// Adds each key and row to `sum` with `visit`, and shows it to `progress` after each chunk.
pub(super) async fn walk<T: Send + 'static>(
    core: &Arc<Core>,
    (relation, partition): (RelationId, &OwnedPartition),
    mut sum: T,
    visit: fn(&mut T, &[u8], &[u8]),
    progress: impl Fn(&T) + Send,
) -> Result<T> {
    let mut lo = partition.range.lo.clone();
    loop {
        let (view, hi) = (core.engine.view(partition.shard), partition.range.hi.clone());
        let chunk = move || {
            let range = ScanRange { relation, lo: &lo, hi: hi.as_deref(), reverse: false };
            let (mut rows, mut last) = (0, Vec::new());
            let end = view.scan(range, Timestamp::MAX, None, &mut |key, _, row| {
                visit(&mut sum, key, row);
                key.clone_into(&mut last);
                rows += 1;
                if rows < CHUNK_ROWS { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            Ok((sum, if rows > 0 { after(&last) } else { lo }, end))
        };
        let end;
        (sum, lo, end) = read(false, chunk).await?;
        match end {
            ScanEnd::Done => return Ok(sum),
            ScanEnd::Stopped => progress(&sum),
            // Its client may have been answered already.
            ScanEnd::Undecided(transaction) => core.resolve(transaction).await?,
        }
    }
}
