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
use schema::storage_parameters::{IndexShape, OF_INDEXES, compare_bytes};

use crate::change::ids::Ids;
use crate::change::proposal::{ATTEMPTS_MAX, propose, too_many_attempts, with_next_epochs};
use crate::definition::draft::UniqueDraft;
use crate::definition::inverted::unused_warning;
use crate::definition::partition_key::refuse_new_key;
use crate::definition::storage_parameters::{index_partitions_max, index_placement};
use crate::definition::table_builder::{
    NewTable, TableBuilder, attnums, included_attnums, key_schema, sorted,
};
use crate::index::build::{build, refuse_duplicates};
use crate::lookup::context::DdlContext;
use crate::lookup::new_names::refuse_taken_name;
use crate::table::alter_constraints::refuse_taken_constraint;
use crate::table::alteration::{current, invalid};
use crate::table::rewrite::{Rewrite, rewrite};

/// Adds a key or an exclusion constraint to one table. The columns of a primary key are NOT NULL
/// already.
pub(super) async fn add_unique(
    session: &mut SessionState,
    table: Oid,
    unique: UniqueDraft,
) -> Result<(), Report> {
    let found = current(session, table)?;
    if unique.is_declared_primary() {
        refuse_second_primary_key(&found)?;
    }
    if let Some(keyed) = stored_by(session, &found, &unique).await? {
        return rewrite_as(session, keyed).await;
    }
    refuse_unfit(&DdlContext::of(session), &found, &unique)?;
    add_indexed(session, table, &unique).await?;
    // The storage key has partition columns besides, so the index enforces the constraint.
    let Some(wanted) = replacing_row_id(&found, &unique)? else { return Ok(()) };
    rewrite_as(session, keyed_by(&*current(session, table)?, &wanted)?).await
}

pub(super) fn has_primary_key(table: &Table) -> bool {
    table.uniques.iter().any(UniqueConstraint::is_declared_primary)
}

pub(super) fn refuse_second_primary_key(table: &Table) -> Result<(), Report> {
    if !has_primary_key(table) {
        return Ok(());
    }
    Err(invalid(format!("multiple primary keys for table \"{}\" are not allowed", table.name)))
}

/// Refuses a key that partitions cannot enforce, or whose name is taken.
fn refuse_unfit(context: &DdlContext, table: &Table, draft: &UniqueDraft) -> Result<(), Report> {
    refuse_new_key(table, draft)?;
    let Some(name) = &draft.name else { return Ok(()) };
    refuse_taken_name(context, table.schema, name)?;
    refuse_taken_constraint(table, name)
}

/// The columns of a new key, if they can identify stored rows in place of the row id.
fn replacing_row_id(table: &Table, draft: &UniqueDraft) -> Result<Option<Vec<i16>>, Report> {
    // Rows cannot be stored by a key that may occur twice for a while.
    if !draft.is_primary || draft.timing.is_some() {
        return Ok(None);
    }
    let wanted = attnums(&table.columns, &draft.columns, true)?;
    Ok(compare_bytes(&table.columns, &wanted).then_some(wanted))
}

/// The table with a new primary key that is exactly its storage key, and so needs no index. `None`
/// for any other key.
pub(super) async fn stored_by(
    session: &SessionState,
    table: &Table,
    draft: &UniqueDraft,
) -> Result<Option<Table>, Report> {
    let Some(columns) = replacing_row_id(table, draft)? else { return Ok(None) };
    let mut keyed = keyed_by(table, &columns)?;
    if sorted(&keyed.partitioning.key_columns) != sorted(&columns) {
        return Ok(None);
    }
    let context = DdlContext::of(session);
    refuse_unfit(&context, table, draft)?;
    refuse_parameters(table, draft)?;
    let mut ids = Ids::take(session, 1).await?;
    let oid = ids.oid()?;
    let mut builder = TableBuilder::of(&context, table, &mut ids);
    keyed.uniques.push(UniqueConstraint {
        oid,
        name: builder.constraint_name(draft.name.clone(), &[], "pkey"),
        is_primary: true,
        columns,
        enforced_by: Enforcement::TableKey,
        operators: Vec::new(),
        temporal: None,
        include: included_attnums(table, &draft.include)?,
    });
    Ok(Some(keyed))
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
        None,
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
        let warning = unused_warning(&index);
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
            return validate(session, table, oid).await;
        }
    }
    Err(too_many_attempts())
}

/// Validates the constraint of an index that does not refuse rows by itself: an exclusion
/// constraint, or a deferrable key.
pub(super) async fn validate(
    session: &mut SessionState,
    table: Oid,
    index: Oid,
) -> Result<(), Report> {
    let found = current(session, table)?;
    let session = &mut *AsOwner::of(session, table)?;
    match found.uniques.iter().find(|key| key.enforced_by == Enforcement::Index(index)) {
        Some(key) if key.is_exclusion() => exclusion::validate(session, table, index).await,
        Some(key) if found.timing_of(key).is_some() => refuse_duplicates(session, index).await,
        _ => Ok(()),
    }
}

/// Rewrites a table under a definition with another storage key.
async fn rewrite_as(session: &mut SessionState, table: Table) -> Result<(), Report> {
    let oid = table.oid;
    let (values, fresh, dropped, more) = Default::default();
    let plan = Rewrite { table, values, fresh, dropped, more, source: None };
    Box::pin(rewrite(session, oid, |_, _| Ok(plan))).await.map(drop)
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
