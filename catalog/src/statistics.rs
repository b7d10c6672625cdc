//! Extended statistics: what CREATE STATISTICS wants known of several columns together. They are kept and shown; plans are made without them.

use std::sync::Arc;

use common::ids::Oid;
use serde::{Deserialize, Serialize};

use crate::changes::Change;
use crate::contents::Contents;
use crate::error::CatalogError;
use crate::state::CatalogState;
use crate::terms::Term;

/// Statistics of a table.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Statistics {
    pub oid: Oid,
    pub schema: Oid,
    pub name: String,
    pub table: Oid,
    /// In order.
    pub columns: Vec<i16>,
    /// As pg_statistic_ext has them: `d` for distinct values, `f` for dependencies, `m` for common values.
    pub kinds: String,
    /// ALTER STATISTICS … SET STATISTICS.
    pub target: Option<i32>,
}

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
        !table.is_some_and(|table| statistics.columns.iter().all(|attnum| table.column(*attnum).is_some_and(|column| !column.dropped)))
    };
    let of_tables = next.tables.changed_keys(&start.tables).flat_map(|table| next.statistics.find(Term::table(*table)));
    let added = next.statistics.differences(&start.statistics).filter_map(|changed| changed.new);
    let gone: Vec<Oid> = of_tables.chain(added).filter(is_gone).map(|statistics| statistics.oid).collect();
    for oid in gone {
        next.statistics.remove(&oid);
        next.comments.remove_all(Term::within(oid));
    }
}
