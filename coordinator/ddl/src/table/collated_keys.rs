//! What becomes of unique keys when a column gets a nondeterministic collation. Equal values then
//! have different bytes, so neither the table's own key nor a local index finds them together.

use catalog::objects::Table;
use common::collations::Collation;
use common::error::Report;
use common::ids::Oid;
use executor::session::SessionState;

use crate::change::proposal::propose_now;
use crate::change::table_locks::locked;
use crate::definition::table_builder::{compare_bytes, row_id};
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;
use crate::table::repartition::global_indexes;

/// The table with this collation on a column. The global indexes that its keys need are created
/// empty: the caller rewrites the table, and encodes its key columns again.
pub(super) async fn prepare(
    session: &mut SessionState,
    table: Oid,
    at: usize,
    collation: Option<Collation>,
) -> Result<Table, Report> {
    let old = locked(session, table).await?;
    let mut new = Table::clone(&old);
    new.columns[at].collation = collation;
    if compare_bytes(&new.columns, &new.partitioning.key_columns) {
        return Ok(new);
    }
    if !new.columns.iter().any(|column| column.hidden && !column.dropped) {
        let number = attnum(new.columns.len())?;
        new.columns.push(row_id(number));
        new.partitioning.key_columns = [&new.partitioning.columns[..], &[number]].concat();
    }
    let context = DdlContext::of(session);
    let partitions = context.state.partition_map(old.storage).map_or(1, |map| map.partitions.len());
    let changes = global_indexes(session, &context, &old, &mut new, partitions).await?;
    if !changes.is_empty() {
        propose_now(session, &changes).await?;
    }
    Ok(new)
}
