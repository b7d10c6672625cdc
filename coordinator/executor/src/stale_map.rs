//! Retries after a worker has refused a request that was routed by an outdated partition map.

use std::time::Duration;

use common::ids::CatalogVersion;
use txn::coordinator::Coordinator;
pub(crate) use txn::transaction::is_stale;

/// How often a statement by itself is planned again after a worker said that its partition map is
/// stale.
pub(crate) const STALE_ATTEMPTS: u32 = 20;
/// Before the next attempt, at most.
pub(crate) const STALE_PAUSE: Duration = Duration::from_millis(20);

/// Waits before the next attempt of what was planned on that version: until this node knows of a
/// later switch of partitions, or for the whole pause.
pub(crate) async fn pause(coordinator: &Coordinator, planned: CatalogVersion) {
    let mut versions = coordinator.cache.subscribe();
    _ = tokio::time::timeout(STALE_PAUSE, async {
        while coordinator.cache.current().last_switch().0 <= planned
            && versions.changed().await.is_ok()
        {}
    })
    .await;
}
