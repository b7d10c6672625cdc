//! A transaction that is one call: the owner of a row locks it, changes it and commits.

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, Timestamp};
use common::sqlstate::SqlState;
use rpc::error::is_lost_answer;
use rpc::row_change::{ChangeRequest, ChangeResponse};
use rpc::worker_api::{GetRequest, LockRequest, ReadAt, ReadContext};
use telemetry::metrics::METRICS;

use super::Transaction;
use super::commit::unknown_outcome;
use crate::commit_phase;

impl Transaction {
    /// See [`rpc::worker_api::WorkerApi::change_row`]. The transaction goes on only with a locked
    /// row.
    pub async fn change_at_owner(
        &mut self,
        group: GroupId,
        request: ChangeRequest,
        deletes: bool,
    ) -> Result<ChangeResponse, Report> {
        let (known, leader) = (self.touch(group), self.coordinator.leader(group)?);
        let returned = request.returns_row.then(|| request.lock.clone());
        self.begin_commit();
        let answer = match leader.change_row(request).await {
            Err(lost) if is_lost_answer(&lost) => {
                let returned = returned.map(|lock| (lock, deletes));
                Box::pin(self.recover(group, &lost, returned)).await
            }
            answer => answer,
        };
        match &answer {
            Ok(ChangeResponse::Committed { .. }) => {
                METRICS.one_phase_commits.inc();
                METRICS.owner_commits.inc();
                self.finish();
            }
            Ok(ChangeResponse::Locked(_)) => {
                known.set();
                commit_phase::end();
            }
            Err(error) if error.sqlstate == SqlState::STATEMENT_COMPLETION_UNKNOWN => self.finish(),
            Err(_) => Box::pin(self.abort_now()).await,
        }
        answer
    }

    /// The answer that was `lost`. The row to return is read from the group's history.
    async fn recover(
        &self,
        group: GroupId,
        lost: &Report,
        returned: Option<(LockRequest, bool)>,
    ) -> Result<ChangeResponse, Report> {
        let at = self.committed_at(group, lost).await?;
        let mut row = None;
        if let Some((lock, deletes)) = returned {
            let version = Timestamp(at.0.saturating_sub(deletes.into()));
            let found = self.read(group, lock, version).await;
            // Any other error would say that the statement has not taken effect.
            row = Some(found.ok_or_else(|| unknown_outcome(group, lost))?);
        }
        Ok(ChangeResponse::Committed { at, row })
    }

    async fn read(&self, group: GroupId, lock: LockRequest, at: Timestamp) -> Option<Bytes> {
        let LockRequest { catalog_version, relation, partition, keys, wait, .. } = lock;
        let at = ReadAt::Snapshot(at);
        let context = ReadContext {
            catalog_version,
            at,
            own: None,
            is_known: false,
            wait,
            may_follow: false,
        };
        let request = GetRequest { context, relation, partition, keys };
        Some(self.coordinator.leader(group).ok()?.get(request).await.ok()?.pop()??.row)
    }
}
