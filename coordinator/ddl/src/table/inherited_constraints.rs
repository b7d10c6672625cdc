//! Adds, drops, renames and validates constraints throughout an inheritance tree.

use std::sync::Arc;

use catalog::objects::{Check, Inheritance, Table};
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::foreign_keys::same_key;
use syntax::ast::Ident;
use syntax::table::action::TableAction;

use crate::change::proposal::redefine;
use crate::change::table_locks::locked;
use crate::definition::draft::CheckDraft;
use crate::table::alter_children::{invalid, one_parent_less, refuse_alone, with_descendants};
use crate::table::alter_table::{self, missing_constraint};
use crate::table::inherits::refuse_different_check;

/// Adds a CHECK constraint, under one name, to a table and those that inherit from it.
pub(super) async fn add_check(
    session: &mut SessionState,
    table: Oid,
    draft: CheckDraft,
    only: bool,
) -> Result<(), Report> {
    if !draft.no_inherit {
        refuse_alone(session, table, only, || {
            "constraint must be added to child tables too".to_owned()
        })?;
    }
    let no_inherit = draft.no_inherit;
    let added = alter_table::add_check(session, table, draft).await?;
    let children = |session: &SessionState, oid: Oid| -> Vec<Oid> {
        session.state().children(oid).map(|child| child.oid).collect()
    };
    let mut waiting = if no_inherit { Vec::new() } else { children(session, table) };
    while let Some(oid) = waiting.pop() {
        let child = locked(session, oid).await?;
        if let Some(check) = child.checks.iter().find(|check| check.name == added.name) {
            refuse_different_check(
                &child,
                check,
                &added.expression,
                &session.expression_settings(),
            )?;
            let message =
                format!("merging constraint \"{}\" with inherited definition", added.name);
            session.notices.push(Report::new(SqlState::SUCCESSFUL_COMPLETION, message));
            change_check(session, oid, &added.name, |inheritance| inheritance.parents += 1).await?;
            continue;
        }
        let like = CheckDraft::like(&added, Inheritance::FROM_PARENT);
        let draft = CheckDraft { not_valid: added.not_valid, ..like };
        alter_table::add_check(session, oid, draft).await?;
        waiting.extend(children(session, oid));
    }
    Ok(())
}

/// Updates the inheritance of a constraint.
async fn change_check(
    session: &SessionState,
    table: Oid,
    name: &str,
    change: impl Fn(&mut Inheritance),
) -> Result<(), Report> {
    redefine(session, table, |table, _| {
        table
            .checks
            .iter_mut()
            .filter(|check| check.name == name)
            .for_each(|check| change(&mut check.inheritance));
        Ok(Vec::new())
    })
    .await
}

pub(super) async fn drop_constraint(
    session: &mut SessionState,
    table: &Arc<Table>,
    name: &str,
    action: &TableAction,
    only: bool,
) -> Result<(), Report> {
    let Some(check) = table.checks.iter().find(|check| check.name == name) else {
        return drop_key(session, table, name, action).await;
    };
    if check.inheritance.is_inherited() {
        return Err(invalid(format!(
            "cannot drop inherited constraint \"{name}\" of relation \"{}\"",
            table.name
        )));
    }
    let mut waiting = vec![(table.oid, check.no_inherit)];
    while let Some((oid, stays_here)) = waiting.pop() {
        let children: Vec<Oid> = session.state().children(oid).map(|child| child.oid).collect();
        alter_table::action(session, oid, action).await?;
        for child in children.into_iter().filter(|_| !stays_here) {
            let child = locked(session, child).await?;
            let has_it = |check: &&Check| check.name == name && check.inheritance.is_inherited();
            let check =
                child.checks.iter().find(has_it).ok_or_else(|| missing_constraint(&child, name))?;
            let goes = check.inheritance == Inheritance::FROM_PARENT && !only;
            change_check(session, child.oid, name, |inheritance| {
                one_parent_less(inheritance, only)
            })
            .await?;
            waiting.extend(goes.then_some((child.oid, false)));
        }
    }
    Ok(())
}

/// A key or a foreign key of a partitioned table goes with those of its partitions, which cannot go
/// alone.
async fn drop_key(
    session: &mut SessionState,
    table: &Table,
    name: &str,
    action: &TableAction,
) -> Result<(), Report> {
    let state = session.state();
    let whole = table
        .parents
        .first()
        .filter(|_| table.partition_bound.is_some())
        .and_then(|whole| state.table(*whole));
    if whole.is_some_and(|whole| same_key(table, name, &whole).is_some()) {
        return Err(invalid(format!(
            "cannot drop inherited constraint \"{name}\" of relation \"{}\"",
            table.name
        )));
    }
    alter_table::action(session, table.oid, action).await?;
    for partition in
        state.descendants(table.oid).iter().filter(|_| table.is_declaratively_partitioned())
    {
        let Some(own) = same_key(table, name, partition) else { continue };
        let name = Ident::new(own);
        locked(session, partition.oid).await?;
        alter_table::action(
            session,
            partition.oid,
            &TableAction::DropConstraint { if_exists: false, name, cascade: false },
        )
        .await?;
    }
    Ok(())
}

/// RENAME CONSTRAINT and VALIDATE CONSTRAINT.
pub(super) async fn of_constraint(
    session: &mut SessionState,
    table: &Arc<Table>,
    name: &str,
    action: &TableAction,
    only: bool,
) -> Result<(), Report> {
    let renames = matches!(action, TableAction::RenameConstraint { .. });
    let check = table.checks.iter().find(|check| check.name == name);
    let Some(check) = check.filter(|check| !check.no_inherit && (renames || check.not_valid))
    else {
        return alter_table::action(session, table.oid, action).await;
    };
    if renames && check.inheritance.is_inherited() {
        return Err(invalid(format!("cannot rename inherited constraint \"{name}\"")));
    }
    refuse_alone(session, table.oid, only, || match renames {
        true => format!("inherited constraint \"{name}\" must be renamed in child tables too"),
        false => "constraint must be validated on child tables too".to_owned(),
    })?;
    for heir in with_descendants(session, table, only) {
        locked(session, heir.oid).await?;
        alter_table::action(session, heir.oid, action).await?;
    }
    Ok(())
}
