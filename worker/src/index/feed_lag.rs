//! How far asynchronous indexes are behind the rows of this worker, partition by partition.

use std::sync::Arc;

use common::ids::LogPosition;
use rpc::worker_api::IndexLag;
use storage::StorageError;

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::feed_log::LogReader;
use crate::index::feed_source::READ_BYTES;
use crate::read::read;

/// Changes are counted in so much of the log; the lag of an index that is further behind is larger
/// than what is reported.
const COUNTED_BYTES_MAX: u64 = 64 << 20;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::index_lag`].
    pub(crate) async fn index_lag(&self) -> Result<Vec<IndexLag>> {
        let state = self.cache.current();
        let mut lags = Vec::new();
        for index in state.asynchronous_indexes() {
            let Some(reached) = self.feeds.reached(index.storage) else { continue };
            let Some(table) = state.table(index.table) else { continue };
            let Some((map, bounds)) =
                state.partition_map(table.storage).zip(state.bounds(table.storage))
            else {
                continue;
            };
            let mut changes = vec![0; map.partitions.len()];
            // A feed that waits for its rebuild has let go of the log.
            let start = reached.position.max(self.engine.log_start());
            let mut log = LogReader::new(start, reached.sent);
            let end = self.engine.log_end().min(LogPosition(start.0 + COUNTED_BYTES_MAX));
            while log.position() < end {
                let (engine, from) = (Arc::clone(&self.engine), log.position());
                let frames = match read(false, move || Ok(engine.read_log(from, READ_BYTES)?)).await
                {
                    Err(WorkerError::Storage(StorageError::LogRemoved { .. })) => break,
                    frames => frames?,
                };
                if frames.is_empty() {
                    break;
                }
                log.take(table.storage, frames, &mut |_, change| {
                    changes[bounds.route(&change.key)] += 1;
                    Ok(())
                })?;
            }
            let late = self.clock.unix_micros() - catalog::oracle::physical_micros(reached.sent);
            // A feed with nothing to send takes few steps.
            let is_level = self.feeds.is_built(index.storage) && reached.position >= end;
            let lag_ms = if is_level { 0 } else { u64::try_from(late).unwrap_or(0) / 1_000 };
            let own = map
                .partitions
                .iter()
                .zip(changes)
                .filter(|(partition, _)| partition.group == self.id);
            lags.extend(own.map(|(partition, changes)| IndexLag {
                index: index.oid,
                source: partition.id,
                watermark: reached.sent,
                lag_ms,
                changes,
            }));
        }
        Ok(lags)
    }
}
