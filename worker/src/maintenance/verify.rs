//! Compares an index with its table at one snapshot, a piece at a time.
//!
//! One pass reads the rows and looks for the entries that each must have. Another reads the entries
//! and makes each again from its row. An entry with the right key and a wrong value is so found
//! twice, as missing and as surplus.

use std::collections::BTreeMap;
use std::sync::Arc;

use batch::access::paths::partition_ref;
use bytes::Bytes;
use catalog::objects::IndexScope;
use catalog::state::CatalogState;
use common::ids::{GroupId, PartitionId, RelationId};
use partition::range::KeyRange;
use rpc::maintenance_api::{IndexFault, MaintenanceReply, VerifyRequest};
use rpc::worker_api::{GetRequest, LockWait, PartitionRef, ReadAt, ReadContext};

use crate::core::{Core, OwnedPartition};
use crate::error::{Result, WorkerError};
use crate::index::entries::{EntryMaker, PARTITION_PREFIX, partition_prefix, table_key};

/// The check of one piece.
struct Check<'a> {
    core: &'a Arc<Core>,
    state: &'a CatalogState,
    context: ReadContext,
    maker: EntryMaker,
    table: RelationId,
    partition: PartitionRef,
    is_local: bool,
}

impl Core {
    pub(super) async fn verify(
        self: &Arc<Self>,
        request: VerifyRequest,
    ) -> Result<MaintenanceReply> {
        let VerifyRequest { version, at, index, reads_entries, partition, from } = request;
        let state = self.state(version).await?;
        let unknown = || WorkerError::UnknownIndex(index);
        let index = state.index(index).ok_or_else(unknown)?;
        let table = state.table(index.table).ok_or_else(unknown)?;
        let (is_local, relation) = (
            index.scope == IndexScope::Local,
            if reads_entries { index.storage } else { table.storage },
        );
        let wait = LockWait::FOREVER;
        let context = ReadContext {
            catalog_version: version,
            at: ReadAt::Snapshot(at),
            own: None,
            is_known: false,
            wait,
            may_follow: false,
        };
        let partitioned_by = if is_local { table.storage } else { relation };
        self.admit_reads(&context, partitioned_by, partition).await?;
        self.settle(partitioned_by, context.at).await?;
        let range = match relation == partitioned_by {
            true => state.range_of(relation, partition.id).ok_or(WorkerError::StaleMap)?,
            false => KeyRange::prefix(&partition_prefix(partition.id)),
        };
        let from = from.unwrap_or_else(|| range.lo.clone());
        let piece = self
            .rows(
                relation,
                &OwnedPartition { id: partition.id, shard: partition.shard, range },
                from,
                at,
            )
            .await?;
        let bytes = piece.rows.iter().map(|(key, _, value)| (key.len() + value.len()) as u64).sum();
        let found = piece.rows.into_iter().map(|(key, _, value)| (key, value)).collect();
        let check = Check {
            core: self,
            state: &state,
            context,
            maker: EntryMaker::new(&table, &index)?,
            table: table.storage,
            partition,
            is_local,
        };
        let faults =
            if reads_entries { check.surplus(found).await? } else { check.missing(found).await? };
        Ok(MaintenanceReply::Verified { faults, bytes, next: piece.next })
    }
}

impl Check<'_> {
    async fn missing(&self, rows: Vec<(Bytes, Bytes)>) -> Result<Vec<IndexFault>> {
        let mut wanted = Vec::with_capacity(rows.len());
        for (key, row) in rows {
            wanted.extend(
                self.maker
                    .entries(self.partition.id, &key, &row)?
                    .into_iter()
                    .map(|entry| (entry, key.clone())),
            );
        }
        let found = self
            .get(self.maker.storage, wanted.iter().map(|(entry, _)| entry.key.clone()).collect())
            .await?;
        let missing = wanted
            .into_iter()
            .zip(found)
            .filter(|((entry, _), value)| value.as_ref() != Some(&entry.value));
        Ok(missing.map(|((entry, row), _)| self.fault(false, &entry.key, row)).collect())
    }

    async fn surplus(&self, entries: Vec<(Bytes, Bytes)>) -> Result<Vec<IndexFault>> {
        // An entry that cannot be read names no row.
        let keys: Vec<Bytes> =
            entries.iter().map(|(_, value)| table_key(value).unwrap_or_default()).collect();
        let own = self.state.range_of(self.table, self.partition.id).unwrap_or_else(KeyRange::all);
        let mut faults = Vec::new();
        for (((key, value), row_key), row) in
            entries.into_iter().zip(keys.clone()).zip(self.get(self.table, keys).await?)
        {
            let row = row.filter(|_| !self.is_local || own.contains(&row_key));
            let wanted = row
                .map(|row| self.maker.entries(self.partition.id, &row_key, &row))
                .transpose()?
                .unwrap_or_default();
            if !wanted.iter().any(|entry| entry.key == key && entry.value == value) {
                faults.push(self.fault(true, &key, row_key));
            }
        }
        Ok(faults)
    }

    fn fault(&self, is_surplus: bool, entry: &Bytes, row: Bytes) -> IndexFault {
        IndexFault {
            is_surplus,
            entry: entry.slice(if self.is_local { PARTITION_PREFIX.min(entry.len()) } else { 0 }..),
            row,
        }
    }

    /// The values at these keys of the other side, in their order.
    async fn get(&self, relation: RelationId, keys: Vec<Bytes>) -> Result<Vec<Option<Bytes>>> {
        let (mut found, context) = (vec![None; keys.len()], self.context);
        for ((group, _), (partition, positions)) in self.owners(relation, &keys)? {
            let request = GetRequest {
                context,
                relation,
                partition,
                keys: positions.iter().map(|at| keys[*at].clone()).collect(),
            };
            let rows = match group == self.core.id {
                true => self.core.get_uncounted(request).await?,
                false => self.core.directory.leader(group)?.get(request).await?,
            };
            positions
                .into_iter()
                .zip(rows)
                .for_each(|(at, row)| found[at] = row.map(|found| found.row));
        }
        Ok(found)
    }

    fn owners(&self, relation: RelationId, keys: &[Bytes]) -> Result<Owners> {
        if self.is_local {
            return Ok([(
                (self.core.id, self.partition.id),
                (self.partition, (0..keys.len()).collect()),
            )]
            .into());
        }
        let (map, bounds) = self
            .state
            .partition_map(relation)
            .zip(self.state.bounds(relation))
            .ok_or(WorkerError::StaleMap)?;
        let mut owners = Owners::new();
        for (at, key) in keys.iter().enumerate() {
            let partition = &map.partitions[bounds.route(key)];
            owners
                .entry((partition.group, partition.id))
                .or_insert_with(|| (partition_ref(partition), Vec::new()))
                .1
                .push(at);
        }
        Ok(owners)
    }
}

/// The indexes of some keys, by their partitions.
type Owners = BTreeMap<(GroupId, PartitionId), (PartitionRef, Vec<usize>)>;
