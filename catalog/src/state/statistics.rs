//! Extended statistics in a catalog state: how changes apply, and their removal with their table or
//! columns.

use std::sync::Arc;

use common::ids::Oid;

use crate::error::CatalogError;
use crate::objects::statistics::Statistics;
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::contents::Contents;
use crate::state::terms::Term;

impl CatalogState {
    /// All extended statistics, by oid.
    pub fn statistics(&self) -> impl Iterator<Item = &Arc<Statistics>> {
        self.contents().statistics.values()
    }
}

pub(crate) fn apply(next: &mut Contents, change: &Change) -> Result<(), CatalogError> {
    match change {
        Change::PutStatistics(statistics) => {
            next.statistics.insert(statistics.oid, statistics.clone());
        }
        Change::DropStatistics(oid) => {
            next.statistics.remove(oid).ok_or(CatalogError::MissingObject(*oid))?;
        }
        _ => {}
    }
    Ok(())
}

/// Those of tables and columns that have gone since `start` go with them, and their comments.
pub(crate) fn forget_dropped(next: &mut Contents, start: &Contents) {
    let is_gone = |statistics: &&Arc<Statistics>| {
        let table = next.tables.get(&statistics.table);
        !table.is_some_and(|table| {
            statistics
                .columns
                .iter()
                .all(|attnum| table.column(*attnum).is_some_and(|column| !column.dropped))
        })
    };
    let of_tables = next
        .tables
        .changed_keys(&start.tables)
        .flat_map(|table| next.statistics.find(Term::table(*table)));
    let added = next.statistics.differences(&start.statistics).filter_map(|changed| changed.new);
    let gone: Vec<Oid> =
        of_tables.chain(added).filter(is_gone).map(|statistics| statistics.oid).collect();
    for oid in gone {
        next.statistics.remove(&oid);
        next.comments.remove_all(Term::within(oid));
    }
}
