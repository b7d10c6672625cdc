//! Both sides of [early lock release](crate::locks::early_release): a commit offers its rows, and a
//! transaction that takes one depends on that commit.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::RelationId;
use common::simulation::{self, InjectedBug};
use rpc::worker_api::{PartitionWrites, Precondition};

use crate::commit::Job;
use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::Owner;
use crate::locks::early_release::{Offer, PendingCommit};
use crate::txn::participants::{Dependency, Participant};

/// A commit that brings more rows offers none.
const OFFERED_ROWS_MAX: usize = 64;

/// The relation, key and new value of each row that a commit may offer.
pub(super) type Updates = Vec<(RelationId, Bytes, Bytes)>;

pub(super) fn updates_in(parts: &[PartitionWrites]) -> Updates {
    let mut updates = Updates::new();
    let parts = parts.iter().filter(|part| part.relation != RelationId::NOTES);
    if parts.clone().map(|part| part.writes.len()).sum::<usize>() > OFFERED_ROWS_MAX {
        return updates;
    }
    for PartitionWrites { relation, writes, .. } in parts {
        for write in writes.iter().filter(|write| write.precondition != Precondition::Absent) {
            updates.retain(|(other, key, _)| (other, key) != (relation, &write.key));
            updates.extend(write.row.clone().map(|row| (*relation, write.key.clone(), row)));
        }
    }
    updates
}

impl Core {
    /// Makes a one-phase commit offer its rows, and fail with those that it depends on.
    pub(super) fn releasing_early(
        &self,
        job: Job,
        participant: &Participant,
        updates: Updates,
    ) -> Job {
        let job = job.after(commits_before(participant));
        if updates.is_empty() {
            return job;
        }
        let (locks, owner) = (Arc::clone(&self.locks), Owner::Transaction(participant.id));
        job.when_queued(move |commit| {
            for (relation, key, row) in updates {
                locks.offer(relation, &key, owner, Offer { commit: commit.clone(), row });
            }
        })
    }

    /// The row that is offered to a transaction which has just locked it.
    pub(super) fn take_offer(
        &self,
        participant: &Participant,
        relation: RelationId,
        key: &Bytes,
    ) -> Option<Bytes> {
        let offer = self.locks.offered(relation, key)?;
        let row = offer.row.clone();
        participant.dependencies.lock().push(Dependency { row: (relation, key.clone()), offer });
        (!simulation::has_bug(InjectedBug::EarlyLockReadsOldRow)).then_some(row)
    }

    /// Waits until the commits that a transaction depends on are durable and applied.
    pub(crate) async fn await_dependencies(&self, participant: &Participant) -> Result<()> {
        if participant.dependencies.lock().is_empty() {
            return Ok(());
        }
        Box::pin(async {
            for commit in commits_before(participant) {
                if !commit.succeeds().await {
                    self.pipeline.confirm().await?;
                    return Err(WorkerError::DependencyFailed);
                }
            }
            participant.dependencies.lock().retain(|it| !it.offer.commit.has_succeeded());
            Ok(())
        })
        .await
    }
}

fn commits_before(participant: &Participant) -> Vec<PendingCommit> {
    participant.dependencies.lock().iter().map(|it| it.offer.commit.clone()).collect()
}
