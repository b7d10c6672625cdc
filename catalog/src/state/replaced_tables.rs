//! Which tables no longer show an older snapshot the rows that it has read from them.

use std::collections::HashSet;

use common::ids::Oid;

use crate::objects::Table;
use crate::objects::declarative_partitions::PartitionBound;
use crate::state::CatalogState;

impl CatalogState {
    /// The relation that has the name which `table` had `before`, if a snapshot from that time
    /// would miss rows or values in it.
    pub fn replacement_of(&self, table: Oid, before: &Self) -> Option<Oid> {
        let old = before.table_ref(table)?;
        let named = self.contents.relation_named(old.schema, &old.name);
        if let Some(other) = named.filter(|named| *named != table) {
            return Some(other);
        }
        let now = self.table_ref(table)?;
        (has_replaced_column(old, now) || self.has_lost_rows(table, before)).then_some(table)
    }

    /// Whether a table has lost a descendant, or has a new partition whose rows a default partition
    /// may have held.
    fn has_lost_rows(&self, table: Oid, before: &Self) -> bool {
        let members = |state: &Self| -> HashSet<Oid> {
            let all = state.descendants(table).into_iter();
            all.filter(|it| !state.is_of_other_session(it, None)).map(|it| it.oid).collect()
        };
        let (old, now) = (members(before), members(self));
        let is_default = |table: &Table| table.partition_bound == Some(PartitionBound::Default);
        let defaults =
            old.iter().filter_map(|oid| before.table_ref(*oid)).filter(|it| is_default(it));
        let mut siblings = defaults.flat_map(|it| &it.parents).flat_map(|it| self.children(*it));
        !old.is_subset(&now) || siblings.any(|sibling| !old.contains(&sibling.oid))
    }
}

fn has_replaced_column(old: &Table, now: &Table) -> bool {
    let mut columns = old.visible_columns();
    columns.any(|old| now.column_named(&old.name).is_some_and(|now| now.attnum != old.attnum))
}
