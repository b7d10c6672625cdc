//! Names of new relations and constraints: generating them, and detecting conflicts.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use crate::lookup::context::DdlContext;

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
