//! The statement driver. Every bound statement runs through [`execute`], which
//!
//! 1. opens a block for a statement with triggers or foreign keys, unless there is one;
//! 2. runs it, by the point path or a plan, between its BEFORE triggers and [`end_statement`];
//! 3. undoes it (`start`) and runs it again if it met a row that another transaction has changed
//!    (`attempt`), a stale partition map, a conflicting schema change or a locked table;
//! 4. ends its own block, and redacts the error.
//!
//! Utility statements go back to the dispatcher, through `StatementRunner`. A future is as large as
//! its largest branch, and boxing one copies it. So the branches of short statements are awaited in
//! place, and all others are boxed. So is [`execute`] itself, which other crates call.

pub(crate) mod attempt;
mod start;

use std::sync::Arc;

use catalog::state::changes::Change as CatalogChange;
use common::datum::Datum;
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use compiler::bound::BoundStatement;
use futures::StreamExt;
use futures::future::BoxFuture;
use rpc::error::TABLE_WAITED;
use rpc::locks::LockMode;
use schema::isolation::concurrent_change;
use syntax::statement::Statement;

use self::attempt::{Attempt, AttemptScope};
use self::start::{Locks, StatementStart};
use crate::constraints::foreign_keys;
use crate::locks::{for_update, lock_table};
use crate::point::PointPlan;
use crate::prepared::Prepared;
use crate::read::by_rows::Wanted;
use crate::read::select;
use crate::redaction::{assigned_by, redact};
use crate::result::{Rows, StatementResult};
use crate::session::SessionState;
use crate::session::definer::{check_job, prepare_again};
use crate::stale_map::{self, Routed};
use crate::triggers::Written;
use crate::usage::sampling::SampledCall;
use crate::write::update_delete::Change;
use crate::write::{insert, instead_of, modifying_ctes, rules};
use crate::{cursors, explain, literals, transaction_control, triggers};

/// How often a statement follows rows that others change before it gives up.
const ATTEMPTS_MAX: u32 = 100;
/// So many attempts end at their first changed row. A statement that locks its rows one by one gets
/// only one row further that way.
const SHORT_ATTEMPTS: u32 = 3;
/// How often a statement begins again after a wait for a table's lock. It holds that lock then, but
/// can meet another at a second worker, a partition or a referenced table.
const RESTARTS_MAX: u8 = 3;

/// Who runs a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Origin {
    /// Nothing else of its transaction runs meanwhile, so its write may be buffered.
    Client,
    /// Another statement, which may read what it has written.
    Nested,
}

/// Runs a statement with its triggers and constraints.
pub fn execute<'a>(
    session: &'a mut SessionState,
    prepared: &'a Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
) -> BoxFuture<'a, Result<StatementResult, Report>> {
    Box::pin(async move {
        if let Some(denied) = &prepared.denied {
            return Err(Report::clone(denied));
        }
        check_job(session, &prepared.bound.accesses)?;
        require_own_writes(session, prepared, origin)?;
        cursors::statements::check(session, prepared)?;
        let call = crate::usage::ShapeCall::begin(session, prepared);
        let sampled = session.is_sampled.then(SampledCall::begin);
        let mut statement = Running::new(session, Arc::clone(prepared), parameters, origin);
        let mut result = stale_map::retrying(session, &mut statement).await;
        if let Some(sampled) = sampled {
            sampled.end(&statement.prepared, &statement.parameters);
        }
        if result.is_err() && statement.prepared.has_consequences {
            session.statement.row_events.clear();
        }
        if statement.owns_block {
            let ended = transaction_control::end_implicit(session, result.is_ok()).await;
            result = result.and_then(|result| ended.map(|()| result));
        }
        if let Some(call) = call {
            result = result.map(|result| call.end(result));
        }
        result.map_err(|error| redact(session, error, &assigned_by(&statement.prepared)))
    })
}

/// A statement in its attempts.
struct Running {
    prepared: Arc<Prepared>,
    parameters: Vec<Datum>,
    origin: Origin,
    start: StatementStart,
    /// Whether the transaction block was opened for this statement, and ends with it.
    owns_block: bool,
    /// How often it may still begin again because it has waited for a table's lock.
    restarts_left: u8,
}

impl Running {
    fn new(
        session: &mut SessionState,
        prepared: Arc<Prepared>,
        parameters: Vec<Datum>,
        origin: Origin,
    ) -> Self {
        let owns_block = prepared.has_consequences && session.open_block(true);
        let start = StatementStart::new(session, &prepared);
        let restarts_left = match prepared.bound.statement {
            BoundStatement::Utility(_) | BoundStatement::Call(_) => 0,
            BoundStatement::Cursor(_) if prepared.bound.locking.is_empty() => 0,
            _ => RESTARTS_MAX,
        };
        Self { prepared, parameters, origin, start, owns_block, restarts_left }
    }

    /// Undoes an attempt that has waited for a table's lock.
    ///
    /// A transaction with earlier locks keeps the lock that it has got, because the next holder
    /// might wait for those. Any other gives it up, and locks its written tables at all their
    /// owners in order, as the next holder does. Nobody waits for it meanwhile.
    async fn undo_wait(&mut self, session: &mut SessionState) -> Result<(), Report> {
        txn::commit_phase::end();
        self.restarts_left = self.restarts_left.saturating_sub(1);
        if self.start.follows_locks() {
            self.start.restore(session, Locks::KeepRefused).await?;
        } else {
            self.start.restore(session, Locks::Release).await?;
            let written = self.prepared.bound.statement.written_tables();
            for table in written.flatten().unwrap_or_default() {
                self.owns_block |= session.open_block(true);
                lock_table::lock_where_live(session, table, LockMode::RowExclusive).await?;
            }
        }
        session.coordinator.await_committed_changes().await
    }

    /// Binds the statement to the session's newest schema, after an attempt has been undone.
    fn bind_again(&mut self, session: &mut SessionState) -> Result<(), Report> {
        let has_literals = self.origin == Origin::Client && !session.literals.is_empty();
        let declared = match has_literals {
            true => literals::declared_types(&session.literals),
            false => self.prepared.bound.parameters.iter().copied().map(Some).collect(),
        };
        let again = prepare_again(session, &self.prepared, declared)?;
        if has_literals {
            self.parameters =
                literals::values(session, &session.literals, &again.bound.parameters)?;
        }
        if self.origin == Origin::Client && session.is_described {
            self.prepared.require_columns(again.columns())?;
        }
        self.prepared = again;
        require_own_writes(session, &self.prepared, self.origin)
    }

    /// Undoes a void attempt and makes further ones, until one stands.
    async fn run_again(
        &mut self,
        session: &mut SessionState,
        mut result: Result<StatementResult, Report>,
    ) -> Result<StatementResult, Report> {
        for attempts in 1..ATTEMPTS_MAX {
            let may_repeat = !session.transaction.is_failed()
                && result.as_ref().err().is_none_or(may_follow_from_void_attempt);
            if !session.statement.attempt.is_void || !may_repeat {
                return result;
            }
            self.start.restore(session, Locks::Keep).await?;
            // The new snapshot may have rows in tables that the old binding does not know.
            let matters =
                |all: &[CatalogChange]| all.iter().any(|it| self.prepared.may_read_by(it));
            session.coordinator.await_prepared_changes(matters).await;
            if !session.sees(&self.prepared.view) {
                self.bind_again(session)?;
                if self.prepared.has_consequences {
                    session.open_statement_block();
                }
                self.start.renew(session, &self.prepared);
            }
            let attempt = &mut session.statement.attempt;
            attempt.is_void = false;
            attempt.read_at.take();
            attempt.goes_on = attempts >= SHORT_ATTEMPTS && self.prepared.bound.calls_routines;
            result = run(session, &self.prepared, &self.parameters, self.origin, false).await;
        }
        if session.statement.attempt.is_void { Err(concurrent_change(false)) } else { result }
    }
}

/// Whether an error ends a void attempt, or may come from the rows that this has left out.
fn may_follow_from_void_attempt(error: &Report) -> bool {
    let is_of_rows = matches!(&error.sqlstate.as_str()[..2], "21" | "22" | "23" | "27" | "44");
    !error.retryable && (is_of_rows || error.sqlstate == SqlState::SERIALIZATION_FAILURE)
}

impl Routed for Running {
    type Output = StatementResult;

    fn version(&self, _: &SessionState) -> CatalogVersion {
        self.prepared.view.state().version()
    }

    async fn attempt(&mut self, session: &mut SessionState) -> Result<StatementResult, Report> {
        session.admit_reads(&self.prepared)?;
        let (owns_block, restarts) = (self.owns_block, self.restarts_left > 0);
        let first = Attempt { owns_block, restarts, ..Attempt::default() };
        let outer = std::mem::replace(&mut session.statement.attempt, first);
        let mut result = run(session, &self.prepared, &self.parameters, self.origin, false).await;
        if session.statement.attempt.is_void {
            result = Box::pin(self.run_again(session, result)).await;
        }
        self.owns_block = std::mem::replace(&mut session.statement.attempt, outer).owns_block;
        // A statement that was cancelled has left its own attempt behind.
        session.statement.attempt.restarts &= self.origin == Origin::Nested;
        // It may have waited for a sequence that was dropped with the default that calls it.
        if result.as_ref().is_err_and(|error| error.sqlstate == SqlState::UNDEFINED_TABLE)
            && self.restarts_left > 0
            && !session.transaction.is_failed()
            && !session.sees(&self.prepared.view)
            && !self.start.has_changed_schema(session)
        {
            self.restarts_left -= 1;
            return Err(stale_map::stale());
        }
        result
    }

    async fn reroute(&mut self, session: &mut SessionState, refusal: Report) -> Result<(), Report> {
        let has_waited = refusal.sqlstate == TABLE_WAITED;
        // A statement of one of its functions has failed, and has taken the block's work with it.
        if session.transaction.is_failed() {
            return Err(if has_waited { stale_map::stale() } else { refusal });
        }
        if has_waited {
            self.undo_wait(session).await?;
        } else {
            // One worker may have carried out its part where another refused.
            self.start.restore(session, Locks::Release).await?;
        }
        self.bind_again(session)?;
        // The newer schema may have given its table a trigger or a foreign key.
        self.owns_block |= self.prepared.has_consequences && session.open_block(true);
        self.start = StatementStart::new(session, &self.prepared);
        Ok(())
    }
}

/// One attempt at a statement, with its triggers and constraints.
async fn run(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
    is_step: bool,
) -> Result<StatementResult, Report> {
    let scope = AttemptScope::begin(session, prepared).await?;
    if !prepared.has_consequences {
        let result = execute_once(session, prepared, parameters, origin).await?;
        scope.end(session)?;
        return begun(result).await;
    }
    session.statement.forget_rows(is_step);
    let written = match prepared.has_triggers {
        true => Box::pin(triggers::before_statement(session, &prepared.bound.statement)).await?,
        false => {
            session.statement.assigned.clear();
            Vec::new()
        }
    };
    // Only the check of one new row looks into the transaction's write buffer.
    let insert = prepared.point.as_ref().filter(|it| matches!(it, PointPlan::Insert(_)));
    let origin = if insert.is_some() { origin } else { Origin::Nested };
    let is_own = session.statement.attempt.owns_block;
    let result = execute_in(session, prepared, parameters, origin, is_own).await?;
    let _snapshot = scope.end_before_triggers(session)?;
    if let Some(action) = &mut session.statement.action {
        action.end_step(session.statement.row_events.len());
        return Ok(result);
    }
    if let Some(target) = insert.and_then(PointPlan::target) {
        if foreign_keys::new_row::check(session, prepared, target).await? {
            return Ok(result);
        }
        session.flush().await?;
    }
    session.cursors.note_progress(prepared, true);
    let ended = end_statement(session, &written).await;
    session.cursors.note_progress(prepared, false);
    ended.map(|()| result)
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
    execute(session, prepared, parameters, Origin::Nested)
}

/// One attempt at a step of a statement, with its triggers and constraints. It is the whole
/// statement that runs again.
pub(crate) fn execute_step(
    session: &mut SessionState,
    step: Arc<Prepared>,
    parameters: Vec<Datum>,
) -> BoxFuture<'_, Result<StatementResult, Report>> {
    Box::pin(async move {
        let Attempt { snapshot, watch, .. } = session.statement.attempt.clone();
        let result = run(session, &step, &parameters, Origin::Nested, true).await;
        session.statement.attempt.snapshot = snapshot;
        session.statement.attempt.watch = watch;
        result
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
    if let Some(count) = session.statement.pace.first_rows
        && let Some(result) =
            Box::pin(cursors::paced::first_rows(session, prepared, parameters, count)).await?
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
            let change = Change::update(session, prepared, bound)?;
            Box::pin(change.run(session, prepared, parameters)).await
        }
        BoundStatement::Delete(bound) => {
            let change = Change::delete(session, prepared, bound)?;
            Box::pin(change.run(session, prepared, parameters)).await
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
            cursors::statements::execute(session, prepared, bound, parameters).await
        }
        BoundStatement::Call(_) | BoundStatement::Utility(_) => {
            Arc::clone(&session.hosts.statements)
                .execute_utility(session, prepared, statement, parameters)
                .await
        }
        BoundStatement::Empty => Ok(StatementResult::Empty),
    }
}
