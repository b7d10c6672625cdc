//! What one statement carries through planning and execution.

use rpc::reads::Span;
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
const PROBED_SPANS_MAX: usize = 64;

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
        self.catalog.partition_map(table.storage).is_some_and(|map| map.origin_at(at).is_some())
    }

    /// Whether the partitions of an index in these groups may answer the statement: an asynchronous
    /// index must have caught up. A group may come with the only entries that are read there.
    pub async fn is_fresh(
        &self,
        index: &Index,
        groups: Vec<(GroupId, Option<Vec<Span>>)>,
    ) -> Result<bool, Report> {
        if !index.is_asynchronous() {
            return Ok(true);
        }
        if !self.may_read_asynchronous() {
            return Ok(false);
        }
        let ReadAt::Snapshot(snapshot) = self.read.at else { return Ok(false) };
        let at = match self.freshness {
            IndexFreshness::Any => Timestamp::MIN,
            IndexFreshness::Strong => snapshot,
            IndexFreshness::Session(last) => last.min(snapshot),
            IndexFreshness::Within(micros) => {
                let then = catalog::oracle::physical_micros(snapshot)
                    - i64::try_from(micros).unwrap_or(i64::MAX);
                catalog::oracle::at_micros(then.max(0))
            }
        };
        // However old its entries may be, it must have been complete once.
        let at = at.max(Timestamp(Timestamp::MIN.0 + 1));
        let asked = groups.into_iter().map(|(group, keys)| async move {
            let keys = keys.filter(|keys| keys.len() <= PROBED_SPANS_MAX);
            self.directory
                .leader(group)?
                .index_fresh(
                    self.catalog.version(),
                    index.oid,
                    index.storage,
                    at,
                    INDEX_WAIT_MS,
                    keys,
                )
                .await
        });
        Ok(!futures::future::try_join_all(asked).await?.contains(&false))
    }
}

impl fmt::Debug for StatementContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatementContext").field("read", &self.read).finish_non_exhaustive()
    }
}
