//! ALTER TABLE and its like for views, indexes, sequences and materialized views: which actions a
//! relation has. What the actions do to a table is in [`crate::table::alter_table`].

use std::sync::Arc;

use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::names::split_name;
use schema::storage_parameters::OF_POLICIES;
use schema::storage_parameters::shown::is_temporary;
use syntax::clause::object_kind::ObjectKind;
use syntax::statement::role::OwnedObject;
use syntax::table::action::{AlterTable, TableAction};

use crate::change::table_locks::{locked, locked_as};
use crate::change::transaction::refuse_pending;
use crate::definition::ignored_options;
use crate::dispatch::rename;
use crate::index::{partition_indexes, placement};
use crate::lookup::context::DdlContext;
use crate::lookup::relations::{key_constraint, skipped_relation, unsupported_action, wrong_kind};
use crate::permissions::privileges::must_own;
use crate::role::{owners, roles};
use crate::table::{alter_table, repartition, storage_hints};
use crate::view::views;

pub(super) async fn execute(
    session: &mut SessionState,
    alter: &AlterTable,
) -> Result<StatementResult, Report> {
    let (kind, if_exists, name) = (alter.kind, alter.if_exists, &alter.name);
    match alter.actions.as_slice() {
        [TableAction::Rename(to)] => {
            rename::execute(
                session,
                kind,
                if_exists,
                name,
                &rename::Destination::Name(to.name.clone()),
            )
            .await?
        }
        [TableAction::SetSchema(to)] => {
            rename::execute(
                session,
                kind,
                if_exists,
                name,
                &rename::Destination::Schema(to.name.clone()),
            )
            .await?
        }
        [TableAction::OwnerTo(to)] => {
            if let Some(table) = DdlContext::of(session).table(name)?
                && must_own(&session.state(), session.role(), table.oid, "table", &table.name)
                    .is_ok()
            {
                // A sequence that is added meanwhile would keep the old owner.
                locked_as(session, table.oid, LockMode::ShareUpdateExclusive).await?;
            }
            let object = OwnedObject::Relation { kind, if_exists, name: name.clone() };
            roles::work_through(session, 0, |work, _| owners::change(work, &object, to)).await?;
        }
        _ => change(session, alter).await?,
    }
    Ok(StatementResult::Command(format!("ALTER {}", kind.keyword())))
}

/// Whether the statement only makes rows or index entries again, and can do so while others write.
pub(super) fn is_online(session: &SessionState, alter: &AlterTable) -> bool {
    let context = DdlContext::of(session);
    let is_shared = |table: Arc<Table>| !is_temporary(&context.state, &table);
    let is_shared = context.table(&alter.name).ok().flatten().map(is_shared);
    match (alter.actions.as_slice(), is_shared) {
        ([TableAction::PartitionBy { .. }], Some(is_shared)) => is_shared,
        ([TableAction::Options(options)], Some(is_shared)) => {
            is_shared && repartition::moves_rows(options)
        }
        ([TableAction::Options(options)], None) => placement::changes_entries(options),
        _ => false,
    }
}

/// Actions that relations have or have not by their kind.
async fn change(session: &mut SessionState, alter: &AlterTable) -> Result<(), Report> {
    let (context, name) = (DdlContext::of(session), &alter.name);
    let bare = split_name(name)?.1;
    let must_be = |kinds: &[ObjectKind]| {
        if kinds.contains(&alter.kind) { Ok(()) } else { Err(wrong_kind(name, alter.kind)) }
    };
    if let Some(table) = context.table(name)? {
        must_be(if table.materialized.is_some() {
            &[ObjectKind::Table, ObjectKind::MaterializedView]
        } else {
            &[ObjectKind::Table]
        })?;
        return of_table(session, alter, &table).await;
    }
    if context.view(name)?.is_some() {
        must_be(&[ObjectKind::Table, ObjectKind::View])?;
        for action in &alter.actions {
            views::alter(session, name, action).await?;
        }
        return Ok(());
    }
    if context.index(name)?.is_some() || key_constraint(&context, name)?.is_some() {
        must_be(&[ObjectKind::Table, ObjectKind::Index])?;
        return of_index(session, alter, &bare).await;
    }
    if context.sequence(name)?.is_some() {
        must_be(&[ObjectKind::Table, ObjectKind::Sequence])?;
        return alter.actions.iter().try_for_each(|action| match action {
            TableAction::Storage { words: "SET LOGGED" | "SET UNLOGGED", .. } => Ok(()),
            other => Err(unsupported_action(other, &bare, "sequences")),
        });
    }
    if let Some(ty) = context
        .user_type(name)?
        .filter(|ty| ty.rows().is_some() && context.state.user_type(ty.oid).is_some())
    {
        let message = format!("\"{}\" is a composite type", ty.name);
        return Err(
            Report::new(SqlState::WRONG_OBJECT_TYPE, message).with_hint("Use ALTER TYPE instead.")
        );
    }
    if !alter.if_exists {
        return Err(context.missing(name));
    }
    session.notices.push(skipped_relation(name));
    Ok(())
}

async fn of_index(
    session: &mut SessionState,
    alter: &AlterTable,
    bare: &str,
) -> Result<(), Report> {
    for action in &alter.actions {
        let context = DdlContext::of(session);
        match action {
            TableAction::AttachPartition { partition, bound: None } => {
                partition_indexes::attach(&context, &alter.name, partition)?
            }
            TableAction::Options(_) | TableAction::Storage { .. } => {
                ignored_options::check_index(bare, action)?
            }
            other => return Err(unsupported_action(other, bare, "indexes")),
        }
        let TableAction::Options(options) = action else { continue };
        let gone = || {
            Report::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("\"{bare}\" has no partitions of its own"),
            )
        };
        if placement::changes_entries(options) {
            let index = context
                .index(&alter.name)?
                .ok_or_else(|| gone().with_detail("The table's rows are stored by this key."))?;
            Box::pin(placement::change(session, &index, options)).await?;
        } else if options.iter().any(|(name, _)| OF_POLICIES.contains(&name.as_str())) {
            let found = context.index(&alter.name)?.ok_or_else(gone)?;
            locked(session, found.table).await?;
            let index = session.state().index(found.oid).ok_or_else(gone)?;
            repartition::set_of_index(session, &index, options).await?;
        }
        storage_hints::alter_index(session, &alter.name, options).await?;
    }
    Ok(())
}

async fn of_table(
    session: &mut SessionState,
    alter: &AlterTable,
    table: &Arc<Table>,
) -> Result<(), Report> {
    let actions = &alter.actions;
    for action in actions {
        refuse_by_kind(table, action)?;
    }
    let renames = |action: &TableAction| {
        matches!(action, TableAction::RenameColumn { .. } | TableAction::RenameConstraint { .. })
    };
    if !actions.iter().all(renames) {
        refuse_pending(session, table, "ALTER TABLE").await?;
    }
    let mode = if session.schema_changes.is_some() {
        LockMode::AccessExclusive
    } else {
        LockMode::ShareUpdateExclusive
    };
    let oid = table.oid;
    let table = locked_as(session, oid, mode).await?;
    Box::pin(alter_table::execute(session, Arc::clone(&table), actions, alter.only)).await?;
    for action in actions {
        if let TableAction::PartitionBy { clause, options } = action {
            return repartition::partition_by(session, &table, clause, options).await;
        }
        if let TableAction::Options(options) = action {
            let table = locked_as(session, oid, mode).await?;
            repartition::set(session, &table, options).await?;
            ::views::check(session, oid).await?;
        }
    }
    Ok(())
}

/// Materialized views have what is said of their storage; the columns of a table that CREATE TABLE
/// … OF made are its type's.
fn refuse_by_kind(table: &Table, action: &TableAction) -> Result<(), Report> {
    let is_kept = match action {
        TableAction::RenameColumn { .. } => true,
        TableAction::Storage { words, .. } => {
            !matches!(*words, "SET LOGGED" | "SET UNLOGGED" | "SET WITHOUT OIDS")
        }
        TableAction::OwnerTo(_) | TableAction::Options(_) | TableAction::PartitionBy { .. } => true,
        _ => false,
    };
    if table.materialized.is_some() && !is_kept {
        return Err(unsupported_action(action, &table.name, "materialized views"));
    }
    if matches!(action, TableAction::ForeignOptions(_)) {
        return Err(unsupported_action(action, &table.name, "tables"));
    }
    let what = match action {
        TableAction::SetType { .. } => "alter column type of",
        TableAction::AddColumn { .. } => "add column to",
        TableAction::DropColumn { .. } => "drop column from",
        TableAction::RenameColumn { .. } => "rename column of",
        _ => return Ok(()),
    };
    match table.of_type {
        Some(_) => {
            Err(Report::new(SqlState::WRONG_OBJECT_TYPE, format!("cannot {what} typed table")))
        }
        None => Ok(()),
    }
}
