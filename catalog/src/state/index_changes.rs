//! Reads while indexes are built, rebuilt or dropped.
//!
//! Such a change raises the table's epochs so that writers maintain the right indexes. A read at a
//! snapshot keeps its plan: the rows are where they were, and a dropped index keeps its entries for
//! the snapshots from before the drop. Only a later snapshot must not use it.

use std::collections::BTreeSet;

use common::ids::{Oid, RelationId, Timestamp};

use crate::objects::{Index, IndexState, Table};
use crate::state::CatalogState;
use crate::state::claims::is_redefined;
use crate::state::collection::Difference;
use crate::state::contents::Contents;

impl CatalogState {
    /// Whether a key space was dropped at or before a snapshot, and so may lack what that sees.
    pub fn is_dropped_at(&self, storage: RelationId, snapshot: Timestamp) -> bool {
        self.contents().dropped.get(&storage).is_some_and(|dropped| dropped.at <= snapshot)
    }

    /// Whether [`Self::may_lose_index`] can hold for any table.
    pub fn has_index_changes(&self) -> bool {
        !self.contents().pending_tables.is_empty() || self.derived().has_building_indexes
    }

    /// Whether the next version may drop the entries of an index of a table: an open transaction
    /// has retired them, or the index has a copy that will replace it.
    pub fn may_lose_index(&self, table: Oid) -> bool {
        let Some(table) = self.table(table) else { return false };
        let has_original = |copy: &Index| {
            self.indexes_of(&table)
                .any(|index| index.storage != copy.storage && index.columns == copy.columns)
        };
        self.pending_tables(table.oid).any(|pending| !pending.retired.is_empty())
            || self
                .indexes_of(&table)
                .any(|index| index.state == IndexState::Building && has_original(index))
    }
}

/// Lets readers keep their plans for the tables of which only indexes and keys have changed.
pub(super) fn keep_readable(old: &Contents, next: &mut Contents) {
    let changed = next.indexes.differences(&old.indexes).flat_map(Difference::both);
    for oid in changed.map(|index| index.table).collect::<BTreeSet<Oid>>() {
        let Some((before, now)) = old.tables.get(&oid).zip(next.tables.get(&oid)) else { continue };
        if before.storage != now.storage
            || before.partitioning != now.partitioning
            || before.is_declaratively_partitioned()
            || is_redefined(before, &Table { uniques: before.uniques.clone(), ..Table::clone(now) })
        {
            continue;
        }
        for index in old.indexes_of(before) {
            if let Some(mut dropped) = next.dropped.get(&index.storage).copied() {
                dropped.readable_from = dropped.readable_from.or(dropped.epoch);
                next.dropped.insert(index.storage, dropped);
            }
        }
        if let Some(map) = old.maps.get(&before.storage)
            && next.maps.get(&before.storage).is_some_and(|now| now != map)
        {
            let epochs = map.partitions.iter().map(|partition| partition.epoch);
            let readable_from = map.readable_from.or(epochs.max());
            next.maps.edit(&before.storage, |map| map.readable_from = readable_from);
        }
    }
}
