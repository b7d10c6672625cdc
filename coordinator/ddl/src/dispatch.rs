//! The entry point: it opens a transaction if there is none, checks permissions, and calls the
//! module for the object.
//!
//! The statements that apply to many kinds of object are here too: `drop`, `drop_owned`,
//! `alter_relation` and `rename`. `create` keeps the constants of CREATE TABLE AS EXECUTE.

use std::sync::Arc;

use common::datum::Datum;
use common::error::{ErrorKind, Report};
use executor::prepared::Prepared;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::session::newest_rows::NewestRows;
use executor::transaction_control::end_implicit;
use futures::future::BoxFuture;
use syntax::statement::Statement;
use syntax::statement::role::RoleStatement;
use syntax::table::action::TableAction;

use crate::change::consequences::Consequences;
use crate::change::table_locks::release_locks_of_steps;
use crate::change::transaction::{end_alone, refuse_in_block};
use crate::database::schemas::{create_schema, rename_schema};
use crate::database::{databases, extension};
use crate::dispatch::drop_owned::drop_objects;
use crate::event_trigger::Command;
use crate::index::create_index;
use crate::permissions::statement_checks;
use crate::role::roles;
use crate::routine::routines;
use crate::table::{create_table, repartition::split_merge, truncate};
use crate::user_type::type_statements;
use crate::view::{materialized, views};
use crate::{
    comment, event_trigger, maintenance, publication, rule, sequence, statistics, subscription,
    trigger,
};

mod alter_relation;
mod cascade;
mod create;
mod drop;
mod drop_owned;

mod rename;

/// Runs a statement that changes the catalog, or a maintenance command.
pub fn execute<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
    tree: &'a Statement,
    parameters: &'a [Datum],
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        let Some(tag) = Command::tag(session, prepared, tree) else {
            return execute_plain(session, prepared, tree, parameters).await;
        };
        // An error in an event trigger undoes the statement, unless that commits step by step.
        let is_alone = !commits_in_steps(session, tree) && session.open_block(true);
        let work = async {
            let command = Command::start(session, tag).await?;
            let done = execute_plain(session, prepared, tree, parameters).await?;
            command.end(session).await.map(|()| done)
        };
        let done = Box::pin(work).await;
        let ended = if is_alone { end_implicit(session, done.is_ok()).await } else { Ok(()) };
        done.and_then(|done| ended.map(|()| done))
    })
}

fn commits_in_steps(session: &SessionState, tree: &Statement) -> bool {
    match tree {
        Statement::CreateIndex(create) => create.concurrently,
        Statement::AlterTable(alter) => {
            alter_relation::is_online(session, alter)
                || matches!(alter.actions.as_slice(), [TableAction::SplitOrMerge { .. }])
        }
        other => matches!(other, Statement::Subscription(_)),
    }
}

/// The same without event triggers.
async fn execute_plain(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    // The first ones manage their own transactions.
    match tree {
        Statement::Database(statement) => Box::pin(databases::execute(session, statement)).await,
        Statement::Maintenance(statement) => {
            Box::pin(maintenance::execute(session, statement)).await
        }
        Statement::Routine(statement) => {
            Box::pin(routines::execute(session, prepared, statement)).await
        }
        Statement::Subscription(statement) => {
            let is_alone = stands_alone(session);
            Box::pin(subscription::execute(session, statement, is_alone)).await
        }
        Statement::Truncate(truncate) => {
            statement_checks::of_statement(session, tree)?;
            let is_alone = session.open_block(true);
            let work = async {
                if is_alone || truncate.restarts_identity {
                    session.begin_schema_changes().await?;
                }
                let consequences = Consequences::begin(session);
                let done = truncate::truncate(session, truncate, is_alone).await?;
                consequences.carry_out(session, false).await.map(|()| done)
            };
            let done = Box::pin(work).await;
            end_alone(session, is_alone, done).await
        }
        Statement::AlterTable(alter)
            if let [action @ TableAction::SplitOrMerge { splits, bounds }] =
                alter.actions.as_slice() =>
        {
            let tag = format!("ALTER {}", alter.kind.keyword());
            if !stands_alone(session) {
                refuse_in_block(session, &format!("{tag} ... {}", action.words()))?;
            }
            statement_checks::of_statement(session, tree)?;
            split_merge::execute(session, alter, *splits, bounds).await?;
            Ok(StatementResult::Command(tag))
        }
        _ => Box::pin(execute_in_transaction(session, prepared, tree, parameters)).await,
    }
}

async fn execute_in_transaction(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    // Such a one changes the catalog step by step, and has a transaction for its lock alone.
    let is_online = matches!(tree, Statement::AlterTable(alter) if stands_alone(session) && alter_relation::is_online(session, alter));
    let is_alone = !matches!(tree, Statement::CreateIndex(_)) && session.open_block(true);
    let steps = cascade::steps(tree);
    let work = async {
        let mut done = StatementResult::Empty;
        for step in steps.as_deref().unwrap_or(std::slice::from_ref(tree)) {
            let consequences = Consequences::begin(session);
            if !is_online {
                session.begin_schema_changes().await?;
            }
            if let Err(refusal) = statement_checks::of_statement(session, step) {
                if let Statement::CreateTable(create) = step {
                    create_table::check_query(session, prepared, create)?;
                }
                return Err(refusal);
            }
            done = if runs_query(step) {
                execute_open(session, prepared, step, parameters).await?
            } else {
                let mut newest = NewestRows::of(session).await?;
                execute_open(newest.session(), prepared, step, parameters).await?
            };
            Box::pin(consequences.carry_out(session, cascade::cascades(step))).await?;
        }
        Ok(done)
    };
    let done: Result<_, Report> = work.await;
    if is_online && done.is_ok() {
        release_locks_of_steps(session).await;
    }
    let done = done.map_err(|error| match has_position(tree, &error) {
        true => error,
        false => error.with(|error| error.position = None),
    });
    let done = end_alone(session, is_alone, done).await?;
    match tree {
        Statement::CreateView(create) if is_alone => {
            materialized::await_maintenance(session, &create.name).await?
        }
        Statement::Refresh { name, .. } if is_alone => {
            materialized::await_maintenance(session, name).await?
        }
        _ => {}
    }
    Ok(done)
}

/// Whether the rows that a statement reads are those of a user's query, which sees the
/// transaction's snapshot.
fn runs_query(tree: &Statement) -> bool {
    match tree {
        Statement::CreateTable(create) => create.contents.is_some(),
        other => matches!(other, Statement::CreateView(_) | Statement::Refresh { .. }),
    }
}

/// Whether PostgreSQL says where an error is. It does not for the errors that it finds after it has
/// parted with the statement's text.
fn has_position(tree: &Statement, error: &Report) -> bool {
    let keeps_text = |action: &TableAction| match action {
        TableAction::SetType { using, .. } => using.is_some(),
        other => {
            matches!(other, TableAction::AttachPartition { .. } | TableAction::PartitionBy { .. })
        }
    };
    match tree {
        Statement::AlterTable(alter) => {
            alter.actions.iter().any(keeps_text)
                || matches!(error.kind.as_deref(), Some(ErrorKind::UndefinedType))
        }
        other => !matches!(other, Statement::Type(_) | Statement::Role(_)),
    }
}

/// Whether the session has nothing but this statement. A block that was opened for it alone holds
/// nothing that it could wait for.
fn stands_alone(session: &SessionState) -> bool {
    !(session.calls.is_running()
        || session.transaction.is_explicit()
        || session.transaction.has_work()
        || session.schema_changes.is_some())
}

async fn execute_open(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    tree: &Statement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    match tree {
        Statement::CreateTable(create) => {
            Box::pin(create::table(session, prepared, create, parameters)).await
        }
        Statement::CreateIndex(create) => Box::pin(create_index::execute(session, create)).await,
        Statement::AlterTable(alter) => Box::pin(alter_relation::execute(session, alter)).await,
        Statement::CreateView(create) if create.is_materialized => {
            materialized::create(session, prepared, create).await
        }
        Statement::CreateView(create) => views::create(session, prepared, create).await,
        Statement::Refresh { name, with_data } => {
            materialized::refresh(session, name, *with_data).await
        }
        Statement::CreateSequence { temporary, if_not_exists, name, options } => {
            sequence::create(session, *temporary, *if_not_exists, name, options).await
        }
        Statement::AlterSequence { if_exists, name, options } => {
            sequence::alter(session, *if_exists, name, options).await
        }
        Statement::CreateSchema(create) => create_schema(session, prepared, create).await,
        Statement::RenameSchema { name, to } => rename_schema(session, &name.name, &to.name).await,
        Statement::Drop(statement) => drop::execute(session, statement).await,
        Statement::Comment { object, text } => {
            comment::execute(session, object, text.as_deref()).await
        }
        Statement::Type(statement) => type_statements::execute(session, statement).await,
        Statement::Role(statement) => {
            if let RoleStatement::DropOwned { roles, cascade } = statement.as_ref() {
                drop_objects(session, prepared, roles, *cascade).await?;
            }
            roles::execute(session, statement).await
        }
        Statement::Publication(statement) => publication::execute(session, statement).await,
        Statement::Statistics(statement) => statistics::execute(session, statement).await,
        Statement::Extension(statement) => extension::execute(session, statement).await,
        Statement::Trigger(statement) => trigger::execute(session, statement).await,
        Statement::Rule(statement) => Box::pin(rule::execute(session, statement)).await,
        Statement::EventTrigger(statement) => event_trigger::execute(session, statement).await,
        _ => Err(Report::internal("the statement does not change the schema")),
    }
}
