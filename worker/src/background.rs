//! The worker's background tasks. All of them end when the stop token is cancelled.
//!
//! [`start`] lists them all. [`horizon`] has the periodic exchanges with the catalog, and
//! [`storage_cleanup`] removes the rows of dropped relations and [`abandoned_files`], and writes
//! the [`shapes`] of others. The other tasks are in the folders that they serve.

mod abandoned_files;
mod horizon;
mod shapes;
mod storage_cleanup;

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use rpc::beat::beat;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::core::Core;
use crate::index::feed_source;
use crate::locks::deadlocks;

/// Between looks at transactions that are silent, and at decisions that the log has refused.
const TEND: Duration = Duration::from_secs(1);

/// Starts them.
pub(crate) fn start(core: &Arc<Core>, stop: &CancellationToken) -> Vec<JoinHandle<()>> {
    // Before anything else can let go of log or versions that a feed still needs.
    feed_source::load(core);
    let mut tasks = vec![
        spawn("oldest_snapshot", horizon::exchange_snapshots(Arc::clone(core), stop.clone())),
        spawn("deadlocks", deadlocks::watch(Arc::clone(core), stop.clone())),
        spawn("transactions", tend_transactions(Arc::clone(core), stop.clone())),
        spawn("deferred_decisions", write_deferred(Arc::clone(core), stop.clone())),
        spawn("index_feeds", feed_source::supervise(Arc::clone(core), stop.clone())),
        spawn("capture", crate::capture::tending::run(Arc::clone(core), stop.clone())),
        spawn("graphs", crate::vector::supervisor::run(Arc::clone(core), stop.clone())),
        spawn("storage_cleanup", storage_cleanup::run(Arc::clone(core), stop.clone())),
    ];
    if core.pipeline.is_replicated() {
        tasks.push(spawn("unclaimed", release_unclaimed(Arc::clone(core), stop.clone())));
    }
    tasks
}

fn spawn(name: &'static str, task: impl Future<Output = ()> + Send + 'static) -> JoinHandle<()> {
    common::tasks::spawn(name, task)
}

async fn tend_transactions(core: Arc<Core>, stop: CancellationToken) {
    loop {
        if stop.run_until_cancelled(core.tend_transactions()).await.is_none() {
            return;
        }
        if stop.run_until_cancelled(beat(TEND)).await.is_none() {
            return;
        }
    }
}

async fn write_deferred(core: Arc<Core>, stop: CancellationToken) {
    while stop.run_until_cancelled(beat(TEND)).await.is_some() {
        stop.run_until_cancelled(core.pipeline.write_deferred()).await;
    }
}

async fn release_unclaimed(core: Arc<Core>, stop: CancellationToken) {
    let mut claimed = HashMap::new();
    while stop.run_until_cancelled(core.pipeline.heartbeat()).await.is_some() {
        stop.run_until_cancelled(core.release_unclaimed(&mut claimed)).await;
    }
}
