//! Admission leases: for a moment, any transaction is admitted as a writer of a partition without a
//! wait and without a refusal. A distant coordinator then answers an INSERT that locks no key
//! before its admission has arrived here.
//!
//! A lease counts as a [writer](super::writers), so whoever waits for the writers of an older
//! schema waits for it too. LOCK TABLE and seals let the leases of a table lapse before they hold
//! anybody back. Leases end with the leader's term, as locks do.

use std::sync::Arc;
use std::time::Duration;

use common::ids::RelationId;
use parking_lot::Mutex;
use rpc::worker_api::PartitionRef;
use tokio::time::Instant;

use crate::locks::writers::Writing;

/// The longest time that a coordinator relies on a lease.
const LENGTH_MAX: Duration = Duration::from_secs(1);
/// A lease is kept this much longer, for the admissions that are on their way.
const MARGIN: Duration = Duration::from_millis(500);
const LEASES_MAX: usize = 1_024;

/// Those of a group.
#[derive(Debug, Default)]
pub(crate) struct Leases(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    granted: Vec<Lease>,
    /// Once for each who is about to lock the table.
    barred: Vec<RelationId>,
}

#[derive(Debug)]
struct Lease {
    relation: RelationId,
    partition: PartitionRef,
    relied_on_until: Instant,
    writing: Writing,
}

/// No lease of a table is granted until this is dropped.
pub(crate) struct Bar<'a>(&'a Leases, RelationId);

impl State {
    fn newest(&self, relation: RelationId, partition: PartitionRef) -> Option<&Lease> {
        self.granted
            .iter()
            .rfind(|lease| (lease.relation, lease.partition) == (relation, partition))
    }
}

impl Leases {
    /// For how long the partition has a lease. One that is young enough serves again. A new one
    /// needs the writer that `enter` gives.
    pub(crate) fn grant(
        self: &Arc<Self>,
        relation: RelationId,
        partition: PartitionRef,
        wanted: Duration,
        enter: impl FnOnce() -> Option<Writing>,
    ) -> Option<Duration> {
        let length = Some(wanted.min(LENGTH_MAX)).filter(|length| !length.is_zero())?;
        let (mut state, now) = (self.0.lock(), Instant::now());
        let last = state.newest(relation, partition);
        let left = last.map(|lease| lease.relied_on_until.saturating_duration_since(now));
        if left >= Some(length * 3 / 4) {
            return left;
        }
        if state.barred.contains(&relation) || state.granted.len() >= LEASES_MAX {
            return None;
        }
        let (leases, relied_on_until) = (Arc::clone(self), now + length);
        state.granted.push(Lease { relation, partition, relied_on_until, writing: enter()? });
        common::tasks::spawn("lease", async move { leases.expire_at(relied_on_until).await });
        Some(length)
    }

    /// Calls `work` with the partition's lease, which cannot lapse meanwhile. False if it has none.
    pub(crate) fn while_granted(
        &self,
        relation: RelationId,
        partition: PartitionRef,
        work: impl FnOnce(&Writing),
    ) -> bool {
        self.0.lock().newest(relation, partition).map(|lease| work(&lease.writing)).is_some()
    }

    pub(crate) fn bar(&self, relation: RelationId) -> Bar<'_> {
        self.0.lock().barred.push(relation);
        Bar(self, relation)
    }

    /// Waits until a table that gets no new leases has none.
    pub(crate) async fn lapsed(&self, relation: RelationId) {
        let end = || {
            let granted = &self.0.lock().granted;
            let own = granted.iter().filter(|lease| lease.relation == relation);
            own.map(|lease| lease.relied_on_until).max()
        };
        while let Some(end) = end() {
            self.expire_at(end).await;
        }
    }

    async fn expire_at(&self, relied_on_until: Instant) {
        tokio::time::sleep_until(relied_on_until + MARGIN).await;
        self.0.lock().granted.retain(|lease| lease.relied_on_until > relied_on_until);
    }
}

impl Drop for Bar<'_> {
    fn drop(&mut self) {
        let barred = &mut self.0.0.lock().barred;
        if let Some(at) = barred.iter().position(|relation| *relation == self.1) {
            barred.swap_remove(at);
        }
    }
}
