//! Names of new relations and constraints: generating them, and detecting conflicts.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use crate::lookup::context::DdlContext;

/// PostgreSQL's limit for a name, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// `table_columns_label`, the longer of the first two truncated until it fits.
pub(crate) fn generated_name(table: &str, columns: &str, label: &str) -> String {
    let (mut table, mut columns) = (table.to_owned(), columns.to_owned());
    let lines = if columns.is_empty() { 1 } else { 2 };
    while table.len() + columns.len() + label.len() + lines > NAME_BYTES_MAX {
        let longer = if table.len() > columns.len() { &mut table } else { &mut columns };
        if longer.pop().is_none() {
            break;
        }
    }
    if lines == 1 { format!("{table}_{label}") } else { format!("{table}_{columns}_{label}") }
}

/// Whether a schema has a relation of a name, be it the index that PostgreSQL has for a table's own
/// key.
pub(crate) fn is_name_taken(state: &CatalogState, schema: Oid, name: &str) -> bool {
    let known = state
        .schema(schema)
        .is_some_and(|schema| state.relation_named(&schema.name, name).is_some());
    let is_key = |table: &Arc<Table>| table.uniques.iter().any(|unique| unique.name == name);
    known || state.tables_with_constraint(schema, name).any(is_key)
}

/// 42P07 when a schema has a relation of the name.
pub(crate) fn refuse_taken_name(
    context: &DdlContext,
    schema: Oid,
    name: &str,
) -> Result<(), Report> {
    match is_name_taken(&context.state, schema, name) {
        true => Err(Report::new(
            SqlState::DUPLICATE_TABLE,
            format!("relation \"{name}\" already exists"),
        )),
        false => Ok(()),
    }
}

/// The names of a table's constraints.
pub(crate) fn constraint_names(table: &Table) -> impl Iterator<Item = &String> {
    let checks = table.checks.iter().map(|check| &check.name);
    checks
        .chain(table.uniques.iter().map(|unique| &unique.name))
        .chain(table.foreign_keys.iter().map(|key| &key.name))
}
