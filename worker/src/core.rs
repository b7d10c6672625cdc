//! The state that all parts of a worker share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catalog::client::CatalogCache;
use catalog::objects::IndexScope;
use catalog::oracle::local::LocalOracle;
use catalog::state::CatalogState;
use common::clock::Clock;
use common::ids::{CatalogVersion, GroupId, PartitionId, RelationId, ShardId, Timestamp};
use rpc::catalog_api::CatalogApi;
use rpc::directory::{CoordinatorDirectory, WorkerDirectory};
use rpc::worker_api::{PartitionRef, ReadAt, ReadContext};
use storage::Engine;

use crate::capture::state::Capture;
use crate::commit::Pipeline;
use crate::error::{Result, WorkerError};
use crate::file_senders::FileSenders;
use crate::handover::copies::Copies;
use crate::handover::fence::Fence;
use crate::index::feed_progress::Feeds;
use crate::index::tails::Tails;
use crate::index::watermarks::Marks;
use crate::locks::LockTable;
use crate::locks::advisory_clients::AdvisoryClients;
use crate::locks::advisory_holders::Advisory;
use crate::locks::past_holders::PastHolders;
use crate::locks::writers::Writers;
use crate::maintenance::activity::Activity;
use crate::read::reference_copies::ReferenceCopies;
use crate::sizes::Sizes;
use crate::txn::closing::Closing;
use crate::txn::participants::Participants;
use crate::txn::programs::Programs;
use crate::txn::targets::Targets;
use crate::txn::validator::Validator;
use crate::vector::graphs::Graphs;

/// How long a request with a newer catalog version waits for the catalog.
const CATALOG_WAIT: Duration = Duration::from_secs(5);

/// One worker's parts.
pub(crate) struct Core {
    pub(crate) id: GroupId,
    /// How many shards there are.
    pub(crate) shards: u32,
    pub(crate) engine: Arc<Engine>,
    pub(crate) catalog: Arc<dyn CatalogApi>,
    pub(crate) oracle: Arc<LocalOracle>,
    pub(crate) cache: Arc<CatalogCache>,
    pub(crate) directory: Arc<dyn WorkerDirectory>,
    pub(crate) coordinators: CoordinatorDirectory,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) pipeline: Pipeline,
    pub(crate) locks: Arc<LockTable>,
    pub(crate) past_holders: PastHolders,
    pub(crate) writers: Arc<Writers>,
    pub(crate) participants: Participants,
    pub(crate) closing: Closing,
    pub(crate) advisory: Advisory,
    pub(crate) advisory_clients: AdvisoryClients,
    /// Whether it knows every version of the catalog that the group's earlier leaders knew.
    pub(crate) has_caught_up: AtomicBool,
    pub(crate) validator: Arc<Validator>,
    pub(crate) sizes: Sizes,
    pub(crate) targets: Targets,
    pub(crate) programs: Programs,
    /// What this worker's log feeds.
    pub(crate) feeds: Feeds,
    pub(crate) tails: Tails,
    pub(crate) capture: Capture,
    /// How far the indexes are that others feed here.
    pub(crate) marks: Marks,
    pub(crate) fence: Fence,
    pub(crate) copies: Copies,
    pub(crate) file_senders: FileSenders,
    pub(crate) activity: Activity,
    pub(crate) references: ReferenceCopies,
    pub(crate) graphs: Arc<Graphs>,
}

impl std::fmt::Debug for Core {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Core").field("id", &self.id).finish_non_exhaustive()
    }
}

impl Core {
    /// The newest state, at `version` at least.
    pub(crate) async fn state(&self, version: CatalogVersion) -> Result<Arc<CatalogState>> {
        let state = self.cache.current();
        if state.version() >= version {
            Ok(state)
        } else {
            Ok(Box::pin(self.cache.wait_for(version, CATALOG_WAIT)).await?)
        }
    }

    /// Waits until the newest state is at `version` at least.
    pub(crate) async fn await_version(&self, version: CatalogVersion) -> Result<()> {
        if self.cache.peek().version() < version {
            self.state(version).await?;
        }
        Ok(())
    }

    /// Before a new leader admits its first writer. Its predecessor may have confirmed the locks of
    /// a schema change, which has relied on the catalog to keep writers out ever since.
    pub(crate) async fn catch_up_once(&self) -> Result<()> {
        if !self.has_caught_up.load(Ordering::Acquire) {
            // An empty proposal answers the newest version.
            let nothing = catalog::state::changes::serialize(&[]);
            let newest = self.catalog.propose(CatalogVersion(u64::MAX), nothing).await?;
            self.await_version(newest).await?;
            self.has_caught_up.store(true, Ordering::Release);
        }
        Ok(())
    }

    /// Lets a reader into a partition.
    pub(crate) async fn admit_reads(
        &self,
        context: &ReadContext,
        relation: RelationId,
        partition: PartitionRef,
    ) -> Result<()> {
        self.enter_to_read(relation, context).await?;
        self.pass_gates(|gate| gate.is_complete && gate.seal.partitions.contains(&partition.id))
            .await?;
        self.await_version(context.catalog_version).await?;
        self.check_read(&self.cache.peek(), relation, partition, context)
    }

    /// Whether the partition is this worker's, or was so at the reader's snapshot.
    fn check_read(
        &self,
        state: &CatalogState,
        relation: RelationId,
        partition: PartitionRef,
        context: &ReadContext,
    ) -> Result<()> {
        let written = context.own.map_or(Timestamp::MIN, |own| own.up_to);
        self.check(state, relation, partition).or_else(|stale| match context.at {
            ReadAt::Snapshot(at) if state.serves_retired(self.id, partition, at, written) => Ok(()),
            ReadAt::Snapshot(at)
                if state.is_still_readable(relation, partition.id, partition.epoch, at) =>
            {
                Ok(())
            }
            ReadAt::Snapshot(_) | ReadAt::Newest => Err(stale),
        })
    }

    /// Refuses a reader whose transaction has lost here what it held. Checked after each read: an
    /// abort is announced before it takes any write away.
    pub(crate) fn require_known(&self, context: &ReadContext) -> Result<()> {
        let Some(own) = context.own.filter(|_| context.is_known) else { return Ok(()) };
        let is_here = self
            .participants
            .get(own.transaction)
            .is_some_and(|participant| !participant.aborting.is_raised());
        if is_here { Ok(()) } else { Err(WorkerError::TransactionEnded(own.transaction)) }
    }

    /// Waits until a snapshot of the relation is complete here; answers its timestamp. For the
    /// newest state it takes one from the oracle.
    pub(crate) async fn settle(&self, relation: RelationId, at: ReadAt) -> Result<Timestamp> {
        let at = match at {
            ReadAt::Newest => self.timestamp().await?,
            ReadAt::Snapshot(at) => at,
        };
        self.refuse_old(at)?;
        self.pipeline.settle(at).await;
        self.pipeline.confirm().await?;
        self.refuse_in_doubt(relation, at)?;
        Ok(at)
    }

    /// Refuses a snapshot whose versions may have gone: its coordinator was not heard of for so
    /// long that nobody kept them.
    ///
    /// The horizon moves before any version is removed, and a view keeps the versions that it has.
    /// So a snapshot that passes *after* its view was taken is complete in that view, and each new
    /// view needs the check again.
    pub(crate) fn refuse_old(&self, at: Timestamp) -> Result<()> {
        if at < self.engine.oldest_snapshot() { Err(WorkerError::SnapshotTooOld) } else { Ok(()) }
    }

    /// Refuses what was read of a dropped relation or a retired partition whose rows may have been
    /// removed. They vanish from existing views too, so this is asked after each read.
    pub(crate) fn refuse_removed(&self, relation: RelationId, at: Timestamp) -> Result<()> {
        if at < self.fence.cleaned() {
            return Err(WorkerError::SnapshotTooOld);
        }
        let state = self.cache.peek();
        if let Some((map, _)) = state
            .routes(relation)
            .or_else(|| state.routes(self.targets.table_of(&state, relation)?))
        {
            return if map.is_newer_than(at) { Err(WorkerError::Repartitioned) } else { Ok(()) };
        }
        let dropped =
            state.dropped_since(CatalogVersion(0)).find(|(dropped, _)| *dropped == relation);
        self.refuse_old(dropped.map_or(at, |(_, dropped)| dropped.at))
    }

    /// The same for a local index. Writers stop maintaining it when it is dropped, so a later
    /// snapshot needs another plan.
    pub(crate) fn refuse_removed_index(&self, index: RelationId, at: Timestamp) -> Result<()> {
        if self.cache.peek().is_dropped_at(index, at) {
            return Err(WorkerError::StaleMap);
        }
        self.refuse_removed(index, at)
    }

    /// Refuses a relation that a commit in doubt writes at or below `at`. Asked after the wait for
    /// the batches in flight.
    pub(crate) fn refuse_in_doubt(&self, relation: RelationId, at: Timestamp) -> Result<()> {
        if !self.pipeline.has_doubts() {
            return Ok(());
        }
        let table =
            self.cache.current().table_of_storage(relation).map_or(relation, |table| table.storage);
        if self.pipeline.is_in_doubt(relation, at) || self.pipeline.is_in_doubt(table, at) {
            Err(WorkerError::InDoubt)
        } else {
            Ok(())
        }
    }

    /// Whether the partition is this worker's in that epoch.
    pub(crate) fn check(
        &self,
        state: &CatalogState,
        relation: RelationId,
        partition: PartitionRef,
    ) -> Result<()> {
        let of_table = || state.partition(state.table_of_storage(relation)?.storage, partition.id);
        let found = state.partition(relation, partition.id).or_else(of_table);
        let owned = found.is_some_and(|p| {
            p.epoch == partition.epoch && p.shard == partition.shard && p.group == self.id
        });
        if owned { Ok(()) } else { Err(WorkerError::StaleMap) }
    }

    /// The same for a scan, which may go on with an older plan as long as it sees what was there
    /// when the plan was current.
    pub(crate) fn check_scanned(
        &self,
        state: &CatalogState,
        relation: RelationId,
        partition: PartitionRef,
        context: &ReadContext,
    ) -> Result<()> {
        match context.at {
            ReadAt::Snapshot(at)
                if state.was_current(relation, partition.id, partition.epoch, at) =>
            {
                Ok(())
            }
            ReadAt::Snapshot(_) | ReadAt::Newest => {
                self.check_read(state, relation, partition, context)
            }
        }
    }

    /// The same for a partition whose rows are locked or written: nobody does so while a change of
    /// its table is being published.
    pub(crate) fn check_writable(
        &self,
        state: &CatalogState,
        relation: RelationId,
        partition: PartitionRef,
    ) -> Result<()> {
        if state.is_held(relation) {
            Err(WorkerError::StaleMap)
        } else {
            self.check(state, relation, partition)
        }
    }

    /// A timestamp above all that were given before.
    pub(crate) async fn timestamp(&self) -> Result<Timestamp> {
        Ok(self.catalog.timestamps(1).await?)
    }

    /// The partitions of a relation that this worker owns, with their ranges.
    pub(crate) fn owned(&self, state: &CatalogState, relation: RelationId) -> Vec<OwnedPartition> {
        let (Some(map), Some(bounds)) = (state.partition_map(relation), state.bounds(relation))
        else {
            return Vec::new();
        };
        let all = map.partitions.iter().enumerate();
        all.filter(|(_, p)| p.group == self.id)
            .map(|(at, p)| OwnedPartition { id: p.id, shard: p.shard, range: bounds.range(at) })
            .collect()
    }
}

/// A partition of this worker.
#[derive(Clone, Debug)]
pub(crate) struct OwnedPartition {
    pub(crate) id: PartitionId,
    pub(crate) shard: ShardId,
    pub(crate) range: partition::range::KeyRange,
}

/// Whether the key space is a local index's, so that its keys begin with a partition.
pub(crate) fn is_local_index(state: &CatalogState, relation: RelationId) -> bool {
    let Some(table) = state.table_of_storage(relation) else { return false };
    table.storage != relation
        && state
            .indexes_of(&table)
            .any(|index| index.storage == relation && matches!(index.scope, IndexScope::Local))
}
