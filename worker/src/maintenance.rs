//! Table maintenance at a group's leader ([`rpc::maintenance_api`]).
//!
//! - [`activity`]: the sample of requests.
//! - `export`: reads versions for a backup.
//! - `verify`: compares an index with its table.

pub(crate) mod activity;
mod export;
mod pressure;
mod verify;

use std::sync::Arc;

use common::ids::{CatalogVersion, RelationId, Timestamp, TransactionId};
use futures::future::select_all;
use rpc::locks::{EndOfWait, LockMode, LockTarget, LockWait};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::stream_api::StreamRequest;
use rpc::worker_api::{PartitionRef, ReadContext};
use storage::{Frame, ScanRange};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::locks::writers::OLD_WRITERS_LIMIT;
use crate::locks::{LockKey, Owner};
use crate::read::read;
use crate::sizes::divide::divide;
use crate::sizes::sample::sample;
use crate::txn::participants::Participant;

impl Core {
    /// See [`rpc::worker_api::WorkerApi::maintenance`].
    pub(crate) async fn maintenance(
        self: &Arc<Self>,
        request: MaintenanceRequest,
    ) -> Result<MaintenanceReply> {
        match request {
            MaintenanceRequest::Load => {
                Ok(MaintenanceReply::Load(self.activity.recent(self.clock.monotonic())))
            }
            MaintenanceRequest::Learn { version } => {
                self.learn(version).await.map(|()| MaintenanceReply::Done)
            }
            MaintenanceRequest::Hurry { storage, owner } => {
                self.feeds.hurry(storage, owner);
                Ok(MaintenanceReply::Done)
            }
            MaintenanceRequest::Undelivered { version, storage, at, spans } => self
                .undelivered(version, storage, at, spans)
                .await
                .map(MaintenanceReply::Undelivered),
            MaintenanceRequest::Stream(request) => {
                if let StreamRequest::AwaitWriters { version } = request {
                    self.learn(version).await?;
                }
                self.read_stream(request).await.map(MaintenanceReply::Stream)
            }
            MaintenanceRequest::AwaitUsers { version, relation } => {
                self.await_users(version, relation).await.map(|()| MaintenanceReply::Done)
            }
            MaintenanceRequest::HasChanged { context, relation, partition, since } => self
                .has_changed(context, relation, partition, since)
                .await
                .map(MaintenanceReply::HasChanged),
            MaintenanceRequest::Verify(request) => self.verify(request).await,
            MaintenanceRequest::Export { version, partition, wanted } => {
                self.export(version, partition, wanted).await.map(MaintenanceReply::Exported)
            }
            MaintenanceRequest::Sample { relation, share, bytes_max } => {
                sample(self, relation, share, bytes_max as usize)
                    .await
                    .map(MaintenanceReply::Sample)
            }
            MaintenanceRequest::Graphs { version } => {
                self.graph_statuses(version).await.map(MaintenanceReply::Graphs)
            }
            MaintenanceRequest::Divide { relation, ranges, parts } => {
                divide(self, relation, ranges, parts).await.map(MaintenanceReply::Divided)
            }
            MaintenanceRequest::CopyRows(request) => {
                self.copy_rows(request).await.map(MaintenanceReply::CopiedRows)
            }
            MaintenanceRequest::Deliver(delivery) => {
                self.take_delivery(delivery).await.map(MaintenanceReply::Delivered)
            }
            MaintenanceRequest::LogExtent => {
                Ok(MaintenanceReply::LogExtent(self.engine.log_start().0..self.engine.log_end().0))
            }
            MaintenanceRequest::TakeScanned => Ok(MaintenanceReply::Scanned(
                std::mem::take(&mut *self.activity.scanned.lock()).into_iter().collect(),
            )),
        }
    }

    /// Raises the floor of the fence to that version.
    async fn learn(self: &Arc<Self>, version: CatalogVersion) -> Result<()> {
        self.append_fenced(version, None, |_| Some(Frame::new())).await.map(drop)
    }

    /// Waits for the transactions that hold something in a table, and may not know that version.
    async fn await_users(
        self: &Arc<Self>,
        version: CatalogVersion,
        relation: RelationId,
    ) -> Result<()> {
        self.learn(version).await?;
        let state = self.cache.current();
        let partitions: Vec<_> = self.owned(&state, relation).iter().map(|it| it.id).collect();
        let (mut users, mut waiter) = (self.users(&partitions), None);
        // A lock on the table that was taken before its mirror existed would end with the exchange.
        let has_mirror = state.table_of_storage(relation).is_some_and(|it| it.mirror().is_some());
        for (owner, modes) in self.locks.holders(&LockKey::Table(relation)) {
            let Owner::Transaction(id) = owner else { continue };
            if modes.contains(LockMode::ShareUpdateExclusive) {
                waiter = self.participants.get(id);
            } else if has_mirror {
                users.push(id);
            }
        }
        let ended = self.await_ends(users, waiter, relation);
        tokio::time::timeout(OLD_WRITERS_LIMIT, ended).await.or(Err(WorkerError::OldWriters))??;
        self.writers.wait_for_version(relation, version, OLD_WRITERS_LIMIT).await
    }

    /// Waits until transactions have ended. Deadlock detection sees it as a wait of `waiter`, the
    /// transaction that has locked the table for an online change.
    async fn await_ends(
        &self,
        mut users: Vec<TransactionId>,
        waiter: Option<Arc<Participant>>,
        relation: RelationId,
    ) -> Result<()> {
        let mut noted = waiter.filter(|_| !users.is_empty()).map(|waiter| {
            let wait = LockWait { session: waiter.session(), ..LockWait::FOREVER };
            let target = LockTarget::Table(relation);
            self.locks.note_wait(Owner::Transaction(waiter.id), target, LockMode::Share, wait)
        });
        loop {
            let left: Vec<_> = users.iter().filter_map(|id| self.participants.get(*id)).collect();
            if left.is_empty() {
                return Ok(());
            }
            users = left.iter().map(|user| user.id).collect();
            let any_ended = select_all(left.iter().map(|user| Box::pin(user.ended())));
            let Some(noted) = &mut noted else {
                any_ended.await;
                continue;
            };
            noted.set_blockers(users.iter().copied().map(Owner::Transaction).collect());
            tokio::select! {
                biased;
                why = noted.ended() => {
                    let EndOfWait::Deadlock(detail) = why else {
                        return Err(WorkerError::WaitCanceled);
                    };
                    return Err(WorkerError::Deadlock { detail });
                }
                _ = any_ended => {}
            }
        }
    }

    async fn has_changed(
        &self,
        context: ReadContext,
        relation: RelationId,
        partition: PartitionRef,
        since: Timestamp,
    ) -> Result<bool> {
        self.admit_reads(&context, relation, partition).await?;
        let since = since.min(self.settle(relation, context.at).await?);
        let own = context.own.map_or(TransactionId(0), |own| own.transaction);
        if self
            .participants
            .get(own)
            .is_some_and(|reader| reader.written_relations().contains(&relation))
        {
            return Ok(true);
        }
        let (view, range) = (
            self.engine.view(partition.shard),
            ScanRange { relation, lo: &[], hi: None, reverse: false },
        );
        // The deletions before the horizon may be gone.
        let is_unknown = self.refuse_old(since).is_err();
        let has_changed =
            is_unknown || read(false, move || Ok(view.has_changed(range, since, own)?)).await?;
        self.require_known(&context).map(|()| has_changed)
    }
}
