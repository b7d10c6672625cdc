//! Sizes of partitions and relations, requested from their owners.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::ids::{GroupId, Oid, PartitionId, RelationId};
use futures::future::join_all;
use rpc::directory::WorkerDirectory;
use rpc::maintenance_api::GraphStatus;
use rpc::worker_api::{IndexLag, PartitionSize};
use schema::built_in::objects::Listed;
use txn::coordinator::Coordinator;
use txn::maintenance::owners;

/// The setting `block_size`.
pub(super) const BLOCK_BYTES: u64 = 8_192;

/// A statement that has requested sizes so often requests those of all tables.
const REQUESTS_MAX: usize = 4;

/// How long a worker may take to answer; the answer of a slower one, as of one that is down, is
/// unknown.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// The sizes that one statement has requested so far.
#[derive(Default)]
pub(super) struct StatementSizes(tokio::sync::Mutex<Requested>);

#[derive(Default)]
struct Requested {
    sizes: Arc<Sizes>,
    tables: HashSet<Oid>,
    requests: usize,
}

impl StatementSizes {
    /// At least the sizes of these tables and their indexes, as far as the owners answer.
    pub(super) async fn of(
        &self,
        state: &CatalogState,
        directory: &Arc<dyn WorkerDirectory>,
        tables: Vec<&Table>,
    ) -> Arc<Sizes> {
        let mut known = self.0.lock().await;
        if tables.iter().any(|table| !known.tables.contains(&table.oid)) {
            known.requests += 1;
            let mut wanted: HashMap<Oid, &Table> =
                tables.into_iter().map(|table| (table.oid, table)).collect();
            if known.requests > REQUESTS_MAX {
                wanted.extend(state.tables().map(|table| (table.oid, &**table)));
            }
            wanted.retain(|oid, _| !known.tables.contains(oid));
            let mut spaces = Vec::new();
            for table in wanted.values() {
                spaces.push(table.storage);
                spaces.extend(state.indexes_of(table).map(|index| index.storage));
            }
            let more = Sizes::of_key_spaces(state, directory, spaces).await;
            known.tables.extend(wanted.keys());
            let sizes = Arc::make_mut(&mut known.sizes);
            sizes.partitions.extend(more.partitions);
            sizes.local_indexes.extend(more.local_indexes);
        }
        Arc::clone(&known.sizes)
    }
}

/// The table whose owners know the size of a relation.
pub(super) fn table_of<'a>(relation: &Listed<'a>) -> Option<&'a Table> {
    match relation {
        Listed::Table(table) => Some(table),
        Listed::Index(index) => Some(index.table),
        _ => None,
    }
}

/// What the catalog shows of a relation's size. It includes the writes of open transactions.
#[derive(Clone, Copy, Default)]
pub(super) struct Estimate {
    /// `None` for a relation that stores no rows.
    pub(super) rows: Option<u64>,
    pub(super) blocks: u64,
}

/// The sizes that are known.
#[derive(Clone, Debug, Default)]
pub(super) struct Sizes {
    partitions: HashMap<PartitionId, PartitionSize>,
    /// By the index's key space and the partition of its table.
    local_indexes: HashMap<(RelationId, PartitionId), PartitionSize>,
}

impl Sizes {
    /// Those of all partitions, without their local indexes.
    pub(super) async fn ask(state: &CatalogState, directory: &Arc<dyn WorkerDirectory>) -> Self {
        let spaces = state.partition_maps().map(|map| map.relation).collect();
        Self::of_key_spaces(state, directory, spaces).await
    }

    /// Asks all owners at the same time.
    async fn of_key_spaces(
        state: &CatalogState,
        directory: &Arc<dyn WorkerDirectory>,
        spaces: Vec<RelationId>,
    ) -> Self {
        let mut asked: HashMap<GroupId, Vec<(RelationId, PartitionId)>> = HashMap::new();
        for space in spaces {
            let of_table = || state.partition_map(state.table_of_storage(space)?.storage);
            let Some(map) = state.partition_map(space).or_else(of_table) else { continue };
            for partition in &map.partitions {
                asked.entry(partition.group).or_default().push((space, partition.id));
            }
        }
        let answers = asked.into_iter().map(|(group, partitions)| async move {
            let leader = directory.leader(group).ok()?;
            let sizes = tokio::time::timeout(ANSWER_WAIT, leader.sizes(partitions.clone()))
                .await
                .ok()?
                .ok()?;
            Some(partitions.into_iter().zip(sizes).collect::<Vec<_>>())
        });
        let mut known = Self::default();
        for ((space, partition), size) in join_all(answers).await.into_iter().flatten().flatten() {
            match state.partition_map(space) {
                Some(_) => known.partitions.insert(partition, size),
                None => known.local_indexes.insert((space, partition), size),
            };
        }
        known
    }

    /// The size of a relation; `None` when a part of it is unknown.
    pub(super) fn estimate(&self, state: &CatalogState, relation: &Listed<'_>) -> Option<Estimate> {
        let of = |size: PartitionSize| {
            let rows = size.rows.saturating_add_signed(size.uncommitted_rows);
            // Clients that copy a table by ranges of `ctid` read no more blocks than this.
            let blocks = stored_bytes(size).div_ceil(BLOCK_BYTES).max(rows.min(1));
            Estimate { rows: Some(rows), blocks }
        };
        let of_table = |table: &Table| self.relation(state, table.storage).map(of);
        Some(match relation {
            Listed::Table(table) if table.is_declaratively_partitioned() => {
                let partitions = state.descendants(table.oid);
                let rows = partitions.iter().map(|partition| of_table(partition)?.rows).sum();
                Estimate { rows, blocks: 0 }
            }
            Listed::Table(table) => of_table(table)?,
            Listed::Index(index) if index.table.is_declaratively_partitioned() => {
                Estimate { rows: Some(0), blocks: 0 }
            }
            Listed::Index(index) => {
                let entries = match index.storage {
                    // The table's key takes no space beside the rows.
                    None => Estimate { blocks: 0, ..of_table(index.table)? },
                    Some(own) if state.partition_map(own).is_some() => {
                        of(self.relation(state, own)?)
                    }
                    Some(own) => {
                        let map = state.partition_map(index.table.storage)?;
                        let parts = map.partitions.iter();
                        of(total(parts.map(|p| self.local_indexes.get(&(own, p.id)).copied()))?)
                    }
                };
                // No index is smaller in PostgreSQL, and monitoring queries divide by its size.
                Estimate { blocks: entries.blocks.max(1), ..entries }
            }
            Listed::Sequence(_) => Estimate { rows: Some(1), blocks: 1 },
            Listed::View(_) | Listed::Composite(..) | Listed::System(_) => Estimate::default(),
        })
    }

    /// The size of a partition, if its owner reported it.
    pub(super) fn partition(&self, id: PartitionId) -> Option<PartitionSize> {
        self.partitions.get(&id).copied()
    }

    /// The size of a key space with a partition map; `None` when a part of it is unknown, or it has
    /// no map.
    pub(super) fn relation(
        &self,
        state: &CatalogState,
        relation: RelationId,
    ) -> Option<PartitionSize> {
        self.sum(state.partition_map(relation)?.partitions.iter().map(|p| p.id))
    }

    /// The size of several partitions; `None` when one is unknown.
    pub(super) fn sum(
        &self,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Option<PartitionSize> {
        total(partitions.map(|id| self.partition(id)))
    }
}

fn total(sizes: impl Iterator<Item = Option<PartitionSize>>) -> Option<PartitionSize> {
    let mut total = PartitionSize::default();
    for size in sizes {
        let size = size?;
        total.rows += size.rows;
        total.bytes += size.bytes;
        total.uncommitted_rows += size.uncommitted_rows;
        total.uncommitted_bytes += size.uncommitted_bytes;
        *total.stored_bytes.get_or_insert_default() += stored_bytes(size);
    }
    Some(total)
}

/// A worker of an earlier release reports only the size of the rows.
fn stored_bytes(size: PartitionSize) -> u64 {
    size.stored_bytes.unwrap_or(size.bytes + size.uncommitted_bytes)
}

/// How far the asynchronous indexes are, from all leaders that answer.
pub(super) async fn index_lags(
    state: &CatalogState,
    directory: &Arc<dyn WorkerDirectory>,
) -> Vec<IndexLag> {
    let answers = state.groups().map(|group| async move {
        let leader = directory.leader(group.id).ok()?;
        tokio::time::timeout(ANSWER_WAIT, leader.index_lag()).await.ok()?.ok()
    });
    join_all(answers).await.into_iter().flatten().flatten().collect()
}

/// The graphs of the vector indexes, from all leaders that have any and answer.
pub(super) async fn graphs(
    coordinator: &Coordinator,
    state: &CatalogState,
) -> Vec<(GroupId, GraphStatus)> {
    let tables = state.vector_indexes().filter_map(|index| Some(state.table(index.table)?.storage));
    let answers = join_all(owners(state, tables).into_iter().map(|group| async move {
        let asked = tokio::time::timeout(ANSWER_WAIT, coordinator.graphs(group, state.version()));
        Some(asked.await.ok()?.ok()?.into_iter().map(move |graph| (group, graph)))
    }));
    answers.await.into_iter().flatten().flatten().collect()
}
