//! The copies of a table's writes that keep its mirror up to date
//! ([`catalog::objects::Mirroring`]).
//!
//! The mirror may not have a row yet. So nothing is demanded of it, and a row always comes with all
//! its entries.

use functions::context::SessionSettings;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{PartitionMap, Table};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::{Report, SqlError};
use partition::bounds::Bounds;

use crate::sync_index::SyncIndex;
use crate::target_table::position;
use crate::write_set::{Destination, WriteSet};

/// A table's mirror, at one catalog version.
pub struct Mirror {
    table: Arc<Table>,
    map: Arc<PartitionMap>,
    bounds: Arc<Bounds>,
    sync_indexes: Vec<SyncIndex>,
}

impl Mirror {
    pub(crate) fn of(
        state: &CatalogState,
        original: &Table,
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        let Some(table) = original.mirror().and_then(|mirror| state.table(mirror)) else {
            return Ok(None);
        };
        let partitions = state.partition_map(table.storage).zip(state.bounds(table.storage));
        let (map, bounds) =
            partitions.ok_or_else(|| Report::internal("a mirror has no partition map"))?;
        Ok(Some(Self {
            sync_indexes: SyncIndex::all_of(state, &table, settings)?,
            table,
            map,
            bounds,
        }))
    }

    /// Where its rows go.
    pub fn destination(&self) -> Destination<'_> {
        Destination {
            relation: self.table.storage,
            map: &self.map,
            bounds: &self.bounds,
            constraint: None,
        }
    }

    /// The key that a stored row has here.
    pub fn key(&self, stored: &[Datum]) -> Result<Bytes, Report> {
        let partitioning = &self.table.partitioning;
        let values: Vec<Datum> = partitioning
            .key_columns
            .iter()
            .map(|attnum| stored[position(*attnum)].clone())
            .collect();
        partitioning.key.key(&values).map(Bytes::from).map_err(|error| error.report())
    }

    /// Adds a row, whose bytes are `row`, and its entries. It adds nothing if it fails, so it can
    /// be repeated with the result of a user-defined function.
    pub fn put(&self, writes: &mut WriteSet, stored: &[Datum], row: Bytes) -> Result<(), Report> {
        let key = self.key(stored)?;
        let entries = self.sync_indexes.iter().map(|index| index.entry(stored, &key));
        let entries = entries.collect::<Result<Vec<_>, Report>>()?;
        for (index, entry) in self.sync_indexes.iter().zip(entries) {
            entry.into_iter().for_each(|entry| {
                writes.add_copy(index.destination(), entry.key, Some(entry.value))
            });
        }
        writes.add_copy(self.destination(), key, Some(row));
        Ok(())
    }

    pub(crate) fn remove(&self, writes: &mut WriteSet, old: &[Datum]) -> Result<(), Report> {
        let key = self.key(old)?;
        for index in &self.sync_indexes {
            index
                .entry(old, &key)?
                .into_iter()
                .for_each(|entry| writes.add_copy(index.destination(), entry.key, None));
        }
        writes.add_copy(self.destination(), key, None);
        Ok(())
    }

    pub(crate) fn update(
        &self,
        writes: &mut WriteSet,
        old: &[Datum],
        new: &[Datum],
        row: Bytes,
    ) -> Result<(), Report> {
        let (old_key, new_key) = (self.key(old)?, self.key(new)?);
        for index in &self.sync_indexes {
            let (before, after) = (
                index.entry(old, &old_key)?.map(|entry| entry.key),
                index.entry(new, &new_key)?.map(|entry| entry.key),
            );
            before
                .filter(|key| Some(key) != after.as_ref())
                .into_iter()
                .for_each(|key| writes.add_copy(index.destination(), key, None));
        }
        if old_key != new_key {
            writes.add_copy(self.destination(), old_key, None);
        }
        self.put(writes, new, row)
    }
}
