//! ALTER TABLE on a single table. Each action is one proposal.

use catalog::objects::{Check, Column, Enforcement, Generated, Index, Table};
use catalog::state::changes::Change;
use common::datum::Datum;
use common::definitions::Stored;
use common::error::{ErrorKind, Report, SqlError};
use common::ids::Oid;
use common::sqlstate::SqlState;
use common::types::SqlType;
use executor::inner_queries::has_row;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use executor::triggers::schema_events::Rewritten;
use query::row_expression::RowExpression;
use schema::target_table::{check_domain, guard};
use syntax::ast::{ObjectName, Source, TypeName};
use syntax::table::action::TableAction;
use syntax::table::constraint::{Constraint, ConstraintKind, Key};
use syntax::table::create::ColumnDefinition;

use crate::change::ids::Ids;
use crate::change::proposal::{
    ATTEMPTS_MAX, propose, redefine, too_many_attempts, with_next_epochs,
};
use crate::definition::draft::{CheckDraft, TableDraft};
use crate::definition::table_builder::{TableBuilder, name_not_null};
use crate::dependency::key_dependents::{cascade_to_foreign_keys, referencing_keys};
use crate::expression::defaults::check_generated;
use crate::expression::index_expression;
use crate::lookup::context::DdlContext;
use crate::lookup::descriptions::describe_relation;
use crate::lookup::new_names::refuse_taken_name;
use crate::role::{owners, policies, roles};
use crate::table::add_key::add_unique;
use crate::table::drop_key::drop_key;
use crate::table::{
    alter_column, alter_foreign_key, identity, inherited_constraints, inherits, partitions,
    rewrite, storage_hints, typed_tables, using_index,
};
use crate::{event_trigger, rule, trigger};

/// Carries out an action on one table alone.
pub(crate) async fn action(
    session: &mut SessionState,
    table: Oid,
    action: &TableAction,
) -> Result<(), Report> {
    match action {
        TableAction::AddColumn { column, if_not_exists } => {
            add_column_if_new(session, table, column, *if_not_exists).await
        }
        TableAction::AddConstraint(constraint) => add_constraint(session, table, constraint).await,
        TableAction::ValidateConstraint(name) => {
            alter_foreign_key::validate(session, table, &name.name).await
        }
        TableAction::SetNotNull { column, is_not_null: true } => {
            alter_column::set_not_null(session, table, &column.name).await
        }
        TableAction::SetNotNull { column, .. } => {
            alter_column::drop_not_null(session, table, &column.name).await
        }
        TableAction::SetDefault { column, value } => {
            alter_column::set_default(session, table, &column.name, value.as_ref()).await
        }
        TableAction::DropColumn { column, if_exists, cascade } => {
            alter_column::drop(session, table, &column.name, *if_exists, *cascade).await
        }
        TableAction::DropConstraint { name, if_exists, cascade } => {
            drop_constraint(session, table, &name.name, *if_exists, *cascade).await
        }
        TableAction::RenameColumn { column, to } => {
            redefine(session, table, |table, context| {
                rename_column(table, context, &column.name, &to.name)
            })
            .await
        }
        TableAction::RenameConstraint { name, to } => {
            redefine(session, table, |table, context| {
                rename_constraint(table, context, &name.name, to.name.clone())
            })
            .await
        }
        _ => other_action(session, table, action).await,
    }
}

/// The actions that do not add, drop or rename a column or a constraint.
async fn other_action(
    session: &mut SessionState,
    table: Oid,
    action: &TableAction,
) -> Result<(), Report> {
    match action {
        TableAction::SetType { column, ty, collation, using } => {
            let ty = (ty, collation.as_ref());
            alter_column::set_type(session, table, &column.name, ty, using.as_ref()).await
        }
        TableAction::AddIdentity { column, is_always, options } => {
            identity::add(session, table, &column.name, *is_always, options).await
        }
        TableAction::AlterIdentity { column, is_always, options } => {
            identity::alter(session, table, &column.name, *is_always, options).await
        }
        TableAction::DropIdentity { column, if_exists } => {
            identity::drop_generated(session, table, &column.name, *if_exists, true).await
        }
        TableAction::DropExpression { column, if_exists } => {
            identity::drop_generated(session, table, &column.name, *if_exists, false).await
        }
        TableAction::SetExpression { column, value } => {
            super::set_expression::set(session, table, &column.name, value).await
        }
        TableAction::AlterConstraint { name, attributes } => {
            alter_foreign_key::alter(session, table, &name.name, *attributes).await
        }
        TableAction::Inherit { parent, inherits } => {
            inherits::alter(session, table, parent, *inherits).await
        }
        TableAction::Of(of) => {
            typed_tables::set(session, table, of.clone().map(TypeName::from).as_ref()).await
        }
        TableAction::AttachPartition { partition, bound } => {
            partitions::attach(session, table, partition, bound.as_ref()).await
        }
        TableAction::DetachPartition { partition, finalize } => {
            partitions::detach(session, table, partition, *finalize).await
        }
        TableAction::OwnerTo(to) => {
            roles::work_through(session, 0, |work, _| owners::give_table(work, table, to)).await
        }
        TableAction::Triggers { which, state } => {
            trigger::switch(session, table, which, *state).await
        }
        TableAction::RowSecurity { enables, forces } => {
            roles::work_through(session, 0, |work, _| {
                policies::switch(work, table, *enables, *forces)
            })
            .await
        }
        TableAction::Options(_) | TableAction::Storage { .. } => {
            storage_hints::alter(session, table, action).await
        }
        TableAction::Rule { name, state } => rule::switch(session, table, &name.name, *state).await,
        other => Err(Report::internal(format!("{} is no action beside others", other.words()))),
    }
}

/// ADD COLUMN.
async fn add_column_if_new(
    session: &mut SessionState,
    table: Oid,
    column: &ColumnDefinition,
    if_not_exists: bool,
) -> Result<(), Report> {
    let name = &column.name.name;
    if let Some(table) =
        session.state().table(table).filter(|it| if_not_exists && it.column_named(name).is_some())
    {
        let message =
            format!("column \"{name}\" of relation \"{}\" already exists, skipping", table.name);
        session.notices.push(Report::new(SqlState::DUPLICATE_COLUMN, message));
        return Ok(());
    }
    let mut draft = TableDraft::default();
    add_column(session, table, column, &mut draft).await?;
    constrain_column(session, table, draft).await
}

/// Adds the constraints of a new column, which all descendants of the table have by now.
pub(super) async fn constrain_column(
    session: &mut SessionState,
    table: Oid,
    draft: TableDraft,
) -> Result<(), Report> {
    for (column, name) in draft.not_nulls {
        redefine(session, table, |table, _| {
            name_not_null(table, &column, name.clone()).map(|()| Vec::new())
        })
        .await?;
    }
    for unique in draft.uniques {
        add_unique(session, table, unique).await?;
    }
    for check in draft.checks {
        Box::pin(inherited_constraints::add_check(session, table, check, false)).await?;
    }
    for key in &draft.foreign_keys {
        alter_foreign_key::add(session, table, key, true).await?;
    }
    Ok(())
}

/// RENAME COLUMN.
fn rename_column(
    table: &mut Table,
    context: &DdlContext,
    old: &str,
    new: &str,
) -> Result<Vec<Change>, Report> {
    let indexes = match table.column_named(old) {
        Some(column) => {
            rule::refuse_rename(context, table.oid, column.attnum)?;
            index_expression::with_new_name(context, table, column, new)?
        }
        None => Vec::new(),
    };
    alter_column::rename(table, old, new)?;
    Ok(indexes.into_iter().map(Change::AlterIndex).collect())
}

/// A unique constraint and its index have one name.
fn rename_constraint(
    table: &mut Table,
    context: &DdlContext,
    old: &str,
    new: String,
) -> Result<Vec<Change>, Report> {
    if table.constraint_names().any(|taken| *taken == new) {
        let message =
            format!("constraint \"{new}\" for relation \"{}\" already exists", table.name);
        return Err(Report::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if let Some(check) = table.checks.iter_mut().find(|c| c.name == old) {
        check.name = new;
        return Ok(Vec::new());
    }
    if let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == old) {
        key.name = new;
        return Ok(Vec::new());
    }
    let schema = table.schema;
    let Some(unique) = table.uniques.iter_mut().find(|u| u.name == old) else {
        let message = format!("constraint \"{old}\" for table \"{}\" does not exist", table.name);
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
    };
    refuse_taken_name(context, schema, &new)?;
    unique.name.clone_from(&new);
    Ok(match unique.enforced_by {
        Enforcement::TableKey => Vec::new(),
        Enforcement::Index(oid) => {
            let index = context.state.index(oid).map(|i| Index { name: new, ..Index::clone(&i) });
            index.into_iter().map(Change::AlterIndex).collect()
        }
    })
}

pub(super) fn missing_constraint(table: &Table, name: &str) -> Report {
    Report::new(
        SqlState::UNDEFINED_OBJECT,
        format!("constraint \"{name}\" of relation \"{}\" does not exist", table.name),
    )
}

async fn drop_constraint(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    if_exists: bool,
    cascade: bool,
) -> Result<(), Report> {
    drop_keys_to(session, oid, name, cascade).await?;
    let mut notice = None;
    let mut is_key = false;
    redefine(session, oid, |table, _| {
        if let Some(at) = table.checks.iter().position(|c| c.name == name) {
            table.checks.remove(at);
            return Ok(Vec::new());
        }
        if let Some(at) = table.foreign_keys.iter().position(|key| key.name == name) {
            table.foreign_keys.remove(at);
            return Ok(Vec::new());
        }
        match table
            .uniques
            .iter()
            .position(|u| u.name == name)
            .map(|at| (at, table.uniques[at].enforced_by))
        {
            Some((_, Enforcement::TableKey)) => is_key = true,
            Some((at, Enforcement::Index(index))) => {
                table.uniques.remove(at);
                table.forget_key_checks();
                return Ok(vec![Change::DropIndex(index)]);
            }
            None if if_exists => {
                let message = format!("{}, skipping", missing_constraint(table, name).message);
                notice = Some(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            }
            None => return Err(missing_constraint(table, name)),
        }
        Ok(Vec::new())
    })
    .await?;
    session.notices.extend(notice);
    if is_key { drop_key(session, oid, None).await } else { Ok(()) }
}

/// The foreign keys that rest on a unique constraint go before it.
async fn drop_keys_to(
    session: &mut SessionState,
    oid: Oid,
    name: &str,
    cascade: bool,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let Some(table) = context.state.table(oid) else { return Ok(()) };
        let Some(unique) = table.uniques.iter().find(|unique| unique.name == name) else {
            return Ok(());
        };
        let by = match unique.enforced_by {
            Enforcement::TableKey => unique.oid,
            Enforcement::Index(index) => index,
        };
        let keys =
            referencing_keys(&context, &table, &format!("index {name}"), |_, key| key.unique == by);
        let what = format!("constraint {name} on {}", describe_relation(&context, oid));
        let changes = cascade_to_foreign_keys(&context, session, &what, &keys, cascade)?;
        if changes.is_empty()
            || propose(session, context.state.version(), &changes).await?.is_some()
        {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// Adds a column to one table; its constraints are left to the caller.
pub(super) async fn add_column(
    session: &mut SessionState,
    table: Oid,
    tree: &ColumnDefinition,
    out: &mut TableDraft,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context.state.table(table).ok_or_else(|| {
            Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile")
        })?;
        let mut table = Table::clone(&table);
        let mut draft = TableDraft { columns: table.columns.clone(), ..TableDraft::default() };
        draft.add_column(tree, &table.name, &context).map_err(|e| match e.kind.as_deref() {
            Some(ErrorKind::DuplicateColumn) => {
                let message = format!(
                    "column \"{}\" of relation \"{}\" already exists",
                    tree.name.name.clone(),
                    table.name
                );
                e.with(|e| e.message = message)
            }
            _ => e,
        })?;
        let mut column =
            draft.columns.pop().ok_or_else(|| Report::internal("the new column has gone"))?;
        let is_computed = !draft.sequences.is_empty()
            || column.generated.is_some()
            || is_volatile(&column, &context)?;
        if is_computed {
            context.refuse_used_rows(&table)?;
            add_computed(session, &table, column, &draft, &context).await?;
            *out = draft;
            return Ok(());
        }
        column.missing = default_now(session, &column.default, column.ty, &context)?;
        if !column.missing.is_null() {
            context.refuse_used_rows(&table)?;
        }
        if column.not_null && column.missing.is_null() {
            refuse_rows(session, &table, &column.name).await?;
        }
        if let Some(guard) = guard(column.ty, column.domain, &context.settings)?
            && let Err(violated) = check_domain(&guard, &column.missing)
            && has_rows(session, &table).await?
        {
            return Err(violated);
        }
        table.columns.push(column);
        let epochs = with_next_epochs(&context.state, &table)?;
        let changes = [Change::AlterTable(table), Change::PutPartitionMap(epochs)];
        if propose(session, context.state.version(), &changes).await?.is_some() {
            *out = draft;
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

fn is_volatile(column: &Column, context: &DdlContext) -> Result<bool, Report> {
    let Some(stored) = &column.default else { return Ok(false) };
    let bound = compiler::bind_stored(stored, &[], column.ty, &context.settings.for_definition())
        .map_err(|e| e.report())?;
    Ok(bound.expr.is_volatile())
}

/// A column whose value differs from row to row: the table is rewritten.
async fn add_computed(
    session: &mut SessionState,
    table: &Table,
    column: Column,
    TableDraft { sequences, generated, .. }: &TableDraft,
    context: &DdlContext,
) -> Result<(), Report> {
    let mut ids = Ids::take(session, sequences.len().max(1)).await?;
    let attnum = column.attnum;
    let mut new = table.clone();
    new.columns.push(column);
    let mut builder = TableBuilder::of(context, table, &mut ids);
    let made = sequences
        .iter()
        .map(|owned| builder.owned_sequence(&mut new, owned))
        .collect::<Result<Vec<_>, _>>()?;
    check_generated(&mut new.columns, generated, &context.settings)?;
    event_trigger::before_rewrite(session, table.oid, Rewritten::Default).await?;
    // The sequence is there before the rows ask it.
    if !made.is_empty() {
        let changes: Vec<Change> = made.iter().cloned().map(Change::PutSequence).collect();
        if propose(session, session.state().version(), &changes).await?.is_none() {
            return Err(too_many_attempts());
        }
    }
    let column = new.columns.pop().ok_or_else(|| Report::internal("the new column has gone"))?;
    rewrite::rewrite(session, table.oid, |_, old| {
        let mut table = old.clone();
        if table.columns.len() + 1 != usize::try_from(attnum).unwrap_or(0) {
            return Err(too_many_attempts());
        }
        let fresh =
            if column.generated == Some(Generated::Stored) { Vec::new() } else { vec![attnum] };
        table.columns.push(column);
        Ok(rewrite::Rewrite {
            table,
            values: Vec::new(),
            fresh,
            dropped: Vec::new(),
            more: Vec::new(),
            source: None,
        })
    })
    .await
    .map(|_| ())
}

/// What rows that are there already read in a new column.
fn default_now(
    session: &SessionState,
    default: &Option<Stored>,
    ty: SqlType,
    context: &DdlContext,
) -> Result<Datum, Report> {
    match default {
        None => Ok(Datum::Null),
        Some(stored) => {
            let bound = compiler::bind_stored(stored, &[], ty, &context.settings.for_definition())
                .map_err(|e| e.report())?;
            if bound.expr.is_volatile() {
                return Err(Report::unsupported("ADD COLUMN with a volatile default"));
            }
            let lookup = session.catalog_lookup(&session.view());
            RowExpression::compile_here(&bound.expr, &[], &[], ty, &context.settings, lookup)?
                .evaluate(&[], &[])
        }
    }
}

pub(super) async fn has_rows(session: &mut SessionState, table: &Table) -> Result<bool, Report> {
    has_row(session, Source::only(ObjectName::of_oid(table.oid)), true.into()).await
}

async fn refuse_rows(
    session: &mut SessionState,
    table: &Table,
    column: &str,
) -> Result<(), Report> {
    if has_rows(session, table).await? {
        let message =
            format!("column \"{column}\" of relation \"{}\" contains null values", table.name);
        return Err(Report::new(SqlState::NOT_NULL_VIOLATION, message));
    }
    Ok(())
}

async fn add_constraint(
    session: &mut SessionState,
    table: Oid,
    tree: &Constraint,
) -> Result<(), Report> {
    if let ConstraintKind::Key(Key { index: Some(index), is_primary, .. }) = &tree.kind {
        return using_index::add(session, table, tree, index, *is_primary).await;
    }
    let (mut draft, is_validated) = (TableDraft::default(), !tree.attributes.is_not_valid);
    draft.add_constraint(tree)?;
    for unique in std::mem::take(&mut draft.uniques) {
        add_unique(session, table, unique).await?;
    }
    for check in std::mem::take(&mut draft.checks) {
        add_check(session, table, CheckDraft { not_valid: !is_validated, ..check }).await?;
    }
    for key in &draft.foreign_keys {
        alter_foreign_key::add(session, table, key, is_validated).await?;
    }
    Ok(())
}

/// A CHECK constraint holds for all rows before it is there, unless it is added as NOT VALID.
pub(super) async fn add_check(
    session: &mut SessionState,
    table: Oid,
    draft: CheckDraft,
) -> Result<Check, Report> {
    let context = DdlContext::of(session);
    let found = context
        .state
        .table(table)
        .ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))?;
    let mut ids = Ids::take(session, 1).await?;
    let check = TableBuilder::of(&context, &found, &mut ids).check(&found, draft)?;
    redefine(session, table, |table, _| {
        table.checks.push(check.clone());
        Ok(Vec::new())
    })
    .await?;
    if !check.not_valid {
        validate_check(session, &found, &check).await?;
    }
    Ok(check)
}

/// Refuses a condition that some row does not fulfil.
pub(super) async fn validate_check(
    session: &mut SessionState,
    table: &Table,
    check: &Check,
) -> Result<(), Report> {
    let (rows, violates) = (
        Source::only(ObjectName::of_oid(table.oid)),
        !syntax::ast::Expr::stored(&check.expression),
    );
    if has_row(&mut *AsOwner::of(session, table.oid)?, rows, violates).await? {
        let message = format!(
            "check constraint \"{}\" of relation \"{}\" is violated by some row",
            check.name, table.name
        );
        return Err(Report::new(SqlState::CHECK_VIOLATION, message));
    }
    Ok(())
}
