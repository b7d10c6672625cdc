//! ALTER TABLE on an inheritance tree. A change to a parent's columns and CHECK constraints
//! propagates to its children, which may also inherit them from other parents, or declare them
//! locally. An inherited column or constraint can be changed only in the parent.

use std::sync::Arc;

use catalog::objects::{Inheritance, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::Ident;
use syntax::table::action::{StorageHint, TableAction, TriggerChoice};
use syntax::table::constraint::{Constraint, ConstraintKind, Key};
use syntax::table::create::ColumnDefinition;

use crate::change::proposal::redefine;
use crate::change::table_locks::locked;
use crate::definition::draft::{CheckDraft, TableDraft, serial_type};
use crate::definition::partition_key::refuse_new_key;
use crate::lookup::columns::column_index;
use crate::table::inherited_constraints::{add_check, drop_constraint, of_constraint};
use crate::table::inherits::refuse_different;
use crate::table::{alter_column, alter_foreign_key, alter_table, partitions};

/// Carries out one action of an ALTER TABLE, on the table and those that inherit from it.
pub(crate) async fn action(
    session: &mut SessionState,
    oid: Oid,
    action: &TableAction,
    only: bool,
) -> Result<(), Report> {
    let state = session.state();
    let table = state.table(oid).ok_or_else(gone)?;
    if Box::pin(super::named_not_null::action(session, &table, action, only)).await? {
        return Ok(());
    }
    if table.parents.is_empty()
        && state.children(oid).next().is_none()
        && !table.is_declaratively_partitioned()
    {
        return alter_table::action(session, oid, action).await;
    }
    if table.is_declaratively_partitioned() || table.partition_bound.is_some() {
        refuse_of_partitions(&table, action)?;
    }
    match action {
        TableAction::SetType { column, .. } => {
            let name = column.name.clone();
            refuse_inherited(&table, &name, "alter")?;
            refuse_alone(session, oid, only, || {
                format!("type of inherited column \"{name}\" must be changed in child tables too")
            })?;
            of_all(session, &table, action).await
        }
        TableAction::DropExpression { column, .. } => {
            refuse_alone(session, oid, only, || {
                "ALTER TABLE / DROP EXPRESSION must be applied to child tables too".to_owned()
            })
            .map_err(|error| {
                error.with(|error| error.sqlstate = SqlState::FEATURE_NOT_SUPPORTED)
            })?;
            if table
                .column_named(&column.name)
                .is_some_and(|column| column.inheritance.is_inherited())
            {
                return Err(invalid(
                    "cannot drop generation expression from inherited column".to_owned(),
                ));
            }
            of_all(session, &table, action).await
        }
        TableAction::AlterConstraint { name, attributes }
            if table.is_declaratively_partitioned() =>
        {
            alter_foreign_key::alter_with_partitions(session, &table, &name.name, *attributes).await
        }
        TableAction::Storage {
            hint: StorageHint::Statistics(_) | StorageHint::Storage(_), ..
        } if !only => of_all(session, &table, action).await,
        TableAction::Triggers { which, .. } if table.is_declaratively_partitioned() && !only => {
            let is_cloned = |name: &Ident| {
                table
                    .triggers
                    .iter()
                    .any(|trigger| trigger.is_row && trigger.name == name.name.clone())
            };
            match which {
                TriggerChoice::Named(name) if !is_cloned(name) => {
                    alter_table::action(session, oid, action).await
                }
                _ => of_all(session, &table, action).await,
            }
        }
        _ => plain(session, &table, action, only).await,
    }
}

/// An action on a table and all that inherit from it.
async fn of_all(
    session: &mut SessionState,
    table: &Arc<Table>,
    action: &TableAction,
) -> Result<(), Report> {
    for heir in with_descendants(session, table, false) {
        locked(session, heir.oid).await?;
        alter_table::action(session, heir.oid, action).await?;
    }
    Ok(())
}

async fn plain(
    session: &mut SessionState,
    table: &Arc<Table>,
    action: &TableAction,
    only: bool,
) -> Result<(), Report> {
    let oid = table.oid;
    if let TableAction::SetNotNull { column, is_not_null: false } = action {
        refuse_null(session, table, &column.name)?;
    }
    match action {
        TableAction::AddConstraint(added) if matches!(added.kind, ConstraintKind::Check(_)) => {
            let mut draft = TableDraft::default();
            draft.add_constraint(added)?;
            for check in draft.checks {
                add_check(
                    session,
                    oid,
                    CheckDraft { not_valid: added.attributes.is_not_valid, ..check },
                    only,
                )
                .await?;
            }
            Ok(())
        }
        TableAction::AddConstraint(added) if table.is_declaratively_partitioned() && !only => {
            add_key(session, table, added, action).await
        }
        TableAction::AddConstraint(added)
            if !only
                && matches!(
                    added.kind,
                    ConstraintKind::Key(Key { is_primary: true, index: None, .. })
                ) =>
        {
            add_primary_key(session, oid, action).await
        }
        TableAction::AddColumn { column, if_not_exists } => {
            if *if_not_exists && table.column_named(&column.name.name).is_some() {
                return alter_table::action(session, oid, action).await;
            }
            add_column(session, table, column, only).await
        }
        TableAction::DropColumn { column, if_exists, cascade } => {
            if only {
                refuse_drop_from_parent_only(session, table)?;
            }
            refuse_inherited(table, &column.name, "drop")?;
            drop_column(session, oid, &column.name, (*if_exists, *cascade), only).await
        }
        TableAction::RenameColumn { column, .. } => {
            rename_column(session, table, &column.name, action, only).await
        }
        TableAction::SetDefault { .. }
        | TableAction::SetNotNull { .. }
        | TableAction::SetExpression { .. } => {
            for heir in with_descendants(session, table, only) {
                locked(session, heir.oid).await?;
                alter_table::action(session, heir.oid, action).await?;
            }
            Ok(())
        }
        TableAction::DropConstraint { name, .. } => {
            drop_constraint(session, table, &name.name, action, only).await
        }
        TableAction::RenameConstraint { name, .. } | TableAction::ValidateConstraint(name) => {
            of_constraint(session, table, &name.name, action, only).await
        }
        _ => alter_table::action(session, oid, action).await,
    }
}

fn refuse_drop_from_parent_only(session: &SessionState, table: &Table) -> Result<(), Report> {
    if table.is_declaratively_partitioned() && session.state().children(table.oid).next().is_some()
    {
        return Err(invalid(
            "cannot drop column from only the partitioned table when partitions exist".to_owned(),
        )
        .with_hint("Do not specify the ONLY keyword."));
    }
    Ok(())
}

/// What a partitioned table and its partitions must keep.
fn refuse_of_partitions(table: &Table, action: &TableAction) -> Result<(), Report> {
    let in_key = |name: &str| {
        let attnum = table.column_named(name).map(|column| column.attnum);
        let key = table.partition_key.as_ref().filter(|key| key.is_declaratively_partitioned);
        attnum.is_some_and(|attnum| {
            key.is_some_and(|key| schema::partition_routing::read_columns(key).contains(&attnum))
        })
    };
    let keep = |verb: &str, name: &str| {
        Err(invalid(format!(
            "cannot {verb} column \"{name}\" because it is part of the partition key of relation \
             \"{}\"",
            table.name
        )))
    };
    match action {
        TableAction::SetType { column, .. } if in_key(&column.name) => keep("alter", &column.name),
        TableAction::DropColumn { column, .. } if in_key(&column.name) => {
            keep("drop", &column.name)
        }
        TableAction::AddColumn { .. } if table.partition_bound.is_some() => {
            Err(Report::new(SqlState::WRONG_OBJECT_TYPE, "cannot add column to a partition"))
        }
        _ => Ok(()),
    }
}

/// 42P16 for a column of a partition that is NOT NULL in the partitioned table.
fn refuse_null(session: &SessionState, table: &Table, column: &str) -> Result<(), Report> {
    let whole = table
        .parents
        .first()
        .filter(|_| table.partition_bound.is_some())
        .and_then(|whole| session.state().table(*whole));
    match whole
        .is_some_and(|whole| whole.column_named(column).is_some_and(|column| column.not_null))
    {
        true => Err(invalid(format!("column \"{column}\" is marked NOT NULL in parent table"))),
        false => Ok(()),
    }
}

/// PRIMARY KEY, UNIQUE and FOREIGN KEY of a partitioned table: on each partition too.
async fn add_key(
    session: &mut SessionState,
    table: &Arc<Table>,
    constraint: &Constraint,
    action: &TableAction,
) -> Result<(), Report> {
    let mut draft = TableDraft::default();
    draft.add_constraint(constraint)?;
    draft.uniques.iter().try_for_each(|unique| refuse_new_key(table, unique))?;
    let name =
        constraint.name.clone().filter(|_| !matches!(constraint.kind, ConstraintKind::Key(_)));
    let of_partition =
        TableAction::AddConstraint(Box::new(Constraint { name, ..constraint.clone() }));
    alter_table::action(session, table.oid, action).await?;
    for partition in session.state().descendants(table.oid) {
        locked(session, partition.oid).await?;
        alter_table::action(session, partition.oid, &of_partition).await?;
    }
    Ok(())
}

fn gone() -> Report {
    Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile")
}

pub(super) fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_TABLE_DEFINITION, message)
}

pub(super) fn with_descendants(
    session: &SessionState,
    table: &Arc<Table>,
    only: bool,
) -> Vec<Arc<Table>> {
    let below = if only { Vec::new() } else { session.state().descendants(table.oid) };
    std::iter::once(Arc::clone(table)).chain(below).collect()
}

/// 42P16 for a column that a parent has too.
fn refuse_inherited(table: &Table, column: &str, verb: &str) -> Result<(), Report> {
    match table.column_named(column).is_some_and(|column| column.inheritance.is_inherited()) {
        true => Err(invalid(format!("cannot {verb} inherited column \"{column}\""))),
        false => Ok(()),
    }
}

/// 42P16 for ONLY before a table with children.
pub(super) fn refuse_alone(
    session: &SessionState,
    table: Oid,
    only: bool,
    message: impl Fn() -> String,
) -> Result<(), Report> {
    if only && session.state().children(table).next().is_some() {
        Err(invalid(message()))
    } else {
        Ok(())
    }
}

/// 42P16 when a column of an heir comes from other tables than those that are changed, too.
fn refuse_other_parents(
    session: &SessionState,
    table: &Table,
    heir: &Table,
    column: &str,
) -> Result<(), Report> {
    let state = session.state();
    let changed = |parent: &&Oid| {
        **parent == table.oid
            || state.descendants(table.oid).iter().any(|other| other.oid == **parent)
    };
    let expected = heir.parents.iter().filter(changed).count();
    let parents = heir.column_named(column).map_or(0, |column| column.inheritance.parents);
    match usize::try_from(parents).unwrap_or(0) > expected {
        true => Err(invalid(format!("cannot rename inherited column \"{column}\""))),
        false => Ok(()),
    }
}

/// The columns of a primary key are NOT NULL in all tables that inherit them.
async fn add_primary_key(
    session: &mut SessionState,
    table: Oid,
    action: &TableAction,
) -> Result<(), Report> {
    alter_table::action(session, table, action).await?;
    let now = session.state().table(table).ok_or_else(gone)?;
    let columns = now.primary_key().map(|key| key.columns.clone()).unwrap_or_default();
    for column in columns.iter().filter_map(|attnum| now.column(*attnum)) {
        for heir in session.state().descendants(table) {
            locked(session, heir.oid).await?;
            alter_column::set_not_null(session, heir.oid, &column.name).await?;
        }
    }
    Ok(())
}

async fn rename_column(
    session: &mut SessionState,
    table: &Arc<Table>,
    name: &str,
    action: &TableAction,
    only: bool,
) -> Result<(), Report> {
    refuse_inherited(table, name, "rename")?;
    refuse_alone(session, table.oid, only, || {
        format!("inherited column \"{name}\" must be renamed in child tables too")
    })?;
    for heir in with_descendants(session, table, false) {
        refuse_other_parents(session, table, &heir, name)?;
        locked(session, heir.oid).await?;
        alter_table::action(session, heir.oid, action).await?;
    }
    Ok(())
}

async fn add_column(
    session: &mut SessionState,
    table: &Table,
    tree: &ColumnDefinition,
    only: bool,
) -> Result<(), Report> {
    refuse_alone(session, table.oid, only, || {
        "column must be added to child tables too".to_owned()
    })?;
    let has_children = session.state().children(table.oid).next().is_some();
    if has_children
        && tree.constraints.iter().any(|it| matches!(it.kind, ConstraintKind::Identity { .. }))
    {
        return Err(invalid(
            "cannot recursively add identity column to table that has child tables".to_owned(),
        ));
    }
    if has_children && tree.ty.as_ref().and_then(serial_type).is_some() {
        return Err(Report::unsupported(
            "ADD COLUMN of a serial type to a table that has child tables",
        ));
    }
    let mut constraints = TableDraft::default();
    alter_table::add_column(session, table.oid, tree, &mut constraints).await?;
    let name = tree.name.name.clone();
    let added = session
        .state()
        .table(table.oid)
        .and_then(|table| table.column_named(&name).cloned())
        .ok_or_else(gone)?;
    let mut waiting: Vec<Oid> =
        session.state().children(table.oid).map(|child| child.oid).collect();
    while let Some(oid) = waiting.pop() {
        let child = locked(session, oid).await?;
        if let Some(column) = child.column_named(&name) {
            refuse_different(&child.name, column, &added)?;
            let message =
                format!("merging definition of column \"{name}\" for child \"{}\"", child.name);
            session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            change_column(session, oid, &name, |inheritance| inheritance.parents += 1).await?;
            continue;
        }
        alter_table::add_column(session, oid, tree, &mut TableDraft::default()).await?;
        change_column(session, oid, &name, |inheritance| *inheritance = Inheritance::FROM_PARENT)
            .await?;
        waiting.extend(session.state().children(oid).map(|child| child.oid));
    }
    let has_keys = !constraints.foreign_keys.is_empty();
    alter_table::constrain_column(session, table.oid, constraints).await?;
    if has_keys && table.is_declaratively_partitioned() {
        let parent = session.state().table(table.oid).ok_or_else(gone)?;
        for partition in session.state().descendants(table.oid) {
            Box::pin(partitions::add_missing(session, &parent, &partition)).await?;
        }
    }
    Ok(())
}

/// Updates the inheritance of a column.
async fn change_column(
    session: &SessionState,
    table: Oid,
    column: &str,
    change: impl Fn(&mut Inheritance),
) -> Result<(), Report> {
    redefine(session, table, |table, _| {
        let at = column_index(table, column)?;
        change(&mut table.columns[at].inheritance);
        Ok(Vec::new())
    })
    .await
}

/// Drops a column here, and below wherever nobody else wants it.
async fn drop_column(
    session: &mut SessionState,
    table: Oid,
    name: &str,
    (if_exists, cascade): (bool, bool),
    only: bool,
) -> Result<(), Report> {
    let mut waiting = vec![table];
    while let Some(oid) = waiting.pop() {
        let children: Vec<Oid> = session.state().children(oid).map(|child| child.oid).collect();
        let is_there =
            session.state().table(oid).is_some_and(|table| table.column_named(name).is_some());
        alter_column::drop(session, oid, name, if_exists, cascade).await?;
        for child in children.into_iter().filter(|_| is_there) {
            let child = locked(session, child).await?;
            let Some(column) =
                child.column_named(name).filter(|column| column.inheritance.is_inherited())
            else {
                continue;
            };
            let goes = column.inheritance == Inheritance::FROM_PARENT && !only;
            change_column(session, child.oid, name, |inheritance| {
                one_parent_less(inheritance, only)
            })
            .await?;
            waiting.extend(goes.then_some(child.oid));
        }
    }
    Ok(())
}

/// What was dropped from one parent alone stays here.
pub(super) fn one_parent_less(inheritance: &mut Inheritance, only: bool) {
    inheritance.parents -= 1;
    inheritance.is_inherited_only &= !only;
}
