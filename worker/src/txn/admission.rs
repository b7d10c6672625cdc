//! Admits the writer of a row whose key needs no lock, and grants [leases](crate::locks::leases)
//! for the next ones.

use std::sync::Arc;
use std::time::Duration;

use common::ids::RelationId;
use rpc::worker_api::{LockRequest, PartitionRef};

use crate::core::Core;
use crate::error::Result;
use crate::locks::Owner;
use crate::txn::participants::Participant;
use crate::txn::row_locks::Purpose;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::admit`].
    pub(crate) async fn admit(
        self: &Arc<Self>,
        request: LockRequest,
        lease_ms: u32,
    ) -> Result<u32> {
        let LockRequest { transaction, relation, partition, wait, is_known, stage, .. } = request;
        let is_admitted = {
            let (participant, _turn) =
                self.dependent_turn(transaction, wait.session, is_known).await?;
            participant.refuse_late(stage)?;
            self.admit_by_lease(&participant, stage, relation, partition)
        };
        if !is_admitted {
            self.lock(request, Purpose::Write).await?;
        }
        let enter = || {
            let (state, writing) = self.writers.enter_for_lease(&self.cache, relation)?;
            let is_disturbed = self.locks.is_table_announced(relation)
                || state.is_moving(relation)
                || self.check_writable(&state, relation, partition).is_err();
            (!is_disturbed).then_some(writing)
        };
        let wanted = Duration::from_millis(lease_ms.into());
        let granted = self.leases.grant(relation, partition, wanted, enter);
        Ok(granted.map_or(0, |left| left.as_millis() as u32))
    }

    /// Admits a transaction if the partition has a lease, and says whether it has.
    pub(super) fn admit_by_lease(
        &self,
        participant: &Participant,
        stage: u32,
        relation: RelationId,
        partition: PartitionRef,
    ) -> bool {
        self.leases.while_granted(relation, partition, |lease| {
            participant.add_partitions(&[partition.id]);
            participant.keep_writing(stage, lease.shared_with(Owner::Transaction(participant.id)));
        })
    }
}
