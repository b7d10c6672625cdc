//! The entry points: they open a transaction if there is none, check permissions, and call the
//! module for the object.
//!
//! The statements that apply to many kinds of object are here too: `drop`, `drop_owned`,
//! `alter_relation` and `rename`. `error_positions` adds the position in the statement to an error.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use executor::constraints::set_constraints;
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use schema::names::folded;
use sqlparser::ast::Statement;
use syntax::parse::ParsedStatement;
use syntax::rewrite::domain::domain_name;
use syntax::statement::alter_table::TableAction;
use syntax::statement::object::ObjectStatement;
use syntax::statement::role::RoleStatement;

use crate::change::transaction::{end_alone, refuse_in_block};
use crate::database::extension;
use crate::database::schemas::{create_schema_with, rename_schema};
use crate::dispatch::drop_owned::drop_objects;
use crate::index::create_index;
use crate::permissions::statement_checks;
use crate::role::roles;
use crate::statistics;
use crate::table::{create_table, split_merge, truncate};
use crate::user_type::{collations, composites, domains, type_statements};
use crate::view::{materialized, views};
use crate::{comment, publication, sequence, subscription, trigger};

mod alter_relation;
mod drop;
mod drop_owned;
mod error_positions;
mod rename;

/// Runs a schema change; `None` when the statement is something else.
pub async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<Option<StatementResult>, Report> {
    let is_ddl = matches!(
        tree,
        Statement::CreateTable(_)
            | Statement::CreateIndex(_)
            | Statement::CreateView(_)
            | Statement::Comment { .. }
            | Statement::CreateSchema { .. }
            | Statement::Drop { .. }
            | Statement::Truncate(_)
            | Statement::CreateType { .. }
            | Statement::AlterType(_)
            | Statement::DropDomain(_)
            | Statement::CreateCollation(_)
    );
    if !is_ddl {
        return Ok(None);
    }
    if let Statement::Truncate(truncate) = tree {
        statement_checks::of_statement(session, prepared, tree)?;
        let is_alone = session.open_block(true);
        let done = truncate::truncate(session, truncate, is_alone).await;
        return end_alone(session, is_alone, done).await.map(Some);
    }
    let is_online = matches!(tree, Statement::CreateIndex(_));
    let is_alone = !is_online && session.open_block(true);
    let begun = session.begin_schema_changes().await;
    // It concerns all rows that there are now, whatever the transaction sees.
    let snapshot = if is_online { session.transaction.exchange_snapshot(None) } else { None };
    let done = match begun {
        Ok(()) => execute_open(session, prepared, tree, parameters).await,
        Err(error) => Err(error),
    };
    let has_query = matches!(tree, Statement::CreateView(_))
        || matches!(tree, Statement::CreateTable(create) if create.query.is_some());
    let done = done.map_err(|error| {
        if has_query { error } else { error_positions::located(error, &prepared.statement) }
    });
    if is_online {
        session.transaction.exchange_snapshot(snapshot);
    }
    let done = end_alone(session, is_alone, done).await?;
    if let (Statement::CreateView(create), true) = (tree, is_alone) {
        materialized::await_maintenance(session, &create.name).await?;
    }
    Ok(Some(done))
}

async fn execute_open(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    statement_checks::of_statement(session, prepared, tree)?;
    let clause = prepared.statement.partitioning.clone();
    Ok(match tree {
        Statement::CreateTable(create)
            if let (Some(name), [column]) =
                (domain_name(&create.name), create.columns.as_slice()) =>
        {
            domains::create(session, &name, column).await?
        }
        Statement::CreateType { .. } | Statement::AlterType(_) => {
            type_statements::execute(session, tree).await?
        }
        Statement::CreateCollation(create) => collations::create(session, create).await?,
        Statement::CreateTable(create) => {
            Box::pin(create_table::execute(
                session,
                prepared,
                create,
                clause.as_deref(),
                parameters,
            ))
            .await?
        }
        Statement::CreateIndex(create) => {
            Box::pin(create_index::execute(session, create, clause.as_deref())).await?
        }
        Statement::Comment { .. } => comment::execute(session, tree).await?,
        Statement::CreateView(create) if create.materialized => {
            materialized::create(session, prepared, create).await?
        }
        Statement::CreateView(create) => views::create(session, prepared, create).await?,
        other => drop::execute(session, other).await?,
    })
}

/// Runs a statement about an object that the parser does not know.
pub async fn execute_object(
    session: &mut SessionState,
    parsed: &ParsedStatement,
    statement: &ObjectStatement,
) -> Result<StatementResult, Report> {
    if let ObjectStatement::SetConstraints { names, deferred } = statement {
        return set_constraints::set_constraints(session, names, *deferred).await;
    }
    if let ObjectStatement::Subscription(statement) = statement {
        let is_alone = stands_alone(session);
        return Box::pin(subscription::execute(session, statement, is_alone)).await;
    }
    if let ObjectStatement::AlterTable(alter) = statement
        && let [action @ TableAction::SplitOrMerge { splits, bounds }] = alter.actions.as_slice()
    {
        let tag = format!("ALTER {}", alter.kind.keyword());
        if !stands_alone(session) {
            refuse_in_block(session, &format!("{tag} ... {}", action.words()))?;
        }
        statement_checks::of_object(session, statement)?;
        return split_merge::execute(session, alter, *splits, bounds)
            .await
            .map(|()| StatementResult::Command(tag));
    }
    let is_online = matches!(
        statement,
        ObjectStatement::AlterTable(alter)
            if stands_alone(session) && alter_relation::is_online(session, alter)
    );
    let is_alone = session.open_block(true);
    let done = execute_object_open(session, statement, is_online)
        .await
        .map_err(|error| error_positions::located(error, parsed));
    let done = end_alone(session, is_alone, done).await?;
    if let (ObjectStatement::Refresh { name, .. }, true) = (statement, is_alone) {
        materialized::await_maintenance(session, name).await?;
    }
    Ok(done)
}

/// Whether the session has nothing but this statement. A block that was opened for it alone holds
/// nothing that it could wait for.
fn stands_alone(session: &SessionState) -> bool {
    !(session.calls.is_running()
        || session.transaction.is_explicit()
        || session.transaction.has_work()
        || session.schema_changes.is_some())
}

/// One that `is_online` changes the catalog step by step, and has a transaction for its lock alone.
async fn execute_object_open(
    session: &mut SessionState,
    statement: &ObjectStatement,
    is_online: bool,
) -> Result<StatementResult, Report> {
    if !is_online {
        session.begin_schema_changes().await?;
    }
    statement_checks::of_object(session, statement)?;
    match statement {
        ObjectStatement::CreateSequence { temporary, if_not_exists, name, options } => {
            sequence::create(session, *temporary, *if_not_exists, name, options).await
        }
        ObjectStatement::AlterSequence { if_exists, name, options } => {
            sequence::alter(session, *if_exists, name, options).await
        }
        ObjectStatement::AlterTable(alter) => {
            // It concerns all rows that there are now, whatever the transaction sees.
            let snapshot = session.transaction.exchange_snapshot(None);
            let done = Box::pin(alter_relation::execute(session, alter)).await;
            session.transaction.exchange_snapshot(snapshot);
            done
        }
        ObjectStatement::RenameSchema { name, to } => {
            rename_schema(session, &folded(name), &folded(to)).await
        }
        ObjectStatement::SchemaWithElements { schema, elements } => {
            create_schema_with(session, schema, elements).await
        }
        ObjectStatement::SetConstraints { .. } | ObjectStatement::Subscription(_) => {
            Err(Report::internal("the statement manages its own transaction"))
        }
        ObjectStatement::AlterAttributes { name, changes } => {
            composites::alter(session, name, changes).await
        }
        ObjectStatement::SetTypeSchema { name, schema } => {
            type_statements::set_schema(session, name, &folded(schema)).await
        }
        ObjectStatement::Role(statement) => {
            if let RoleStatement::DropOwned { roles, cascade } = statement.as_ref() {
                drop_objects(session, roles, *cascade).await?;
            }
            roles::execute(session, statement).await
        }
        ObjectStatement::Publication(statement) => publication::execute(session, statement).await,
        ObjectStatement::Statistics(statement) => statistics::execute(session, statement).await,
        ObjectStatement::Extension(statement) => extension::execute(session, statement).await,
        ObjectStatement::Trigger(statement) => trigger::execute(session, statement).await,
        ObjectStatement::Refresh { name, with_data } => {
            materialized::refresh(session, name, *with_data).await
        }
        ObjectStatement::CommentOnTrigger { .. }
        | ObjectStatement::CommentOnPolicy { .. }
        | ObjectStatement::CommentOnConstraint { .. } => comment::on_part(session, statement).await,
    }
}
