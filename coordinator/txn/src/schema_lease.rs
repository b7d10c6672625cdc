//! Schema leases: an acknowledged change of the catalog holds on every coordinator.
//!
//! A coordinator trusts its copy of the catalog only while it has a lease. It renews that in the
//! background, and at once when a new version arrives. A change is acknowledged when each
//! coordinator has reported its version or lost its lease. So a statement only reads the clock; one
//! that finds the lease expired asks the catalog itself.
//!
//! The coordinator of `partita start` is the only one, and needs no lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use catalog::oracle::physical_micros;
use catalog::state::changes::Change;
use catalog::state::pending::Step;
use common::error::Report;
use common::ids::{CatalogVersion, Timestamp};
use rpc::beat::{REPORT, before_beat};
use rpc::catalog_api::{SCHEMA_LEASE, SCHEMA_LEASE_WAIT};
use tokio_util::sync::CancellationToken;

use crate::coordinator::{CATALOG_WAIT, Coordinator};

/// Between renewals while the catalog does not change.
const RENEWAL_PAUSE: Duration = REPORT;
/// After a call that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// How long a client's message waits for a renewal before it is bound without one.
const BINDING_WAIT: Duration = Duration::from_secs(1);

/// A coordinator's lease.
#[derive(Debug, Default)]
pub(crate) struct SchemaLease {
    /// In microseconds of the monotonic clock.
    expires: AtomicU64,
    /// The timestamp of the last grant.
    granted: AtomicU64,
    /// Whether a client has waited for a renewal in vain since the last one.
    is_out_of_reach: AtomicBool,
}

/// Renews the lease until `stop`.
pub async fn keep_schema_lease(coordinator: Arc<Coordinator>, stop: CancellationToken) {
    if coordinator.options.address.is_empty() {
        return;
    }
    let mut versions = coordinator.cache.subscribe();
    let renewing = async {
        loop {
            versions.mark_unchanged();
            let has_failed = coordinator.renew_schema_lease().await.is_err();
            tokio::select! {
                biased;
                Ok(()) = versions.changed() => {}
                () = before_beat(if has_failed { RETRY_PAUSE } else { RENEWAL_PAUSE }) => {}
            }
        }
    };
    stop.run_until_cancelled(renewing).await;
}

impl Coordinator {
    /// Whether this coordinator is sure to know every acknowledged change.
    pub fn knows_schema(&self) -> bool {
        self.options.address.is_empty()
            || micros(self.clock.monotonic()) < self.lease.expires.load(Ordering::Acquire)
    }

    /// Whether statements must renew the lease before they use the schema.
    pub fn has_lost_schema_lease(&self) -> bool {
        !self.knows_schema()
    }

    /// Afterwards, this coordinator knows every change from before the call, even if the answer
    /// took longer than the lease lasts.
    pub async fn renew_schema_lease(&self) -> Result<(), Report> {
        let (name, address) = (self.options.name.clone(), self.options.address.clone());
        let (sent, seen) = (self.clock.monotonic(), self.cache.current().version());
        let grant = self.catalog.renew_schema_lease(name, address, seen).await?;
        self.cache.wait_for(grant.version, CATALOG_WAIT).await?;
        self.ids.stock(grant.at.0..grant.at.0 + u64::from(grant.ids), sent);
        self.lease.granted.fetch_max(grant.at.0, Ordering::AcqRel);
        self.lease.expires.fetch_max(micros(sent + SCHEMA_LEASE), Ordering::AcqRel);
        self.lease.is_out_of_reach.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// A timestamp that the oracle has passed, and usually a recent one.
    pub(crate) fn passed_timestamp(&self) -> Timestamp {
        Timestamp(self.lease.granted.load(Ordering::Acquire))
    }

    /// Tries to renew a lost lease before a statement is bound. While the catalog is away it does
    /// not wait, because the statement may not need the lease.
    pub async fn try_schema_lease(&self) {
        if !self.lease.is_out_of_reach.load(Ordering::Relaxed) {
            let renewed = tokio::time::timeout(BINDING_WAIT, self.renew_schema_lease()).await;
            self.lease.is_out_of_reach.store(!matches!(renewed, Ok(Ok(()))), Ordering::Relaxed);
        }
    }

    /// Whether this coordinator knows every change that was acknowledged before a snapshot.
    pub(crate) fn knows_schema_at(&self, snapshot: Timestamp) -> bool {
        let granted = self.passed_timestamp();
        !self.has_lost_schema_lease()
            || physical_micros(snapshot)
                < physical_micros(granted).saturating_add_unsigned(micros(SCHEMA_LEASE))
    }

    /// Waits until no coordinator serves without the `changes` of that version. It cannot fail: if
    /// the catalog does not answer, all earlier leases run out meanwhile.
    pub(crate) async fn await_coordinators(&self, version: CatalogVersion, changes: &[Change]) {
        if !changes.iter().any(concerns_statements) || self.options.address.is_empty() {
            return;
        }
        let asking = async {
            while self.catalog.await_schema_leases(version).await.is_err() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        };
        _ = tokio::time::timeout(SCHEMA_LEASE_WAIT, asking).await;
    }
}

/// Whether the statements of other sessions must take a change into account.
fn concerns_statements(change: &Change) -> bool {
    match change {
        // Readers must know beforehand that an index may go, and `nextval` that it needs a lock.
        Change::OfTransaction(_, Step::Add(pending)) => {
            pending.altered.iter().any(|table| !table.retired.is_empty())
                || !pending.sequences.is_empty()
        }
        Change::OfTransaction(_, Step::Prepare { .. } | Step::Discard) | Change::OfPlans(_) => {
            false
        }
        _ => true,
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}
