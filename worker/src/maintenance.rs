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
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::stream_api::StreamRequest;
use rpc::worker_api::{PartitionRef, ReadContext};
use storage::{Frame, ScanRange};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::index::build::OLD_WRITERS_LIMIT;
use crate::read::read;
use crate::sizes::sample::sample;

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

    async fn await_users(
        self: &Arc<Self>,
        version: CatalogVersion,
        relation: RelationId,
    ) -> Result<()> {
        self.learn(version).await?;
        let partitions: Vec<_> =
            self.owned(&self.cache.current(), relation).into_iter().map(|owned| owned.id).collect();
        let users: Vec<_> = self
            .users(&partitions)
            .into_iter()
            .filter_map(|id| self.participants.get(id))
            .collect();
        self.writers.wait_for_version(relation, version, OLD_WRITERS_LIMIT).await?;
        let ended = futures::future::join_all(users.iter().map(|user| user.ended()));
        tokio::time::timeout(OLD_WRITERS_LIMIT, ended)
            .await
            .map(drop)
            .map_err(|_| WorkerError::OldWriters)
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
