//! What one statement carries through planning and execution.

use bytes::Bytes;
use catalog::objects::Partition;
use futures::future::try_join_all;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::reads::Span;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use catalog::objects::{Index, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::{GroupId, Timestamp};
use functions::context::{CatalogLookup, SessionSettings};
use rpc::directory::WorkerDirectory;
use rpc::worker_api::{ReadAt, Reading};

use crate::freshness::IndexFreshness;
use crate::read_log::ReadLog;

/// How long a statement waits for an asynchronous index before it reads the table instead.
const INDEX_WAIT_MS: u32 = 2_000;
/// A read of more spans of an asynchronous index waits for the whole index.
const UNDELIVERED_SPANS_MAX: usize = 1_024;

/// A statement's surroundings. Found in DataFusion's session config as an extension.
#[derive(Clone)]
pub struct StatementContext {
    pub catalog: Arc<CatalogState>,
    /// The catalog without the transaction's own schema changes, if it has any and keeps a
    /// snapshot: the indexes that it has built are newer than that.
    pub committed: Option<Arc<CatalogState>>,
    pub directory: Arc<dyn WorkerDirectory>,
    pub read: Reading,
    pub settings: SessionSettings,
    pub freshness: IndexFreshness,
    /// Of a serializable transaction: notes what it reads.
    pub reads: Option<Arc<ReadLog>>,
    /// Keeps the versions that the snapshot sees.
    pub kept: Option<Arc<dyn std::any::Any + Send + Sync>>,
    /// For functions that read the catalog, and for the system views.
    pub lookup: Option<Arc<dyn CatalogLookup>>,
    pub joins: JoinSettings,
}

/// How the batch executor joins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct JoinSettings {
    /// Joins sort their inputs, which can spill, and hold neither in memory.
    pub merges: bool,
    /// Whether they may run in another order than they were written.
    pub reorders: bool,
    /// From so many rows on, a table is worth statistics, and an input is worth an exchange between
    /// workers. With 0, workers of one process exchange too.
    pub large_rows: u64,
}

impl StatementContext {
    /// What reading takes.
    pub fn reader(&self) -> Reader<'_> {
        Reader {
            catalog: &self.catalog,
            committed: self.committed.as_deref(),
            directory: &self.directory,
            read: &self.read,
            reads: self.reads.as_deref(),
            freshness: self.freshness,
        }
    }
}

/// What it takes to read rows for a statement: the fields of [`StatementContext`] of the same
/// names, which cost nothing to gather.
#[derive(Clone, Copy)]
pub struct Reader<'a> {
    pub catalog: &'a CatalogState,
    pub committed: Option<&'a CatalogState>,
    pub directory: &'a Arc<dyn WorkerDirectory>,
    pub read: &'a Reading,
    pub reads: Option<&'a ReadLog>,
    pub freshness: IndexFreshness,
}

impl Reader<'_> {
    /// An index has no entries for row versions that were replaced before it was built; building
    /// one raises the table's epochs.
    pub fn is_older_than(&self, index: &Index, table: &Table) -> bool {
        let raised_at = || self.catalog.partition_map(table.storage).map(|map| map.raised_at);
        let is_own = |committed: &CatalogState| {
            committed.table(table.oid).is_some()
                && committed.table_of_storage(index.storage).is_none()
        };
        matches!(self.read.at, ReadAt::Snapshot(at) if Some(at) < raised_at())
            || self.committed.is_some_and(is_own)
    }

    /// Whether an index can answer the statement, if it is fresh.
    pub fn may_use(&self, index: &Index, table: &Table) -> bool {
        !self.is_older_than(index, table)
            && (!index.is_asynchronous() || self.may_read_asynchronous())
    }

    fn may_read_asynchronous(&self) -> bool {
        // Entries are made at the commit: a transaction's own writes are not in the index yet. Nor
        // are those of others that a serializable transaction's commit must see. Closed timestamps
        // do not cover them, so a follower cannot determine how many it lacks.
        self.read.own.is_none() && self.reads.is_none() && !self.read.may_follow
    }

    /// Whether the snapshot's rows are in a key space that the table has had before.
    pub fn is_before_repartition(&self, table: &Table) -> bool {
        let ReadAt::Snapshot(at) = self.read.at else { return false };
        self.catalog.partition_map(table.storage).is_some_and(|map| map.is_newer_than(at))
    }

    /// The entries in some spans that an asynchronous index may lack at the snapshot, as keys and
    /// values. With these a read that follows is exact. `None`: the reader must wait instead.
    pub async fn undelivered(&self, index: &Index, spans: &[Span]) -> Option<Vec<(Bytes, Bytes)>> {
        let (ReadAt::Snapshot(at), IndexFreshness::Strong) = (self.read.at, self.freshness) else {
            return None;
        };
        let (rows, _) = self.catalog.routes(self.catalog.table(index.table)?.storage)?;
        // A former owner of rows may have left a gap in the index.
        let is_later = |partition: &Partition| partition.arrival.is_some_and(|it| it.at >= at);
        if spans.len() > UNDELIVERED_SPANS_MAX
            || !self.may_read_asynchronous()
            || rows.partitions.iter().any(is_later)
        {
            return None;
        }
        let groups: BTreeSet<GroupId> = rows.partitions.iter().map(|it| it.group).collect();
        let (version, storage) = (self.catalog.version(), index.storage);
        let asked = groups.into_iter().map(|group| async move {
            let spans = spans.to_vec();
            let request = MaintenanceRequest::Undelivered { version, storage, at, spans };
            Ok::<_, Report>(match self.directory.leader(group)?.maintenance(request).await? {
                MaintenanceReply::Undelivered(entries) => entries,
                _ => None,
            })
        });
        let all: Option<Vec<_>> = try_join_all(asked).await.ok()?.into_iter().collect();
        all.map(|all| all.concat())
    }

    /// Whether the partitions of an index in these groups may answer the statement: an asynchronous
    /// index must have caught up.
    pub async fn is_fresh(&self, index: &Index, groups: BTreeSet<GroupId>) -> Result<bool, Report> {
        if !index.is_asynchronous() {
            return Ok(true);
        }
        if !self.may_read_asynchronous() {
            return Ok(false);
        }
        let ReadAt::Snapshot(snapshot) = self.read.at else { return Ok(false) };
        let at = self.freshness.least(snapshot);
        // However old its entries may be, it must have been complete once.
        let at = at.max(Timestamp(Timestamp::MIN.0 + 1));
        let asked = groups.into_iter().map(|group| async move {
            self.directory
                .leader(group)?
                .index_fresh(self.catalog.version(), index.oid, index.storage, at, INDEX_WAIT_MS)
                .await
        });
        Ok(!try_join_all(asked).await?.contains(&false))
    }
}

impl fmt::Debug for StatementContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatementContext").field("read", &self.read).finish_non_exhaustive()
    }
}
