//! ADD PRIMARY KEY and ADD UNIQUE.
//!
//! A table that gets its primary key later, as in a restore, ends up stored like one that was
//! created with it: the key replaces the hidden row id.

use catalog::objects::{
    Enforcement, IndexState, PartitionMethod, Partitioning, Table, UniqueConstraint,
};
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::constraints::exclusion;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use schema::names::generated_name;
use schema::storage_parameters::{IndexShape, OF_INDEXES};

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts, with_next_epochs};
use crate::definition::draft::UniqueDraft;
use crate::definition::inverted::unused_warning;
use crate::definition::partition_key::refuse_new_key;
use crate::definition::storage_parameters::{index_partitions_max, index_placement};
use crate::definition::table_builder::{
    NewTable, TableBuilder, attnums, compare_bytes, key_schema, sorted,
};
use crate::index::build::{build, refuse_duplicates};
use crate::lookup::context::DdlContext;
use crate::table::alter_column;
use crate::table::rewrite::{Rewrite, rewrite};

/// Adds a primary key or a unique constraint to one table.
pub(super) async fn add_unique(
    session: &mut SessionState,
    table: Oid,
    unique: UniqueDraft,
) -> Result<(), Report> {
    let context = DdlContext::of(session);
    let found = context
        .state
        .table(table)
        .ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))?;
    refuse_new_key(&found, &unique)?;
    if unique.is_declared_primary() {
        if found.uniques.iter().any(UniqueConstraint::is_declared_primary) {
            let message =
                format!("multiple primary keys for table \"{}\" are not allowed", found.name);
            return Err(Report::new(SqlState::INVALID_TABLE_DEFINITION, message));
        }
        if unique.is_primary {
            return add_primary_key(session, &found, unique).await;
        }
        for column in &unique.columns {
            alter_column::set_not_null(session, table, column).await?;
        }
    }
    add_indexed(session, table, &unique).await
}

async fn add_primary_key(
    session: &mut SessionState,
    table: &Table,
    draft: UniqueDraft,
) -> Result<(), Report> {
    let wanted = attnums(&table.columns, &draft.columns, true)?;
    let is_whole_key =
        sorted(&keyed_by(table, &wanted)?.partitioning.key_columns) == sorted(&wanted);
    // Rows cannot be stored by a key that may occur twice for a while.
    let replaces_row_id = draft.timing.is_none() && compare_bytes(&table.columns, &wanted);
    if replaces_row_id && is_whole_key {
        refuse_parameters(table, &draft)?;
        let oid = Ids::take(session, 1).await?.oid()?;
        let name = draft.name.unwrap_or_else(|| generated_name(&table.name, "", "pkey"));
        let key = UniqueConstraint {
            oid,
            name,
            is_primary: true,
            columns: wanted.clone(),
            enforced_by: Enforcement::TableKey,
            operators: Vec::new(),
            temporal: None,
        };
        return replace_row_id(session, table.oid, &wanted, Some(key)).await;
    }
    // The table's key has partition columns besides, so an index enforces the constraint.
    for column in &draft.columns {
        alter_column::set_not_null(session, table.oid, column).await?;
    }
    add_indexed(session, table.oid, &draft).await?;
    if replaces_row_id { replace_row_id(session, table.oid, &wanted, None).await } else { Ok(()) }
}

/// A primary key that is the table's own key has no index that could be placed.
fn refuse_parameters(table: &Table, draft: &UniqueDraft) -> Result<(), Report> {
    if let Some((name, _)) =
        draft.parameters.iter().find(|(name, _)| OF_INDEXES.contains(&name.as_str()))
    {
        let message = format!(
            "option \"{name}\" is not for the key that table \"{}\" is stored by",
            table.name
        );
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    index_placement(
        table,
        IndexShape { columns: &[], unique: false, has_entries: true },
        None,
        &draft.parameters,
    )
    .map(|_| ())
}

/// A constraint that an index enforces.
async fn add_indexed(
    session: &mut SessionState,
    table: Oid,
    unique: &UniqueDraft,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(found) = context.state.table(table) else { return Err(too_many_attempts()) };
        let partitions = index_partitions_max(&context.state, &found, None, &unique.parameters)?;
        let mut ids = Ids::take(session, 8 + partitions).await?;
        let mut builder = TableBuilder::of(&context, &found, &mut ids);
        let mut new = NewTable {
            table: Table::clone(&found),
            indexes: Vec::new(),
            maps: Vec::new(),
            sequences: Vec::new(),
        };
        builder.unique(&mut new, unique.clone(), IndexState::Building)?;
        let Some(index) = new.indexes.pop() else {
            return Err(Report::unsupported("this unique constraint on a table with rows"));
        };
        let (oid, is_built) = (index.oid, index.state == IndexState::Ready);
        let warning = unused_warning(&found, &index);
        new.table.indexes.retain(|i| *i != oid);
        let epochs = with_next_epochs(&context.state, &found)?;
        let mut changes = vec![Change::AlterTable(new.table), Change::CreateIndex(index)];
        changes.extend(new.maps.into_iter().map(Change::PutPartitionMap));
        changes.push(Change::PutPartitionMap(epochs));
        if let Some(version) = propose(session, context.state.version(), &changes).await? {
            session.notices.extend(warning);
            if !is_built {
                build(session, version, oid, "CREATE INDEX").await?;
            }
            let session = &mut *AsOwner::of(session, table)?;
            if unique.exclusion.is_some() {
                return exclusion::validate(session, table, oid).await;
            }
            return if unique.timing.is_some() {
                refuse_duplicates(session, oid).await
            } else {
                Ok(())
            };
        }
    }
    Err(too_many_attempts())
}

/// Rewrites the table with these columns in its key in place of the row id.
async fn replace_row_id(
    session: &mut SessionState,
    oid: Oid,
    wanted: &[i16],
    key: Option<UniqueConstraint>,
) -> Result<(), Report> {
    rewrite(session, oid, |_, old| {
        let mut table = keyed_by(old, wanted)?;
        table.uniques.extend(key);
        Ok(Rewrite {
            table,
            values: Vec::new(),
            fresh: Vec::new(),
            dropped: Vec::new(),
            more: Vec::new(),
            source: None,
        })
    })
    .await
    .map(|_| ())
}

/// The table with these columns in its key in place of the row id. The columns before the row id
/// stay, and with them the meaning of the split points.
fn keyed_by(old: &Table, wanted: &[i16]) -> Result<Table, Report> {
    let mut table = old.clone();
    let mut key_columns = old.partitioning.key_columns.clone();
    key_columns.retain(|attnum| old.column(*attnum).is_some_and(|column| !column.hidden));
    let columns =
        if key_columns.is_empty() { wanted.to_vec() } else { old.partitioning.columns.clone() };
    let more: Vec<i16> =
        wanted.iter().copied().filter(|attnum| !key_columns.contains(attnum)).collect();
    key_columns.extend(more);
    for column in &mut table.columns {
        column.not_null |= wanted.contains(&column.attnum);
        if column.hidden {
            column.dropped = true;
            column.not_null = false;
        }
    }
    let hashed = if old.partitioning.method == PartitionMethod::Hash { columns.len() } else { 0 };
    let key = key_schema(&table.columns, &key_columns, hashed, old.partitioning.key.hash_buckets)?;
    table.partitioning = Partitioning { columns, key_columns, key, ..old.partitioning.clone() };
    Ok(table)
}
