//! Runs a bound statement: chooses the point path or a plan, surrounds it with its triggers and
//! foreign key checks, and retries after a stale partition map.
//!
//! Utility statements go back to the dispatcher, through `StatementRunner`. A future is as large as
//! its largest branch, and is copied at each level, so the branches that a short read does not take
//! are boxed.

use std::sync::Arc;

use binder::bound::BoundStatement;
use common::datum::Datum;
use common::error::Report;
use common::ids::Oid;
use futures::StreamExt;
use futures::future::BoxFuture;

use crate::constraints::foreign_keys;
use crate::locks::for_update;
use crate::point::PointPlan;
use crate::prepared::Prepared;
use crate::read::by_rows::Wanted;
use crate::read::select;
use crate::redaction::redact;
use crate::result::{Rows, StatementResult};
use crate::session::SessionState;
use crate::session::definer::prepare_again;
use crate::stale_map::{self, STALE_ATTEMPTS, is_stale};
use crate::write::{insert, instead_of, modifying_ctes, update_delete};
use crate::{cursors, explain, transaction_control, triggers};

/// Who runs a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Nothing else of its transaction runs meanwhile, so its write may be buffered.
    Client,
    /// Another statement, which may read what it has written.
    Nested,
}

/// Runs a statement. One whose plan met a stale partition map, which no worker carried out, runs
/// again with a newer one.
pub async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
) -> Result<StatementResult, Report> {
    if let Some(denied) = &prepared.denied {
        return Err(Report::clone(denied));
    }
    require_own_writes(session, prepared, origin)?;
    crate::usage::count(session, prepared);
    if prepared.has_consequences {
        return Box::pin(foreign_keys::execute(session, prepared, parameters))
            .await
            .map_err(|error| redact(session, prepared, error));
    }
    let mut current = Arc::clone(prepared);
    let before = session.transaction.mark();
    for _ in 0..STALE_ATTEMPTS {
        let done = match execute_once(session, &current, &parameters, origin).await {
            Ok(result) => begun(result).await,
            Err(error) => Err(error),
        };
        match done {
            Err(error) if is_stale(&error) => {
                Box::pin(stale_map::pause(&session.coordinator, current.view.state().version()))
                    .await;
                // One worker may have carried out its part where another refused.
                Box::pin(session.transaction.undo(&before)).await?;
                current = prepare_again(session, &current)?;
                require_own_writes(session, &current, origin)?;
                if current.has_consequences {
                    return Box::pin(foreign_keys::execute(session, &current, parameters)).await;
                }
            }
            other => return other.map_err(|error| redact(session, &current, error)),
        }
    }
    execute_once(session, &current, &parameters, origin).await
}

/// Refuses a client's statement whose routes no longer lead to the writes of its transaction.
fn require_own_writes(
    session: &mut SessionState,
    prepared: &Prepared,
    origin: Origin,
) -> Result<(), Report> {
    if origin == Origin::Nested || transaction_control::ends_block(&prepared.statement) {
        return Ok(());
    }
    session.transaction.require_unmoved()
}

/// Waits for the first batch of a query: a stale partition map is met before it.
async fn begun(result: StatementResult) -> Result<StatementResult, Report> {
    let StatementResult::Rows { columns, rows: Rows::Batches(mut batches), tag } = result else {
        return Ok(result);
    };
    let first = batches.next().await.transpose()?;
    let rows = Rows::Batches(futures::stream::iter(first.map(Ok)).chain(batches).boxed());
    Ok(StatementResult::Rows { columns, rows, tag })
}

/// Runs a statement without parameters inside of another one.
pub fn execute_inside<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    execute_inside_with(session, prepared, Vec::new())
}

/// The same with parameters.
pub(crate) fn execute_inside_with<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
    parameters: Vec<Datum>,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(execute(session, prepared, parameters, Origin::Nested))
}

/// Runs a statement in an open block, and what its foreign keys demand; again when something of it
/// met a stale partition map.
pub(crate) async fn execute_checked(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: Vec<Datum>,
) -> Result<StatementResult, Report> {
    let mut current = Arc::clone(prepared);
    let (before, deferred) = (session.transaction.mark(), session.transaction.deferred_mark());
    for attempt in 1.. {
        session.statement.row_events.clear();
        session.statement.found_keys.clear();
        match execute_with_consequences(session, &current, &parameters).await {
            Err(error) if is_stale(&error) && attempt < STALE_ATTEMPTS => {
                stale_map::pause(&session.coordinator, current.view.state().version()).await;
                session.transaction.undo(&before).await?;
                session.transaction.forget_deferred(&deferred);
                current = prepare_again(session, &current)?;
            }
            other => return other,
        }
    }
    Err(Report::internal("a statement was given up"))
}

/// Runs a statement, its triggers, and what its foreign keys demand.
async fn execute_with_consequences(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let written = triggers::before_statement(session, &prepared.bound.statement).await?;
    let result = execute_once(session, prepared, parameters, Origin::Nested).await?;
    foreign_keys::check::finish_statement(session).await?;
    triggers::after_statement(session, &written).await?;
    Ok(result)
}

async fn execute_once(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
) -> Result<StatementResult, Report> {
    cursors::statements::check(session, prepared)?;
    session.statement.stamp = prepared.bound.stamps_rows.then(|| session.transaction_stamp());
    // Only the point path looks into the transaction's write buffer.
    let locks_by_plan = !prepared.bound.locking.is_empty()
        && !matches!(prepared.point, Some(PointPlan::LockingSelect(_)));
    session.statement.may_buffer =
        origin == Origin::Client && !locks_by_plan && !prepared.bound.calls_routines;
    if let Some(point) = prepared.point.as_ref().filter(|_| session.statement.may_buffer)
        && let Some(result) = point.execute(session, prepared, parameters).await?
    {
        return Ok(result);
    }
    session.statement.may_buffer = false;
    if !transaction_control::ends_block(&prepared.statement) {
        session.flush().await?;
    }
    if !prepared.bound.locking.is_empty() {
        return Box::pin(for_update::execute(session, prepared, parameters)).await;
    }
    execute_bound(session, prepared, parameters).await
}

/// Runs a statement whose locking queries have run.
pub(crate) async fn execute_bound(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if let Some(point) = &prepared.point
        && let Some(result) = point.execute(session, prepared, parameters).await?
    {
        return Ok(result);
    }
    if let (BoundStatement::Query { query, .. }, false) =
        (&prepared.bound.statement, session.wants_batches)
    {
        return select::execute(session, prepared, query, parameters, Wanted::Rows).await;
    }
    Box::pin(execute_by_plan(session, prepared, &prepared.bound.statement, parameters)).await
}

fn is_declaratively_partitioned(prepared: &Prepared, table: Oid) -> bool {
    prepared.view.state().table(table).is_some_and(|table| table.is_declaratively_partitioned())
}

/// Runs a statement the general way.
pub(crate) async fn execute_by_plan(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    statement: &BoundStatement,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    if let Some((view, change)) = instead_of::of(prepared, statement) {
        return Box::pin(change.run(session, prepared, &view, parameters)).await;
    }
    match statement {
        BoundStatement::Query { query: bound, .. } => {
            select::execute(session, prepared, bound, parameters, Wanted::Batches).await
        }
        // The rows of several tables collide.
        BoundStatement::Insert(bound)
            if bound.on_conflict.is_some()
                && is_declaratively_partitioned(prepared, bound.target) =>
        {
            Box::pin(modifying_ctes::execute(session, prepared, &[], statement, parameters)).await
        }
        BoundStatement::Insert(bound) => {
            Box::pin(insert::execute(session, prepared, bound, parameters)).await
        }
        BoundStatement::Update(bound) => {
            update_delete::update(session, prepared, bound, parameters).await
        }
        BoundStatement::Delete(bound) => {
            update_delete::delete(session, prepared, bound, parameters).await
        }
        BoundStatement::Merge(_) => {
            Box::pin(modifying_ctes::execute(session, prepared, &[], statement, parameters)).await
        }
        BoundStatement::Parts(bound) => {
            Box::pin(modifying_ctes::execute(
                session,
                prepared,
                &bound.parts,
                &bound.main,
                parameters,
            ))
            .await
        }
        BoundStatement::Explain { analyze, statement, format, .. } => {
            Box::pin(explain::execute(
                session,
                prepared,
                (*analyze, *format),
                statement,
                parameters,
            ))
            .await
        }
        BoundStatement::Cursor(bound) => {
            Box::pin(cursors::statements::execute(session, prepared, bound, parameters)).await
        }
        BoundStatement::Maintenance(_)
        | BoundStatement::Object(_)
        | BoundStatement::Routine(_)
        | BoundStatement::Call(_)
        | BoundStatement::Database(_)
        | BoundStatement::TwoPhase(_)
        | BoundStatement::Utility(_) => {
            Arc::clone(&session.hosts.statements)
                .execute_utility(session, prepared, statement, parameters)
                .await
        }
        BoundStatement::Empty => Ok(StatementResult::Empty),
    }
}
