//! What ALTER TABLE does to rows once the definitions have changed: one rewrite of each table that
//! needs it, and the validation of constraints.
//!
//! From the first type change to the rewrite, the transaction's catalog describes rows that do not
//! exist yet, and nothing reads the table. For the rewrite the table gets its old definition back,
//! so the new values are computed from the old rows, with the columns that have been dropped.

use std::sync::Arc;

use catalog::objects::{Column, Enforcement, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::Scalar;
use executor::inner_queries::{has_row, is_present};
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use executor::triggers::schema_events::Rewritten;
use partition::key::KeySchema;
use schema::privileges::check_expression;
use syntax::ast::{Expr, ObjectName, Source, Test};

use crate::change::proposal::{propose_now, redefine};
use crate::change::table_locks::lock_against_writers;
use crate::definition::draft::UniqueDraft;
use crate::definition::table_builder::key_schema;
use crate::event_trigger;
use crate::expression::index_expression;
use crate::lookup::context::DdlContext;
use crate::table::alteration::{Alteration, TablePlan, current};
use crate::table::repartition::global_indexes;
use crate::table::rewrite::{Rewrite, recut, rewrite};
use crate::table::{add_key, alter_foreign_key, collated_keys, drop_key};

/// The definition that a rewrite gives a table.
struct Target {
    table: Table,
    /// Whether its rows are found by other columns, so that local unique indexes may not do.
    has_other_key: bool,
    /// An index whose constraint the new storage key enforces.
    spare_index: Option<Oid>,
}

/// Rewrites the tables whose rows need it. A new primary key among `keys` becomes the storage key
/// in the same rewrite where it can, and then leaves that list.
pub(super) async fn rewrite_tables(
    alteration: &mut Alteration,
    session: &mut SessionState,
    keys: &mut Vec<UniqueDraft>,
) -> Result<(), Report> {
    let primary = keys.iter().position(|key| key.is_primary);
    let of_named = primary.map(|at| keys[at].clone());
    let has_partitions = alteration.table(session)?.is_declaratively_partitioned();
    let of_partitions = of_named.clone().filter(|_| has_partitions && !alteration.only);
    let of_partitions = of_partitions.map(|key| UniqueDraft { name: None, ..key });
    let mut targets = Vec::new();
    for (oid, plan) in &alteration.plans {
        let now = current(session, *oid)?;
        if plan.changed().next().is_none() && !drop_key::has_lost_key(&plan.before, &now) {
            continue;
        }
        let is_named = *oid == alteration.named;
        let wanted = if is_named { &of_named } else { &of_partitions };
        // A key that a partition has already may turn out to be the counterpart.
        let is_open =
            if is_named { !add_key::has_primary_key(&now) } else { now.uniques.is_empty() };
        let wanted = wanted.as_ref().filter(|_| is_open);
        let target = target(session, plan, &now, wanted).await?;
        if let Some(at) = primary.filter(|_| is_named && wanted.is_some())
            && add_key::has_primary_key(&target.table)
        {
            keys.remove(at);
        }
        let stored = as_stored(&plan.before, &now);
        redefine(session, *oid, |table, _| {
            table.clone_from(&stored);
            Ok(Vec::new())
        })
        .await?;
        targets.push(target);
    }
    for target in targets {
        let plan = alteration.plan(target.table.oid)?;
        Box::pin(rewrite_table(session, plan, target)).await?;
    }
    Ok(())
}

/// The table as it is now, with the storage key that follows from its columns and keys.
async fn target(
    session: &SessionState,
    plan: &TablePlan,
    now: &Table,
    primary: Option<&UniqueDraft>,
) -> Result<Target, Report> {
    let mut table = now.clone();
    let mut spare_index = None;
    if drop_key::has_lost_key(&plan.before, now) {
        spare_index = drop_key::replace_key(&DdlContext::of(session), &plan.before, &mut table)?;
    }
    if let Some(primary) = primary
        && let Some(keyed) = add_key::stored_by(session, &table, primary).await?
    {
        // A row id that was added above has never been stored, and takes no position.
        table = keyed;
        table.columns.truncate(now.columns.len());
    }
    let mut has_other_key = table.partitioning != now.partitioning;
    if plan.retyped().next().is_some() {
        has_other_key |= collated_keys::add_row_id(&mut table)?;
        let KeySchema { hash_columns, hash_buckets, .. } = table.partitioning.key;
        let key_columns = &table.partitioning.key_columns;
        table.partitioning.key =
            key_schema(&table.columns, key_columns, hash_columns, hash_buckets)?;
    }
    Ok(Target { table, has_other_key, spare_index })
}

/// The definition under which the stored rows can be read: the old one, with the new columns.
fn as_stored(before: &Table, now: &Table) -> Table {
    let mut table = before.clone();
    for added in &now.columns[before.columns.len()..] {
        // A column that the statement has dropped keeps its name, which USING may read.
        let name = match before.column_named(&added.name) {
            Some(_) => format!("\u{1}new column {}", added.attnum),
            None => added.name.clone(),
        };
        let plain = Column::new(added.attnum, name, added.ty);
        let (missing, collation) = (added.missing.clone(), added.collation);
        table.columns.push(Column { missing, collation, ..plain });
    }
    table.uniques.retain(|key| now.uniques.iter().any(|kept| kept.oid == key.oid));
    table.forget_key_checks();
    table
}

async fn rewrite_table(
    session: &mut SessionState,
    plan: &mut TablePlan,
    Target { mut table, has_other_key, spare_index }: Target,
) -> Result<(), Report> {
    let oid = table.oid;
    if let Some(reason) = reason(plan).filter(|_| !table.is_declaratively_partitioned()) {
        event_trigger::before_rewrite(session, oid, reason).await?;
    }
    if has_other_key {
        let context = DdlContext::of(session);
        let mut stored = Table::clone(&*current(session, oid)?);
        stored.indexes.retain(|index| Some(*index) != spare_index);
        let map = context.state.partition_map(stored.storage);
        let map = map.ok_or_else(|| Report::internal("a table has no partition map"))?;
        let map = recut(&map, &stored.partitioning.key, &table.partitioning.key);
        let changes = global_indexes(session, &context, &stored, &mut table, &map).await?;
        if !changes.is_empty() {
            propose_now(session, &changes).await?;
        }
    }
    let values = plan.values.iter().filter(|(attnum, _)| !plan.computed.contains(*attnum));
    let values = values.map(|(attnum, value)| (*attnum, value.clone())).collect();
    let fresh = plan.computed.iter().copied().collect();
    rewrite(session, oid, |_, stored| {
        let table = Table { indexes: stored.indexes.clone(), ..table };
        let dropped = Vec::from_iter(spare_index);
        Ok(Rewrite { table, values, fresh, dropped, more: Vec::new(), source: None })
    })
    .await?;
    // Each row has passed these on its way into the new storage.
    plan.not_nulls.clear();
    plan.checks.clear();
    Ok(())
}

/// What event triggers learn of a rewrite; `None` if only the storage key changes.
fn reason(plan: &TablePlan) -> Option<Rewritten> {
    let is_retyped = |attnum: &i16| plan.retyped().any(|retyped| retyped == *attnum);
    match (plan.retyped().next().is_some(), plan.changed().any(|it| !is_retyped(&it))) {
        (true, true) => Some(Rewritten::DefaultAndType),
        (true, false) => Some(Rewritten::Type),
        (false, true) => Some(Rewritten::Default),
        (false, false) => None,
    }
}

/// Validates the constraints that the statement has added, and those over columns with new values.
/// Foreign keys come last, because they read two tables.
pub(super) async fn validate(
    alteration: &mut Alteration,
    session: &mut SessionState,
) -> Result<(), Report> {
    for (oid, plan) in &alteration.plans {
        let table = current(session, *oid)?;
        let state = session.state();
        for attnum in plan.changed() {
            for (child, key) in alter_foreign_key::keys_of_column(&state, &table, attnum) {
                // Another transaction may be validating a key that is still NOT VALID here.
                if alteration.foreign_keys.insert((child.oid, key.oid)) {
                    lock_against_writers(session, child.oid).await?;
                    lock_against_writers(session, key.referenced).await?;
                }
            }
        }
        // The rows of a partitioned table are validated in its partitions.
        if !table.is_declaratively_partitioned() {
            validate_columns(session, &table, plan).await?;
            validate_keys(session, &table, plan).await?;
        }
    }
    for (child, key) in &alteration.foreign_keys {
        let child = current(session, *child)?;
        let found = child.foreign_keys.iter().find(|it| it.oid == *key && it.is_validated);
        if let Some(key) = found.filter(|_| !child.is_declaratively_partitioned()) {
            Box::pin(alter_foreign_key::validate_rows(session, child.oid, key)).await?;
        }
    }
    Ok(())
}

/// Validates the domains, NOT NULL and CHECK constraints that no rewrite has checked.
async fn validate_columns(
    session: &mut SessionState,
    table: &Table,
    plan: &TablePlan,
) -> Result<(), Report> {
    if let Some(refusal) = &plan.refusal
        && has_row_where(session, table, true.into()).await?
    {
        return Err(refusal.clone());
    }
    let schema = session.state().schema(table.schema).map(|schema| schema.name.clone());
    let violation = |state, message: String| {
        Report::new(state, message).with(|it| {
            it.schema.clone_from(&schema);
            it.table = Some(table.name.clone());
        })
    };
    for column in plan.not_nulls.iter().filter_map(|attnum| table.column(*attnum)) {
        let name = &column.name;
        // IS NULL also holds for a composite value whose fields are all NULL.
        let is_null = match column.ty.scalar.is_row() {
            true => !is_present(Expr::column([name])),
            false => Expr::column([name]).is(Test::Null),
        };
        if has_row_where(session, table, is_null).await? {
            let message =
                format!("column \"{name}\" of relation \"{}\" contains null values", table.name);
            let error = violation(SqlState::NOT_NULL_VIOLATION, message);
            return Err(error.with(|it| it.column = Some(name.clone())));
        }
    }
    for check in table.checks.iter().filter(|check| plan.checks.contains(&check.oid)) {
        check_functions(session, table, &Expr::stored(&check.expression))?;
        if has_row_where(session, table, !Expr::stored(&check.expression)).await? {
            let message = format!(
                "check constraint \"{}\" of relation \"{}\" is violated by some row",
                check.name, table.name
            );
            let error = violation(SqlState::CHECK_VIOLATION, message);
            return Err(error.with(|it| it.constraint = Some(check.name.clone())));
        }
    }
    Ok(())
}

/// Validates the keys that the table had before, and whose columns have new values.
async fn validate_keys(
    session: &mut SessionState,
    table: &Arc<Table>,
    plan: &TablePlan,
) -> Result<(), Report> {
    let changed: Vec<&Column> = plan.changed().filter_map(|it| table.column(it)).collect();
    for key in table.uniques.iter().filter(|it| plan.before.uniques.contains(it)) {
        let Enforcement::Index(index) = key.enforced_by else { continue };
        let Some(index) = session.state().index(index) else { continue };
        let is_read = |column: &&Column| {
            key.columns.contains(&column.attnum) || index_expression::reads(&index, column)
        };
        if changed.iter().any(is_read) {
            Box::pin(add_key::validate(session, table.oid, index.oid)).await?;
        }
    }
    Ok(())
}

/// Whether a condition holds for one of the table's own rows.
pub(super) async fn has_row_where(
    session: &mut SessionState,
    table: &Table,
    condition: Expr,
) -> Result<bool, Report> {
    let rows = Source::only(ObjectName::of_oid(table.oid));
    Box::pin(has_row(&mut *AsOwner::of(session, table.oid)?, rows, condition)).await
}

/// 42501 for a function of a CHECK that the caller may not execute. Its validation is bound as
/// the server, which checks nothing.
fn check_functions(session: &SessionState, table: &Table, condition: &Expr) -> Result<(), Report> {
    let columns: Vec<_> = table.visible_columns().map(Column::named).collect();
    let (ty, settings) = (Scalar::Bool.into(), session.expression_settings());
    check_expression(&session.state(), condition, &columns, ty, &settings)
}
