//! Signs of life to the catalog, and the exchange of the oldest snapshot, below which versions may go.

use std::sync::Arc;
use std::time::Duration;

use catalog::error::MISMATCH;
use common::error::Report;
use common::ids::Timestamp;
use tokio_util::sync::CancellationToken;

use crate::core::Core;
use crate::identity::Registered;

/// Between signs of life; the catalog waits for three of them.
const HEARTBEAT: Duration = Duration::from_secs(2);
/// Between signs of life while the log grows, and how long the last one may take.
const PROGRESS: Duration = Duration::from_millis(250);
/// Between exchanges of the oldest snapshot.
const SNAPSHOTS: Duration = Duration::from_secs(5);

/// Tells the catalog that this worker is there and how far its log has come, until `stop`. If the catalog rejects the worker, the node stops.
pub(crate) async fn beat(core: Arc<Core>, registered: Registered, stop: CancellationToken) {
    let (mut sent, mut due) = (registered.heartbeat(&core.engine), core.clock.monotonic() + HEARTBEAT);
    while stop.run_until_cancelled(tokio::time::sleep(PROGRESS)).await.is_some() {
        if core.clock.monotonic() >= due {
            due = core.clock.monotonic() + HEARTBEAT;
        } else if registered.heartbeat(&core.engine) == sent {
            continue;
        }
        sent = registered.heartbeat(&core.engine);
        match stop.run_until_cancelled(core.catalog.heartbeat(sent)).await {
            Some(Err(error)) if error.sqlstate == MISMATCH => return core.cache.fail(error),
            Some(Err(error)) => tracing::debug!(%error, "the catalog does not hear this worker"),
            Some(Ok(())) | None => {}
        }
    }
    if let Ok(Err(error)) = tokio::time::timeout(PROGRESS, core.catalog.heartbeat(registered.heartbeat(&core.engine))).await {
        tracing::debug!(%error, "the catalog does not hear where this worker has stopped");
    }
}

/// Notes the catalog's position on disk from time to time, and at `stop`. It is apart from [`beat`], since an append may have to wait.
pub(crate) async fn note_catalog(core: Arc<Core>, mut registered: Registered, stop: CancellationToken) {
    while !stop.is_cancelled() {
        stop.run_until_cancelled(tokio::time::sleep(HEARTBEAT)).await;
        if let Err(error) = registered.note_seen(&core.engine, core.cache.position()).await {
            tracing::debug!(%error, "the catalog's position was not noted");
        }
    }
}

impl Core {
    /// Learns the oldest snapshot of the cluster. What this worker itself still reads is its own oldest.
    pub(crate) async fn learn_horizon(&self) -> Result<(), Report> {
        let pinned = || self.feeds.oldest_pinned().unwrap_or(Timestamp::MAX);
        let oldest = self.catalog.oldest_snapshot(format!("worker-{}", self.id), pinned()).await?;
        self.engine.set_oldest_snapshot(oldest.min(pinned()));
        Ok(())
    }
}

/// Tells how far the votes of this worker have their decisions, and learns the same of the others: what was committed below that may be forgotten.
async fn exchange_decisions(core: &Arc<Core>) -> Result<(), Report> {
    let up_to = core.decided_up_to().await?;
    let all = core.catalog.votes_decided(core.id, up_to).await?;
    core.engine.set_decided_up_to(all.into_iter().collect());
    Ok(())
}

/// Learns what may be forgotten, until `stop`.
pub(crate) async fn exchange_snapshots(core: Arc<Core>, stop: CancellationToken) {
    while stop.run_until_cancelled(tokio::time::sleep(SNAPSHOTS)).await.is_some() {
        match stop.run_until_cancelled(core.learn_horizon()).await {
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::debug!(%error, "the oldest snapshot is not known"),
            None => return,
        }
        match stop.run_until_cancelled(exchange_decisions(&core)).await {
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::debug!(%error, "which decisions are still needed is not known"),
            None => return,
        }
    }
}
