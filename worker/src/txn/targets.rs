//! What requests need to know of a relation, worked out once for each state of the catalog.

use std::sync::Arc;

use catalog::state::CatalogState;
use common::ids::{IdMap, PartitionId, RelationId, TransactionId};
use parking_lot::RwLock;
use rpc::worker_api::RowWrite;

use crate::error::Result;
use crate::index::entries::{EntryMaker, checked_makers, local_makers};

/// A relation that is written.
#[derive(Default)]
pub(crate) struct Target {
    pub(crate) indexes: Vec<EntryMaker>,
    /// See [`checked_makers`].
    pub(crate) checked: Vec<EntryMaker>,
    /// Whether the log records what a row was before.
    pub(crate) is_fed: bool,
    pub(crate) is_table: bool,
}

impl Target {
    /// Refuses a row that could have no entry in an asynchronous index.
    pub(crate) fn check(
        &self,
        partition: PartitionId,
        write: &RowWrite,
        old: Option<&[u8]>,
    ) -> Result<()> {
        let Some(new) = &write.row else { return Ok(()) };
        for maker in &self.checked {
            if !old.map_or(Ok(false), |old| maker.reads_the_same(old, new))? {
                maker.entry(partition, &write.key, new)?;
            }
        }
        Ok(())
    }
}

/// The relations that were used with the last state.
#[derive(Default)]
pub(crate) struct Targets(RwLock<Known>);

#[derive(Default)]
struct Known {
    stamp: u64,
    targets: IdMap<RelationId, Arc<Target>>,
    tables: IdMap<RelationId, RelationId>,
}

impl Targets {
    fn known<T>(&self, state: &CatalogState, find: impl FnOnce(&Known) -> Option<T>) -> Option<T> {
        let known = self.0.read();
        if known.stamp == state.stamp() { find(&known) } else { None }
    }

    fn keep(&self, state: &CatalogState, add: impl FnOnce(&mut Known)) {
        let mut known = self.0.write();
        if known.stamp != state.stamp() {
            *known = Known { stamp: state.stamp(), ..Known::default() };
        }
        add(&mut known);
    }

    /// A relation as a transaction writes it.
    pub(crate) fn get(
        &self,
        state: &CatalogState,
        relation: RelationId,
        own: Option<TransactionId>,
    ) -> Result<Arc<Target>> {
        if let Some(known) = self.known(state, |known| known.targets.get(&relation).cloned()) {
            return Ok(known);
        }
        let mut target = Arc::default();
        if let Some(table) = state.table_of_storage(relation).filter(|it| it.storage == relation) {
            let is_fed = state.indexes_of(&table).any(|index| index.is_asynchronous());
            target = Arc::new(Target {
                indexes: local_makers(state, &table, own)?,
                checked: checked_makers(state, &table, own)?,
                is_fed,
                is_table: true,
            });
            // Uncommitted changes of its indexes count for one transaction alone.
            if state.pending_tables(table.oid).next().is_some()
                || state.indexes_of(&table).any(|index| state.creator_of(index.storage).is_some())
            {
                return Ok(target);
            }
        }
        self.keep(state, |known| _ = known.targets.insert(relation, Arc::clone(&target)));
        Ok(target)
    }

    /// The key space of an index's table.
    pub(crate) fn table_of(&self, state: &CatalogState, index: RelationId) -> Option<RelationId> {
        self.known(state, |known| known.tables.get(&index).copied()).or_else(|| {
            let table = state.table_of_storage(index)?.storage;
            self.keep(state, |known| _ = known.tables.insert(index, table));
            Some(table)
        })
    }
}
