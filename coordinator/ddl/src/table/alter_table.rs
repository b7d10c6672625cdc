//! ALTER TABLE: the order of its actions, and the module that carries out each.
//!
//! Whatever their order in the statement, the actions run in passes, as in PostgreSQL. Each covers
//! the named table and the tables that inherit from it ([`super::only`]).
//!
//! 1. Type changes are bound against the tables as they were, so USING reads the old row.
//! 2. The definitions change: first what is dropped, then types, new columns, NOT NULL, defaults
//!    and CHECK constraints. No row is touched; an action only notes in the [`Alteration`] what
//!    the rows need.
//! 3. Each table whose rows need it is rewritten once ([`super::alter_rows`]).
//! 4. Keys and foreign keys are added, and the remaining actions run.
//! 5. The constraints that are new, or whose columns have new values, are validated.
//!
//! So in `ALTER amount TYPE bigint USING amount * 10 ^ digits, DROP digits`, the column `digits`
//! leaves the catalog before the type changes, and the rewrite still reads it.

pub(super) mod add_column;
pub(super) mod column_type;
pub(super) mod using_index;

use std::sync::Arc;

use catalog::objects::Table;
use common::error::Report;
use executor::session::SessionState;
use syntax::ast::TypeName;
use syntax::table::action::{StorageHint, TableAction, TriggerChoice};
use syntax::table::constraint::{ConstraintKind, Key};

use crate::role::{owners, policies, roles};
use crate::table::alter_constraints::NewConstraints;
use crate::table::alteration::Alteration;
use crate::table::only::Propagated;
use crate::table::{
    alter_column, alter_constraints, alter_foreign_key, alter_rows, drop_column, identity,
    inherits, named_not_null, partitions, storage_hints, typed_tables,
};
use crate::{rule, trigger};

/// When an action has its turn among those of its statement.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Drop,
    Type,
    AddColumn,
    Expression,
    NotNull,
    AddConstraint,
    Default,
    Sequence,
    KeyOfIndex,
    Other,
}

/// Carries out the actions of one statement on a table, which is locked.
pub(crate) async fn execute(
    session: &mut SessionState,
    table: Arc<Table>,
    actions: &[TableAction],
    only: bool,
) -> Result<(), Report> {
    let alteration = &mut Alteration::new(table, actions, only);
    let conversions = Box::pin(column_type::bind(alteration, session, actions)).await?;

    // The definitions change.
    let mut added = NewConstraints::default();
    run(alteration, session, (actions, &[Pass::Drop]), &mut added).await?;
    Box::pin(column_type::change(alteration, session, conversions)).await?;
    let passes = [Pass::AddColumn, Pass::Expression, Pass::NotNull, Pass::AddConstraint];
    run(alteration, session, (actions, &passes), &mut added).await?;
    Box::pin(added.add_not_nulls(alteration, session)).await?;
    run(alteration, session, (actions, &[Pass::Default, Pass::Sequence]), &mut added).await?;
    Box::pin(added.add_checks(alteration, session)).await?;

    // The rows follow, and indexes are built over the new rows.
    Box::pin(alter_rows::rewrite_tables(alteration, session, &mut added.keys)).await?;
    run(alteration, session, (actions, &[Pass::KeyOfIndex]), &mut added).await?;
    Box::pin(added.add_keys(alteration, session)).await?;
    Box::pin(added.add_foreign_keys(alteration, session)).await?;
    run(alteration, session, (actions, &[Pass::Other]), &mut added).await?;
    Box::pin(alter_rows::validate(alteration, session)).await
}

fn pass(action: &TableAction) -> Pass {
    match action {
        TableAction::DropIdentity { .. }
        | TableAction::DropExpression { .. }
        | TableAction::DropColumn { .. }
        | TableAction::DropConstraint { .. }
        | TableAction::SetDefault { value: None, .. }
        | TableAction::SetNotNull { is_not_null: false, .. } => Pass::Drop,
        TableAction::SetType { .. } => Pass::Type,
        TableAction::AddColumn { .. } => Pass::AddColumn,
        TableAction::SetExpression { .. } => Pass::Expression,
        TableAction::SetNotNull { .. } => Pass::NotNull,
        TableAction::AddConstraint(added) => match added.kind {
            ConstraintKind::Key(Key { index: Some(_), .. }) => Pass::KeyOfIndex,
            _ => Pass::AddConstraint,
        },
        TableAction::AddIdentity { .. } | TableAction::SetDefault { .. } => Pass::Default,
        TableAction::AlterIdentity { .. } => Pass::Sequence,
        _ => Pass::Other,
    }
}

/// Carries out the actions of some passes. New constraints are only collected in `added`.
async fn run(
    alteration: &mut Alteration,
    session: &mut SessionState,
    (actions, passes): (&[TableAction], &[Pass]),
    added: &mut NewConstraints,
) -> Result<(), Report> {
    for turn in passes {
        for action in actions.iter().filter(|action| pass(action) == *turn) {
            if !Box::pin(named_not_null::action(alteration, session, action)).await? {
                Box::pin(constraint_action(alteration, session, action, added)).await?;
            }
        }
    }
    Ok(())
}

/// The actions that add constraints or name one.
async fn constraint_action(
    alteration: &mut Alteration,
    session: &mut SessionState,
    action: &TableAction,
    added: &mut NewConstraints,
) -> Result<(), Report> {
    match action {
        TableAction::AddColumn { column, if_not_exists } => {
            add_column::add(alteration, session, column, *if_not_exists, added).await
        }
        TableAction::AddConstraint(tree) => match &tree.kind {
            ConstraintKind::Key(Key { index: Some(index), is_primary, .. }) => {
                using_index::add(alteration, session, tree, index, *is_primary).await
            }
            _ => added.collect(tree),
        },
        TableAction::DropConstraint { name, if_exists, cascade } => {
            alter_constraints::drop(alteration, session, &name.name, *if_exists, *cascade).await
        }
        TableAction::RenameConstraint { name, to } => {
            alter_constraints::rename(alteration, session, &name.name, &to.name).await
        }
        TableAction::ValidateConstraint(name) => {
            alter_constraints::validate(alteration, session, &name.name).await
        }
        TableAction::AlterConstraint { name, attributes } => {
            alter_foreign_key::alter(alteration, session, &name.name, *attributes).await
        }
        _ => Box::pin(column_action(alteration, session, action)).await,
    }
}

/// The actions on a column that exists.
async fn column_action(
    alteration: &mut Alteration,
    session: &mut SessionState,
    action: &TableAction,
) -> Result<(), Report> {
    let table = alteration.named;
    match action {
        TableAction::DropColumn { column, if_exists, cascade } => {
            drop_column::drop(alteration, session, &column.name, *if_exists, *cascade).await
        }
        TableAction::RenameColumn { column, to } => {
            alter_column::rename(alteration, session, &column.name, &to.name).await
        }
        TableAction::SetNotNull { column, is_not_null: true } => {
            alter_column::set_not_null(alteration, session, &column.name).await
        }
        TableAction::SetNotNull { column, .. } => {
            alter_column::drop_not_null(alteration, session, &column.name).await
        }
        TableAction::SetDefault { column, value } => {
            alter_column::set_default(alteration, session, &column.name, value.as_ref()).await
        }
        TableAction::SetExpression { column, value } => {
            alter_column::set_expression(alteration, session, &column.name, value).await
        }
        TableAction::DropExpression { column, if_exists } => {
            alter_column::drop_expression(alteration, session, &column.name, *if_exists).await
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
        _ => Box::pin(table_action(alteration, session, action)).await,
    }
}

/// The actions on the table as a whole.
async fn table_action(
    alteration: &mut Alteration,
    session: &mut SessionState,
    action: &TableAction,
) -> Result<(), Report> {
    let table = alteration.named;
    match action {
        TableAction::Inherit { parent, inherits } => {
            inherits::alter(session, table, parent, *inherits).await
        }
        TableAction::Of(of) => {
            typed_tables::set(session, table, of.clone().map(TypeName::from).as_ref()).await
        }
        TableAction::AttachPartition { partition, bound } => {
            partitions::attach(alteration, session, partition, bound.as_ref()).await
        }
        TableAction::DetachPartition { partition, finalize } => {
            partitions::detach(session, table, partition, *finalize).await
        }
        TableAction::OwnerTo(to) => {
            roles::work_through(session, 0, |work, _| owners::give_table(work, table, to)).await
        }
        TableAction::Triggers { which, state } => {
            for member in tables_with_trigger(alteration, session, which).await? {
                trigger::switch(session, member.oid, which, *state).await?;
            }
            Ok(())
        }
        TableAction::RowSecurity { enables, forces } => {
            roles::work_through(session, 0, |work, _| {
                policies::switch(work, table, *enables, *forces)
            })
            .await
        }
        TableAction::Storage {
            hint: StorageHint::Statistics(_) | StorageHint::Storage(_), ..
        } => {
            for member in alteration.reach(session, Propagated::Optional).await? {
                storage_hints::alter(session, member.oid, action).await?;
            }
            Ok(())
        }
        TableAction::Options(_) | TableAction::Storage { .. } => {
            storage_hints::alter(session, table, action).await
        }
        TableAction::Rule { name, state } => rule::switch(session, table, &name.name, *state).await,
        // The dispatcher changes the partitioning, when all else is done.
        TableAction::PartitionBy { .. } => Ok(()),
        other => Err(Report::internal(format!("{} is no action beside others", other.words()))),
    }
}

/// The named table, and its partitions if they have copies of the chosen triggers.
async fn tables_with_trigger(
    alteration: &mut Alteration,
    session: &mut SessionState,
    which: &TriggerChoice,
) -> Result<Vec<Arc<Table>>, Report> {
    let table = alteration.table(session)?;
    let is_copied = match which {
        TriggerChoice::Named(name) => {
            table.triggers.iter().any(|trigger| trigger.is_row && trigger.name == name.name)
        }
        TriggerChoice::All | TriggerChoice::User => true,
    };
    if is_copied && table.is_declaratively_partitioned() {
        alteration.reach(session, Propagated::Optional).await
    } else {
        Ok(vec![table])
    }
}
