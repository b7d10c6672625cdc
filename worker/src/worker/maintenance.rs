//! CHECKPOINT and VACUUM FULL.

use std::sync::Arc;
use std::time::Duration;

use common::error::{Report, SqlError};
use common::ids::Timestamp;
use rpc::worker_api::StorageTask;

use crate::core::Core;
use crate::error::WorkerError;

/// The horizon trails the present by ten seconds. One that has not come after this long is held by
/// a snapshot in use.
const HORIZON_WAIT: Duration = Duration::from_secs(12);
const HORIZON_POLL: Duration = Duration::from_millis(250);
/// With less data than this, what a later horizon frees is not worth the wait.
const WORTH_WAITING_BYTES: u64 = 16 << 20;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::maintain`].
    pub(crate) async fn maintain(&self, task: StorageTask) -> Result<(), Report> {
        if let StorageTask::Compact(before) = task {
            self.await_horizon(before).await?;
        }
        let engine = Arc::clone(&self.engine);
        let done = common::tasks::blocking(move || match task {
            StorageTask::Checkpoint => engine.checkpoint(),
            StorageTask::Compact(_) => engine.compact(),
        });
        done.await
            .map_err(|error| WorkerError::Background(error.to_string()))?
            .map_err(|error| error.report())
    }

    async fn await_horizon(&self, at: Timestamp) -> Result<(), Report> {
        let stats = self.engine.stats();
        if stats.base_bytes + stats.memtable_bytes < WORTH_WAITING_BYTES {
            return Ok(());
        }
        let deadline = self.clock.monotonic() + HORIZON_WAIT;
        while self.engine.oldest_snapshot() < at && self.clock.monotonic() < deadline {
            tokio::time::sleep(HORIZON_POLL).await;
            self.learn_horizon().await?;
        }
        Ok(())
    }
}
