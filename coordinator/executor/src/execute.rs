//! The statement driver. Every bound statement runs through [`execute`], which
//!
//! 1. opens a block for a statement with triggers or foreign keys, unless there is one;
//! 2. runs it, by the point path or a plan, between its BEFORE triggers and [`end_statement`];
//! 3. undoes it and starts again if it met a stale partition map or a conflicting schema change;
//! 4. ends its own block, and redacts the error.
//!
//! Utility statements go back to the dispatcher, through `StatementRunner`. A future is as large as
//! its largest branch, and boxing one copies it. So the branches of short statements are awaited in
//! place, and all others are boxed.

use std::sync::Arc;

use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use compiler::bound::BoundStatement;
use futures::StreamExt;
use futures::future::BoxFuture;
use syntax::statement::Statement;
use txn::deferred::DeferredMark;
use txn::transaction::Mark;

use crate::constraints::foreign_keys;
use crate::locks::for_update;
use crate::point::PointPlan;
use crate::prepared::Prepared;
use crate::read::by_rows::Wanted;
use crate::read::select;
use crate::redaction::{assigned_by, redact};
use crate::result::{Rows, StatementResult};
use crate::session::SessionState;
use crate::session::definer::prepare_again;
use crate::stale_map::{self, Routed};
use crate::triggers::Written;
use crate::usage::sampling::SampledCall;
use crate::write::{insert, instead_of, modifying_ctes, rules, update_delete};
use crate::{cursors, explain, transaction_control, triggers};

/// Who runs a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Nothing else of its transaction runs meanwhile, so its write may be buffered.
    Client,
    /// Another statement, which may read what it has written.
    Nested,
}

/// Runs a statement with its triggers and constraints.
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
    let call = crate::usage::ShapeCall::begin(session, prepared);
    let sampled = session.is_sampled.then(SampledCall::begin);
    let mut statement = Running::new(session, Arc::clone(prepared), parameters, origin);
    let mut result = stale_map::retrying(session, &mut statement).await;
    if let Some(sampled) = sampled {
        sampled.end(&statement.prepared, &statement.parameters);
    }
    if let Some(block) = &statement.block {
        if result.is_err() {
            session.statement.row_events.clear();
        }
        if block.is_own {
            let ended = Box::pin(transaction_control::end_implicit(session, result.is_ok())).await;
            result = result.and_then(|result| ended.map(|()| result));
        }
    }
    if let Some(call) = call {
        result = result.map(|result| call.end(result));
    }
    result.map_err(|error| redact(session, error, &assigned_by(&statement.prepared)))
}

/// A statement in its attempts.
struct Running {
    prepared: Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
    /// The transaction's writes before the statement.
    before: Mark,
    /// How many schema changes and notices there were before it.
    schema_changes: usize,
    notices: usize,
    /// `None` while the statement has neither triggers nor foreign keys.
    block: Option<Block>,
}

/// The transaction block of a statement with triggers or foreign keys.
struct Block {
    /// It was opened for this statement, and ends with it.
    is_own: bool,
    /// Its deferred checks before the statement.
    deferred: DeferredMark,
}

impl Running {
    fn new(
        session: &mut SessionState,
        prepared: Arc<Prepared>,
        parameters: Vec<Datum>,
        origin: Origin,
    ) -> Self {
        let block = Block::for_statement(session, &prepared);
        Self {
            prepared,
            parameters,
            origin,
            before: session.transaction.mark(),
            schema_changes: session.schema_changes.as_ref().map_or(0, |changes| changes.len()),
            notices: session.notices.len(),
            block,
        }
    }

    async fn attempt_in_block(
        &self,
        session: &mut SessionState,
    ) -> Result<StatementResult, Report> {
        session.statement.row_events.clear();
        session.statement.found_keys.clear();
        let written = match self.prepared.has_triggers {
            true => {
                Box::pin(triggers::before_statement(session, &self.prepared.bound.statement))
                    .await?
            }
            false => {
                session.statement.assigned.clear();
                Vec::new()
            }
        };
        // Only the check of one new row looks into the transaction's write buffer.
        let insert = self.prepared.point.as_ref().filter(|it| matches!(it, PointPlan::Insert(_)));
        let origin = if insert.is_some() { self.origin } else { Origin::Nested };
        let is_own = self.block.as_ref().is_some_and(|block| block.is_own);
        let result = execute_in(session, &self.prepared, &self.parameters, origin, is_own).await?;
        if let Some(target) = insert.and_then(PointPlan::target) {
            if foreign_keys::new_row::check(session, &self.prepared, target).await? {
                return Ok(result);
            }
            session.flush().await?;
        }
        end_statement(session, &written).await?;
        Ok(result)
    }
}

impl Block {
    fn for_statement(session: &mut SessionState, prepared: &Prepared) -> Option<Self> {
        prepared.has_consequences.then(|| Self {
            is_own: session.open_block(true),
            deferred: session.transaction.deferred_mark(),
        })
    }
}

impl Routed for Running {
    type Output = StatementResult;

    fn version(&self, _: &SessionState) -> CatalogVersion {
        self.prepared.view.state().version()
    }

    async fn attempt(&mut self, session: &mut SessionState) -> Result<StatementResult, Report> {
        if self.block.is_some() {
            return self.attempt_in_block(session).await;
        }
        let result = execute_once(session, &self.prepared, &self.parameters, self.origin).await?;
        begun(result).await
    }

    async fn reroute(&mut self, session: &mut SessionState, _: Report) -> Result<(), Report> {
        // One worker may have carried out its part where another refused.
        session.transaction.undo(&self.before).await?;
        if let Some(changes) = &session.schema_changes {
            changes.back_to(self.schema_changes).await?;
        }
        session.notices.truncate(self.notices);
        if let Some(block) = &self.block {
            session.transaction.forget_deferred(&block.deferred);
        }
        self.prepared = prepare_again(session, &self.prepared)?;
        require_own_writes(session, &self.prepared, self.origin)?;
        if self.block.is_none() {
            // The newer schema may have given its table a trigger or a foreign key.
            self.block = Block::for_statement(session, &self.prepared);
            self.before = session.transaction.mark();
        }
        Ok(())
    }
}

/// Checks the constraints and fires the AFTER triggers of a statement that has written its rows.
/// COPY, whose rows arrive after [`execute`] has returned, calls it itself.
pub(crate) async fn end_statement(
    session: &mut SessionState,
    written: &[Written],
) -> Result<(), Report> {
    let rounds = foreign_keys::check::finish_statement(session, written).await?;
    if rounds.iter().all(triggers::Round::is_empty) {
        return Ok(());
    }
    Box::pin(triggers::after_statement(session, rounds)).await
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

/// One attempt at a step of a statement, with its triggers and constraints. It is the whole
/// statement that starts again after a stale partition map.
pub(crate) fn execute_step(
    session: &mut SessionState,
    step: Arc<Prepared>,
    parameters: Vec<Datum>,
) -> BoxFuture<'_, Result<StatementResult, Report>> {
    Box::pin(async move {
        Running::new(session, step, parameters, Origin::Nested).attempt(session).await
    })
}

/// One attempt at a statement, without its triggers and constraints.
pub(crate) fn execute_once(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
) -> impl Future<Output = Result<StatementResult, Report>> {
    execute_in(session, prepared, parameters, origin, false)
}

/// The same in a block that may have been opened for it alone.
async fn execute_in(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
    is_own_block: bool,
) -> Result<StatementResult, Report> {
    cursors::statements::check(session, prepared)?;
    session.statement.stamp = prepared.bound.stamps_rows.then(|| session.transaction_stamp());
    // Only the point path looks into the transaction's write buffer.
    let locks_by_plan = !prepared.bound.locking.is_empty()
        && !matches!(prepared.point, Some(PointPlan::LockingSelect(_)));
    session.statement.may_buffer =
        origin == Origin::Client && !locks_by_plan && !prepared.bound.calls_routines;
    session.statement.may_commit = session.statement.may_buffer && is_own_block;
    if let Some(point) = prepared.point.as_ref().filter(|_| session.statement.may_buffer)
        && let Some(result) = point.execute(session, prepared, parameters).await?
    {
        return Ok(result);
    }
    (session.statement.may_buffer, session.statement.may_commit) = (false, false);
    if !transaction_control::ends_block(&prepared.statement) {
        session.flush().await?;
    }
    if !prepared.bound.locking.is_empty() {
        return Box::pin(for_update::execute(session, prepared, parameters, origin)).await;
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
    if let BoundStatement::Utility(tree) = &prepared.bound.statement
        && let Statement::Transaction(statement) = tree.as_ref()
    {
        return transaction_control::execute(session, statement).await;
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
            Box::pin(select::execute(session, prepared, bound, parameters, Wanted::Deferred)).await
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
            Box::pin(update_delete::update(session, prepared, bound, parameters)).await
        }
        BoundStatement::Delete(bound) => {
            Box::pin(update_delete::delete(session, prepared, bound, parameters)).await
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
        BoundStatement::Rules(bound) => {
            Box::pin(rules::execute(session, prepared, bound, parameters)).await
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
        BoundStatement::Call(_) | BoundStatement::Utility(_) => {
            Arc::clone(&session.hosts.statements)
                .execute_utility(session, prepared, statement, parameters)
                .await
        }
        BoundStatement::Empty => Ok(StatementResult::Empty),
    }
}
