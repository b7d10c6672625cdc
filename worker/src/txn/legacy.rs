//! Serves the coordinators of protocol 16, which ask for admission leases, in a rolling upgrade.
//!
//! Under a lease, such a coordinator answers an INSERT into a table without a key before the owner
//! has admitted it. [`rpc::worker_api::WorkerApi::admit`] grants no lease, but a coordinator may
//! still rely on one from the group's previous leader. Its writes then name the partitions whose
//! admission has not succeeded, and those get all the checks of an admission here.

use common::ids::{CatalogVersion, RelationId};
use rpc::locks::LockWait;
use rpc::worker_api::{PartitionRef, PartitionWrites};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::Held;
use crate::txn::participants::Participant;

impl Core {
    /// Admits a transaction to one partition of [`rpc::worker_api::WriteRequest::leased`].
    pub(super) async fn admit_leased(
        &self,
        participant: &Participant,
        at: (CatalogVersion, u32),
        (relation, partition): (RelationId, PartitionRef),
        held: &mut Held,
        wait: LockWait,
    ) -> Result<()> {
        let part = [PartitionWrites { relation, partition, writes: Vec::new(), constraint: None }];
        match self.admit_participant(participant, at, &part, held, wait).await {
            // The statement is over, and cannot be planned again.
            Err(WorkerError::StaleMap) => Err(WorkerError::TransactionEnded(participant.id)),
            admitted => admitted.map(drop),
        }
    }
}
