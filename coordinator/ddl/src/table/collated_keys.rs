//! What becomes of unique keys when a column gets a nondeterministic collation. Equal values then
//! have different bytes, so neither the table's own key nor a local index finds them together.

use catalog::objects::Table;
use common::error::Report;
use schema::storage_parameters::compare_bytes;

use crate::definition::table_builder::row_id;
use crate::lookup::columns::attnum;

/// Lets a row id identify the rows of a table if the bytes of its storage key no longer do. Returns
/// whether that is so: its unique keys then need global indexes.
pub(super) fn add_row_id(table: &mut Table) -> Result<bool, Report> {
    if compare_bytes(&table.columns, &table.partitioning.key_columns) {
        return Ok(false);
    }
    if !table.columns.iter().any(|column| column.hidden && !column.dropped) {
        let number = attnum(table.columns.len())?;
        table.columns.push(row_id(number));
        table.partitioning.key_columns = [&table.partitioning.columns[..], &[number]].concat();
    }
    Ok(true)
}
