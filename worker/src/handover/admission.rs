//! Admission at a [seal](super::fence): requests wait until its attempt has ended, and then find
//! out whether the partition is still here.
//!
//! A transaction notes each partition that it locks, writes or validates *before* it looks for a
//! gate, and a source closes the gate before it looks for such transactions. So one of both sees
//! the other. A statement without an id is found among the writers of its table.

use std::time::Duration;

use common::ids::{PartitionId, RelationId};

use super::fence::Gate;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::Owner;

/// A request that has waited this long is sent back, to be routed again.
const GATE_WAIT: Duration = Duration::from_secs(10);

impl Core {
    /// Whether a request must wait now.
    pub(crate) fn is_stopped(&self, stops: impl Fn(&Gate) -> bool) -> bool {
        self.fence.is_up() && self.fence.blocks(&self.cache.current(), stops)
    }

    /// Waits until no gate stops a request.
    pub(crate) async fn pass_gates(&self, stops: impl Fn(&Gate) -> bool + Sync) -> Result<()> {
        if !self.is_stopped(&stops) {
            return Ok(());
        }
        let passing = async {
            let (mut versions, mut opened) =
                (self.cache.subscribe(), self.fence.opened.subscribe());
            while self.is_stopped(&stops) {
                // Both senders live as long as this worker.
                tokio::select! {
                    biased;
                    _ = versions.changed() => {}
                    _ = opened.changed() => {}
                }
            }
        };
        Box::pin(tokio::time::timeout(GATE_WAIT, passing)).await.map_err(|_| WorkerError::StaleMap)
    }

    /// Keeps partitions here until a transaction ends, unless they are being sealed. One that a
    /// seal waits for goes on.
    pub(crate) fn try_use(&self, owner: Owner, partitions: &[PartitionId]) -> bool {
        let participant =
            if let Owner::Transaction(id) = owner { self.participants.get(id) } else { None };
        let fresh = participant
            .as_ref()
            .map(|participant| participant.add_partitions(partitions))
            .unwrap_or_default();
        let is_awaited = |sealed: &PartitionId| {
            !fresh.contains(sealed) && participant.as_ref().is_some_and(|own| own.uses(*sealed))
        };
        if !self.is_stopped(|gate| {
            has_any(gate, partitions) && !gate.seal.partitions.iter().any(is_awaited)
        }) {
            return true;
        }
        participant.inspect(|participant| participant.remove_partitions(&fresh));
        false
    }

    /// Waits until [`Self::try_use`] is worth trying again.
    pub(crate) async fn await_use(&self, partitions: &[PartitionId]) -> Result<()> {
        self.pass_gates(|gate| has_any(gate, partitions)).await
    }

    /// Both, until the partitions are kept.
    pub(crate) async fn use_partitions(
        &self,
        owner: Owner,
        partitions: &[PartitionId],
    ) -> Result<()> {
        while !self.try_use(owner, partitions) {
            self.await_use(partitions).await?;
        }
        Ok(())
    }

    /// Enters something that concerns a whole relation, at a moment when no seal does.
    pub(crate) async fn enter_unsealed<T>(
        &self,
        relation: RelationId,
        enter: impl Fn() -> T,
    ) -> Result<T> {
        let stops = |gate: &Gate| gate.seal.relations.contains(&relation);
        loop {
            let entered = enter();
            if !self.is_stopped(stops) {
                return Ok(entered);
            }
            drop(entered);
            self.pass_gates(stops).await?;
        }
    }
}

fn has_any(gate: &Gate, partitions: &[PartitionId]) -> bool {
    gate.seal.partitions.iter().any(|sealed| partitions.contains(sealed))
}
