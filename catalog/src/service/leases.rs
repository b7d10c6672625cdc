//! The catalog's side of schema leases: which coordinators may still serve with an older version.
//!
//! Leases are not stored. Only a registered coordinator gets one, so a catalog that starts, or
//! becomes the leader, assumes that each of those has just got one for an unknown version.

use std::collections::HashMap;
use std::time::Duration;

use common::clock::Clock;
use common::ids::{CatalogVersion, Timestamp};
use rpc::catalog_api::{ID_RUN, LeaseGrant, SCHEMA_LEASE_WAIT};
use tokio::sync::watch;

use super::CatalogService;
use crate::error::CatalogError;
use crate::state::CatalogState;

/// By the coordinator's name.
#[derive(Debug)]
pub(super) struct Leases(watch::Sender<HashMap<String, Lease>>);

#[derive(Clone, Copy, Debug, Default)]
struct Lease {
    seen: CatalogVersion,
    expires: Duration,
}

impl CatalogService {
    pub(super) fn grant_lease(
        &self,
        name: String,
        address: String,
        seen: CatalogVersion,
    ) -> Result<LeaseGrant, CatalogError> {
        self.heard_of_coordinator(name.clone(), address)?;
        let (at, ids) = self.oracle.take(ID_RUN).map_or((Timestamp::MIN, 0), |at| (at, ID_RUN));
        self.leases.renew(self.clock.monotonic(), name, seen);
        // Read last: a change either is in this version, or finds the lease.
        Ok(LeaseGrant { version: self.state().version(), at, ids })
    }
}

impl Leases {
    pub(super) fn new(now: Duration, state: &CatalogState) -> Self {
        let lease = Lease { expires: now + SCHEMA_LEASE_WAIT, ..Lease::default() };
        Self(watch::Sender::new(
            state.coordinators().map(|known| (known.name.clone(), lease)).collect(),
        ))
    }

    fn renew(&self, now: Duration, name: String, seen: CatalogVersion) {
        self.0.send_modify(|leases| {
            leases.retain(|_, lease| lease.expires > now);
            let lease = leases.entry(name).or_default();
            lease.seen = lease.seen.max(seen);
            lease.expires = lease.expires.max(now + SCHEMA_LEASE_WAIT);
        });
    }

    /// Until when a coordinator may serve without that version.
    fn unseen_until(&self, version: CatalogVersion) -> Duration {
        let leases = self.0.borrow();
        let lagging = leases.values().filter(|lease| lease.seen < version);
        lagging.map(|lease| lease.expires).max().unwrap_or_default()
    }

    pub(super) async fn await_version(&self, clock: &dyn Clock, version: CatalogVersion) {
        let mut renewals = self.0.subscribe();
        // Renewals from now on hold only with the version, so the end never moves later.
        let mut end = Duration::MAX;
        loop {
            end = end.min(self.unseen_until(version));
            let left = end.saturating_sub(clock.monotonic());
            if left.is_zero() {
                return;
            }
            _ = tokio::time::timeout(left, renewals.changed()).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::Arc;

    use common::clock::ManualClock;
    use futures::poll;

    use super::*;

    #[tokio::test]
    async fn a_change_waits_until_it_is_seen_or_the_lease_has_expired() {
        let (directory, clock) = (tempfile::tempdir().unwrap(), Arc::new(ManualClock::default()));
        let open = || CatalogService::open(directory.path(), Arc::clone(&clock) as _).unwrap();
        let renew = |service: &CatalogService, seen| {
            service.grant_lease("a".to_owned(), "a:1".to_owned(), CatalogVersion(seen)).unwrap();
        };
        renew(&open(), 1);
        let service = open();
        let mut change = pin!(service.leases.await_version(clock.as_ref(), CatalogVersion(2)));
        assert!(poll!(&mut change).is_pending(), "a lease outlives a restart");
        renew(&service, 2);
        assert!(poll!(&mut change).is_ready());

        let mut change = pin!(service.leases.await_version(clock.as_ref(), CatalogVersion(3)));
        for _ in 0..2 {
            assert!(poll!(&mut change).is_pending());
            clock.advance(SCHEMA_LEASE_WAIT / 2);
            renew(&service, 2);
        }
        assert!(poll!(&mut change).is_ready(), "a lagging coordinator cannot prolong the wait");
    }
}
