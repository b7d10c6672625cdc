//! Dropping the primary key by which rows are stored, or a column of their storage key. The table
//! is rewritten with another key: a primary key that remains, or else a hidden row id.

use catalog::objects::{Enforcement, ForeignKey, IndexScope, PartitionMethod, Partitioning, Table};
use common::error::Report;
use common::ids::Oid;

use crate::definition::table_builder::{key_schema, row_id, sorted};
use crate::dependency::key_dependents::referencing_keys;
use crate::lookup::columns::attnum;
use crate::lookup::context::DdlContext;

/// Whether a statement has dropped a column of the storage key, or the constraint because of which
/// that key is unique.
pub(super) fn has_lost_key(before: &Table, now: &Table) -> bool {
    let mut key = now.partitioning.key_columns.iter().filter_map(|attnum| now.column(*attnum));
    let has_row_id = key.clone().any(|column| column.hidden);
    let mut gone =
        before.uniques.iter().filter(|old| now.uniques.iter().all(|it| it.oid != old.oid));
    key.any(|column| column.dropped)
        || gone.any(|old| old.enforced_by == Enforcement::TableKey || old.is_primary && !has_row_id)
}

/// Gives such a table another storage key. Returns an index that this makes needless.
pub(super) fn replace_key(
    context: &DdlContext,
    before: &Table,
    table: &mut Table,
) -> Result<Option<Oid>, Report> {
    let kept = kept_partition_columns(context, before, table)?;
    table.partitioning = partitioning(table, kept)?;
    Ok(spare_primary_index(context, table))
}

/// The partition columns, if they stay.
fn kept_partition_columns(
    context: &DdlContext,
    old: &Table,
    now: &Table,
) -> Result<Option<Vec<i16>>, Report> {
    let Partitioning { method, columns, .. } = &old.partitioning;
    let is_range = *method == PartitionMethod::Range;
    let follows_key = old.primary_key().is_some_and(|key| sorted(&key.columns) == sorted(columns));
    if columns.iter().filter_map(|attnum| now.column(*attnum)).any(|column| column.dropped) {
        let is_chosen = old.partition_key.is_some() || old.colocated_with.is_some();
        if is_range || is_chosen && !follows_key {
            return Err(Report::unsupported("dropping a column of the partition key")
                .with_hint("Choose another key first, with ALTER TABLE ... PARTITION BY."));
        }
        return Ok(None);
    }
    // With other partition columns it would have to become a global index.
    let has_local_key =
        context.state.indexes_of(now).any(|index| index.unique && index.scope == IndexScope::Local);
    Ok((is_range || has_local_key || !follows_key).then(|| columns.clone()))
}

/// The new partitioning. Adds a row id to a table that has nothing else to identify its rows.
fn partitioning(table: &mut Table, kept: Option<Vec<i16>>) -> Result<Partitioning, Report> {
    let has_row_id = table.columns.iter().find(|column| column.hidden && !column.dropped);
    let primary = table.primary_key().filter(|key| table.timing_of(key).is_none());
    let identity = match (has_row_id, primary) {
        (Some(id), _) => vec![id.attnum],
        (None, Some(key)) => key.columns.clone(),
        (None, None) => {
            let number = attnum(table.columns.len())?;
            table.columns.push(row_id(number));
            vec![number]
        }
    };
    let columns = kept.unwrap_or_else(|| identity.clone());
    let rest = identity.iter().filter(|attnum| !columns.contains(attnum));
    let key_columns: Vec<i16> = columns.iter().chain(rest).copied().collect();
    let old = &table.partitioning;
    let hashed = if old.method == PartitionMethod::Hash { columns.len() } else { 0 };
    let key = key_schema(&table.columns, &key_columns, hashed, old.key.hash_buckets)?;
    Ok(Partitioning { columns, key_columns, key, ..old.clone() })
}

/// Lets the storage key enforce a primary key with the same columns, and returns that key's index.
/// If a foreign key names the index, the constraint takes its oid.
fn spare_primary_index(context: &DdlContext, table: &mut Table) -> Option<Oid> {
    let key = table.primary_key()?;
    let Enforcement::Index(index) = key.enforced_by else { return None };
    let names_it = |_: &Table, foreign: &ForeignKey| foreign.unique == index;
    if sorted(&key.columns) != sorted(&table.partitioning.key_columns) {
        return None;
    }
    let is_named = !referencing_keys(context, table, "", names_it).is_empty();
    let key = table.uniques.iter_mut().find(|key| key.is_primary)?;
    key.enforced_by = Enforcement::TableKey;
    key.include = context.state.index(index).map(|it| it.include.clone()).unwrap_or_default();
    if is_named {
        key.oid = index;
    }
    Some(index)
}
