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
use parking_lot::{Mutex, RwLock};
use rpc::beat::{REPORT, before_beat};
use tokio_util::sync::CancellationToken;

use crate::coordinator::Coordinator;

/// How often the oldest snapshot is reported.
const EXCHANGE: Duration = REPORT.saturating_mul(4);

/// A statement's snapshot is no older than this, far less than versions are kept.
const AGE_MAX: Duration = Duration::from_millis(500);

/// The snapshots in use.
#[derive(Debug)]
pub struct Snapshots {
    /// One for each thread.
    slots: Box<[Arc<Slot>]>,
    floor: RwLock<Option<Floor>>,
}

/// How many use each of some snapshots. No two slots share a cache line.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Slot(Mutex<BTreeMap<Timestamp, usize>>);

impl Default for Snapshots {
    fn default() -> Self {
        let slots = (0..common::tasks::threads()).map(|_| Arc::default()).collect();
        Self { slots, floor: RwLock::default() }
    }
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
        let now = self.clock.monotonic();
        let holds = |floor: &Floor| floor.version >= version && floor.taken + AGE_MAX >= now;
        let known = self.snapshots.floor.read().filter(holds);
        let floor = known.unwrap_or_else(|| {
            let mut floor = self.snapshots.floor.write();
            floor.take_if(|floor| !holds(floor));
            *floor.get_or_insert(Floor { at, version, taken: now })
        });
        Ok(floor.at.max(progress.visible))
    }
}

/// A snapshot in use, until it is dropped.
#[derive(Debug)]
pub struct Snapshot {
    slot: Arc<Slot>,
    at: Timestamp,
}

impl Snapshots {
    /// Keeps a snapshot.
    pub fn keep(&self, at: Timestamp) -> Arc<Snapshot> {
        let slot = Arc::clone(common::tasks::own_slot(&self.slots));
        *slot.0.lock().entry(at).or_default() += 1;
        Arc::new(Snapshot { slot, at })
    }

    /// All slots are locked at once, because a snapshot may pass from one user to another.
    fn oldest(&self) -> Option<Timestamp> {
        let slots: Vec<_> = self.slots.iter().map(|slot| slot.0.lock()).collect();
        slots.iter().filter_map(|users| users.keys().next().copied()).min()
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
        let mut all = self.slot.0.lock();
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
