//! The end of a transaction that has locked, but has written no rows.
//!
//! Locks are in a leader's memory. They go when it restarts or changes, and when it takes the
//! coordinator for dead, and nobody tells the coordinator. A transaction with writes finds out at
//! its commit or prepare. One without must ask each group that has granted it something.

use common::error::Report;
use common::ids::{CatalogVersion, GroupId};
use common::simulation::{self, InjectedBug};
use futures::future::{join, join_all};
use rpc::error::is_lost_answer;
use rpc::worker_api::{CommitRequest, LockWait, Outcome, WriteRequest};

use super::{ABORT_WAIT, Transaction, decide};

impl Transaction {
    /// The groups that have granted it something.
    pub(crate) fn lock_holders(&self) -> Vec<GroupId> {
        let known = self.participants.iter().filter(|(_, participant)| participant.known.get());
        known.map(|(group, _)| *group).collect()
    }

    /// Fails unless it still has all its locks, at groups that know this version of the catalog.
    pub(crate) async fn confirm_locks(&self, version: CatalogVersion) -> Result<(), Report> {
        let calls = self.lock_holders().into_iter().map(|group| async move {
            let nothing = WriteRequest {
                catalog_version: version,
                transaction: self.id,
                partitions: Vec::new(),
                wait: LockWait::FOREVER,
                is_known: true,
                stage: self.stage,
                is_serializable: false,
                is_admitted: false,
                leased: Vec::new(),
                snapshot: None,
            };
            let answer = self.coordinator.leader(group)?.write(nothing).await;
            self.confirmation(group, answer.map(drop))
        });
        join_all(calls).await.into_iter().collect()
    }

    /// Commits: releases its locks, and fails unless it had them all until then.
    pub async fn commit_locks(self) -> Result<(), Report> {
        self.end_locks(CatalogVersion::default()).await
    }

    /// Ends it after its work has taken effect, whatever has become of its locks. Each group lets
    /// go of them when it knows this version of the catalog.
    pub async fn release(self, version: CatalogVersion) {
        if let Err(error) = self.end_locks(version).await {
            tracing::debug!(%error, "the locks of a finished transaction were not released");
        }
    }

    async fn end_locks(mut self, version: CatalogVersion) -> Result<(), Report> {
        let (this, holders) = (&self, self.lock_holders());
        // A group that has never answered has granted nothing, but may have got a request.
        let others = this.participants.keys().copied().filter(|it| !holders.contains(it)).collect();
        let aborting = decide(&this.coordinator, this.id, others, Outcome::Aborted);
        let calls = holders.into_iter().map(|group| async move {
            let nothing = CommitRequest {
                catalog_version: version,
                transaction: Some(this.id),
                writes: Vec::new(),
                wait: LockWait::FOREVER,
                is_known: true,
                validation: None,
                is_admitted: false,
                leased: Vec::new(),
            };
            let answer = this.coordinator.leader(group)?.commit(nothing).await;
            Ok::<_, Report>((group, answer.map(drop)))
        });
        let (answers, aborted) =
            join(join_all(calls), tokio::time::timeout(ABORT_WAIT, aborting)).await;
        if !answers.iter().all(|answer| matches!(answer, Ok((_, Ok(()))))) {
            Box::pin(self.abort_now()).await;
        } else if aborted.is_err() {
            self.send_decision(Outcome::Aborted);
        }
        self.finish();
        answers.into_iter().try_for_each(|answer| {
            answer.and_then(|(group, answer)| self.confirmation(group, answer))
        })
    }

    /// Nothing is written, so a lost answer leaves no doubt: the transaction has not committed.
    fn confirmation(&self, group: GroupId, answer: Result<(), Report>) -> Result<(), Report> {
        match answer {
            _ if simulation::has_bug(InjectedBug::LocksUnconfirmed) => Ok(()),
            Err(lost) if is_lost_answer(&lost) => Err(self.not_committed(group, &lost)),
            answer => answer,
        }
    }
}
