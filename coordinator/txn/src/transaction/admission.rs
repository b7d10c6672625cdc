//! Admits a transaction as the writer of a row whose key needs no lock.
//!
//! A distant owner is asked for a lease with each admission
//! ([`rpc::worker_api::WorkerApi::admit`]). While that lasts no admission can be refused, so
//! statements do not wait for theirs. The writes name the admissions that have no answer yet,
//! because they may overtake them.

use std::sync::Arc;

use common::error::Report;
use common::ids::GroupId;
use rpc::route::without_resending;
use rpc::worker_api::{LockRequest, PartitionWrites};

use super::leases::Target;
use super::{Known, Transaction};

/// A transaction with so many admissions on their way waits for the next.
const UNANSWERED_MAX: usize = 16;

/// An admission that nobody waits for.
#[derive(Debug)]
pub(super) struct Unanswered {
    pub(super) group: GroupId,
    target: Target,
    is_granted: Known,
}

impl Transaction {
    /// Afterwards its write to the partition of the request may be [buffered](Self::buffer).
    pub async fn admit(&mut self, group: GroupId, request: LockRequest) -> Result<(), Report> {
        let (known, target) = (self.touch(group), (request.relation, request.partition));
        let coordinator = Arc::clone(&self.coordinator);
        let (lease, sent) = (coordinator.admissions.get(target), coordinator.clock.monotonic());
        let call = async move {
            let request = LockRequest { is_known: known.get(), ..request };
            let granted_ms = coordinator.leader(group)?.admit(request, lease.wanted_ms()).await?;
            coordinator.admissions.note(target, sent, coordinator.clock.monotonic(), granted_ms);
            known.set();
            Ok::<_, Report>(())
        };
        self.unanswered.retain(|admission| !admission.is_granted.get());
        if sent >= lease.ends || self.unanswered.len() >= UNANSWERED_MAX {
            return call.await;
        }
        let is_granted = Known::default();
        self.unanswered.push(Unanswered { group, target, is_granted: is_granted.clone() });
        // The transaction goes on meanwhile. At the next leader this call would restart it, and
        // hide the loss of what the last one has granted it since.
        let call = without_resending(call);
        common::tasks::spawn("admission", async move { call.await.map(|()| is_granted.set()) });
        Ok(())
    }

    /// See [`rpc::worker_api::WriteRequest::leased`].
    pub(super) fn leased(&self, writes: &[PartitionWrites]) -> Vec<Target> {
        let is_open = |target: &Target| {
            self.unanswered.iter().any(|it| it.target == *target && !it.is_granted.get())
        };
        writes.iter().map(|part| (part.relation, part.partition)).filter(is_open).collect()
    }
}
