//! The snapshots that this coordinator's transactions and statements read at: as long as one is
//! here, no worker drops the versions that it sees.
//!
//! The oldest is reported to the catalog every [`EXCHANGE`], from which the workers learn the
//! oldest of all. A snapshot that is taken between two exchanges is safe meanwhile, because the
//! catalog keeps versions for longer than that anyhow.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use common::error::Report;
use common::ids::{CatalogVersion, Timestamp};
use parking_lot::Mutex;
use rpc::beat::{REPORT, before_beat};
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;

/// How often the oldest snapshot is reported.
const EXCHANGE: Duration = REPORT.saturating_mul(4);

/// A statement's snapshot is no older than this, far less than versions are kept.
const AGE_MAX: Duration = Duration::from_millis(500);

/// The snapshots in use.
#[derive(Debug, Default)]
pub struct Snapshots {
    /// How many use each.
    users: Mutex<BTreeMap<Timestamp, usize>>,
    floor: Mutex<Option<Floor>>,
}

/// The least snapshot for a statement: a recent timestamp above all in a version of the catalog.
#[derive(Clone, Copy, Debug)]
struct Floor {
    at: Timestamp,
    version: CatalogVersion,
    taken: Duration,
}

impl Coordinator {
    /// A timestamp that sees every commit and schema change that anybody knows of. Where the groups
    /// are in this process, it lies below the commits that wait for the log, so that a reader does
    /// not wait with them.
    pub async fn statement_timestamp(&self) -> Result<Timestamp, Report> {
        let version = self.cache.peek().version();
        let at = self.timestamp().await?;
        let Some(progress) = self.directory.commit_progress().filter(|it| it.pending <= at) else {
            return Ok(at);
        };
        let (now, mut floor) = (self.clock.monotonic(), self.snapshots.floor.lock());
        floor.take_if(|floor| floor.version < version || floor.taken + AGE_MAX < now);
        let floor = floor.get_or_insert(Floor { at, version, taken: now });
        Ok(floor.at.max(progress.visible))
    }
}

/// A snapshot in use, until it is dropped.
#[derive(Debug)]
pub struct Snapshot {
    all: Arc<Snapshots>,
    at: Timestamp,
}

impl Snapshots {
    /// Keeps a snapshot.
    pub fn keep(self: &Arc<Self>, at: Timestamp) -> Arc<Snapshot> {
        *self.users.lock().entry(at).or_default() += 1;
        Arc::new(Snapshot { all: Arc::clone(self), at })
    }

    fn oldest(&self) -> Option<Timestamp> {
        self.users.lock().first_key_value().map(|(at, _)| *at)
    }
}

impl Snapshot {
    /// Its timestamp.
    pub fn at(&self) -> Timestamp {
        self.at
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let mut all = self.all.users.lock();
        if let Some(users) = all.get_mut(&self.at) {
            *users -= 1;
            if *users == 0 {
                all.remove(&self.at);
            }
        }
    }
}

/// Reports the oldest snapshot to the catalog, until `stop`.
pub async fn report_oldest_snapshot(coordinator: Arc<Coordinator>, stop: CancellationToken) {
    let node = coordinator.options.name.clone();
    while stop.run_until_cancelled(before_beat(EXCHANGE)).await.is_some() {
        let oldest = coordinator.snapshots.oldest().unwrap_or(Timestamp::MAX);
        let reported = stop
            .run_until_cancelled(coordinator.catalog.oldest_snapshot(node.clone(), oldest))
            .await;
        if let Some(Err(error)) = reported {
            tracing::debug!(%error, "the oldest snapshot could not be told");
        }
    }
}
