//! Queries that lock rows: SELECT … FOR UPDATE, alone or inside of another statement.
//!
//! Each locking query of a statement ([`BoundLocking`]) runs before the statement, innermost first,
//! and its rows are given to the later plans. One pass over a query's rows, in their order: lock
//! the row at its owner, and compare its newest version with the one that the plan saw. The same:
//! the row counts. Gone: it does not. Another one: it may no longer match the condition, or sort
//! differently, so the statement runs again ([`crate::execute::attempt`]). With SKIP LOCKED a
//! changed row is left out as long as there are others, and rows that another transaction holds are
//! never waited for. A row that the statement itself has changed is left out too. A block that
//! keeps its snapshot cannot look again: there a row that has changed or gone fails the statement
//! (40001).
//!
//! Outside of a block the statement runs in a transaction of its own, which holds the locks until
//! it ends.

use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field};
use batch::memory::batch_sizes::total_bytes;
use batch::memory::{Reservation, Spool};
use batch::row_expression::{RowExpression, is_volatile};
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, Timestamp};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use compiler::bound::{BoundLocking, BoundRowLock, BoundStatement, ROW_IDENTITY, RowCount};
use compiler::given_rows::locking_number;
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::expr::Placeholder;
use logical::relation::{Query, Relation};
use logical::slots::slot_of;
use logical::{GivenRows, LogicalQuery};
use rpc::worker_api::{LockMode, LockWait, LockedRow, WaitLimit};
use schema::isolation::concurrent_change;
use schema::target_tree::TargetTree;
use syntax::ast::{LockPolicy, RowLockStrength};

use crate::cursors::relocking::{Effects, Relocking};
use crate::cursors::statements;
use crate::execute::{self, Origin, attempt};
use crate::locks::called_locking::CalledLocking;
use crate::locks::held_rows::HeldRows;
use crate::locks::key_share::has_kept_keys;
use crate::locks::lock_rows::{lock_each_tree_row, lock_first_free};
use crate::point::PointPlan;
use crate::prepared::Prepared;
use crate::read::parts::{Part, identity_types};
use crate::read::select::{run_anew, run_plan, statement_context};
use crate::result::stream::collect_rows;
use crate::result::{Rows, RowsTag, StatementResult};
use crate::session::SessionState;

/// Rows that are locked together when there is no limit.
const ROWS_AT_ONCE: usize = 10_000;
/// What the query of a LIMIT or OFFSET may give: one number.
const COUNT_BYTES_MAX: usize = 1 << 20;
pub(crate) const PURPOSE: &str = "the rows of a locking query";
/// With SKIP LOCKED so many rows are looked at beside those that are wanted, in one pass after the
/// other, before the rest is.
const SPARE: &[usize] = &[0, LOOK_AHEAD, 256];
/// The owner of a few wanted rows passes over so many locked ones by itself.
const LOOK_AHEAD: usize = 8;

/// Runs a statement that has locking queries.
pub(crate) async fn execute(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
) -> Result<StatementResult, Report> {
    if let BoundStatement::Explain { analyze: false, .. } = prepared.bound.statement {
        return Box::pin(explain(session, prepared, parameters)).await;
    }
    session.open_statement_block();
    let result = run(session, prepared, parameters, origin).await?;
    if session.statement.attempt.owns_block { whole(result).await } else { Ok(result) }
}

/// Whether a statement with locking queries reads at one point in time without holding a snapshot:
/// it is one such query, or that gives the key of the one row that it changes.
pub(crate) fn reads_once(prepared: &Prepared) -> bool {
    let [locking] = &prepared.bound.locking[..] else { return false };
    let mut counts = locking.limit.iter().chain(&locking.offset);
    let is_whole = matches!(&prepared.bound.statement,
        BoundStatement::Query { query, .. } if is_scan_of(query.plan.query(), 0));
    let gives_key = prepared.around_locked_value.as_ref().is_some_and(|(around, _)| {
        around.is_by_key() && matches!(around.point, Some(PointPlan::Change(_)))
    });
    (is_whole || gives_key) && counts.all(|count| matches!(count, RowCount::Value(_)))
}

/// EXPLAIN locks nothing: it shows the plan that finds the rows, or the one around them.
async fn explain(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
) -> Result<StatementResult, Report> {
    let mut results: Vec<GivenRows> = Vec::with_capacity(prepared.bound.locking.len());
    let mut statement = prepared.bound.statement.clone();
    for locking in &prepared.bound.locking {
        let plan = filled(&locking.plan, &results);
        results.push(GivenRows::default());
        let plan = match &locking.limit {
            Some(RowCount::Value(count)) => first_rows(&plan, count.clone()),
            Some(RowCount::Query(_)) | None => plan,
        };
        statement.for_each_plan(&mut |shown| {
            if is_scan_of(shown.query(), results.len() - 1) {
                *shown = plan.clone();
            }
            Ok::<_, Report>(())
        })?;
    }
    fill(&mut statement, &results)?;
    let filled = Arc::new(prepared.with_statement(statement));
    Box::pin(execute::execute_bound(session, &filled, parameters)).await
}

/// Whether a query only returns the rows of a locking query.
pub(crate) fn is_scan_of(query: &Query, number: usize) -> bool {
    let Relation::Given { name, slots } = &query.relation else { return false };
    locking_number(name) == Some(number)
        && query.outputs.iter().map(slot_of).eq(slots.iter().copied().map(Some))
}

/// A result all of whose rows are here.
async fn whole(result: StatementResult) -> Result<StatementResult, Report> {
    let StatementResult::Rows { columns, rows: Rows::Batches(stream), tag } = result else {
        return Ok(result);
    };
    Ok(StatementResult::Rows {
        columns,
        rows: Rows::Batches(Spool::collect(stream).await?.into_stream()),
        tag,
    })
}

async fn run(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    parameters: &[Datum],
    origin: Origin,
) -> Result<StatementResult, Report> {
    if let (Some((around, plan)), [locking]) =
        (&prepared.around_locked_value, &prepared.bound.locking[..])
    {
        let query = Locking::new(session, prepared, locking, parameters, &[]).await?;
        let identities = locking.locks.iter().flat_map(|_| identity_types());
        let types: Vec<SqlType> = locking.types.iter().copied().chain(identities).collect();
        let pass = query.run(session, prepared, (plan, Some(&types)), parameters).await?;
        let parts = without_first(pass.parts, query.offset)?;
        let value = parts.first().map(|part| part.cell(0, 0, types[0])).transpose()?;
        let values = [parameters, &[value.unwrap_or(Datum::Null)]].concat();
        let around = Arc::new(Prepared::new(Arc::clone(&prepared.view), Arc::clone(around)));
        return Box::pin(execute::execute_once(session, &around, &values, origin)).await;
    }
    let mut results: Vec<GivenRows> = Vec::with_capacity(prepared.bound.locking.len());
    let effects = match statements::declared(prepared) {
        Some(_) => Some(Box::new(Box::pin(Effects::of(session)).await?)),
        None => None,
    };
    let mut held = Vec::new();
    let memory = Reservation::new(PURPOSE);
    for locking in &prepared.bound.locking {
        held.extend(effects.is_some().then(|| HeldRows::new(locking)));
        let held = held.last_mut();
        let batches = match locking.called_with {
            Some(_) => Vec::new(),
            None => locked_rows(session, prepared, locking, parameters, &results, held).await?,
        };
        memory.grow(batches.iter().map(total_bytes).sum())?;
        if let BoundStatement::Query { query, .. } = &prepared.bound.statement
            && is_scan_of(query.plan.query(), results.len())
        {
            return as_result(prepared, batches);
        }
        results.push(batches.into());
    }
    let mut statement = prepared.bound.statement.clone();
    fill(&mut statement, &results)?;
    let filled = Arc::new(prepared.with_statement(statement));
    let called =
        prepared.bound.locking.iter().any(|locking| locking.called_with.is_some()).then(|| {
            let (prepared, parameters) = (Arc::clone(prepared), parameters.to_vec());
            Box::new(CalledLocking {
                prepared,
                parameters,
                before: results,
                parts: Default::default(),
                known: Default::default(),
            })
        });
    let relocking = match effects {
        Some(effects) => {
            let had_effects = Box::pin(effects.have_grown(session)).await?;
            Relocking::of(session, prepared, held, had_effects)
        }
        None => None,
    };
    let outer = std::mem::replace(&mut session.statement.locking, called);
    let result = match statements::declared(&filled) {
        Some(declare) => {
            Box::pin(statements::declare(session, &filled, declare, parameters, relocking)).await
        }
        None => Box::pin(execute::execute_bound(session, &filled, parameters)).await,
    };
    session.statement.locking = outer;
    result
}

/// The result of a statement that is nothing but its last locking query.
fn as_result(prepared: &Prepared, batches: Vec<RecordBatch>) -> Result<StatementResult, Report> {
    let (shown, mut rows): (Vec<usize>, _) =
        ((0..prepared.columns().len()).collect(), Spool::default());
    for batch in batches.into_iter().filter(|batch| batch.num_rows() > 0) {
        rows.push(batch.project(&shown).map_err(|error| batch::errors::report(&error.into()))?)?;
    }
    Ok(StatementResult::Rows {
        columns: Arc::clone(prepared.columns()),
        rows: Rows::Batches(rows.into_stream()),
        tag: RowsTag::Select,
    })
}

/// Carries out one locking query; `before` has the rows of those that have run. The rows that an
/// earlier run on the same snapshot has `held` count as they are, and this run adds its own.
pub(crate) async fn locked_rows(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    locking: &BoundLocking,
    parameters: &[Datum],
    before: &[GivenRows],
    held: Option<&mut HeldRows>,
) -> Result<Vec<RecordBatch>, Report> {
    let plan = filled(&locking.plan, before);
    let query = Box::pin(Locking::new(session, prepared, locking, parameters, before)).await?;
    let query = Locking { held: held.as_deref(), ..query };
    let counted = counted(locking, &plan, parameters.len());
    let Pass { parts, skipped, .. } =
        Box::pin(query.run(session, prepared, (&counted, None), parameters)).await?;
    let offset = query.offset;
    if let Some(held) = held {
        held.add(&parts, &skipped)?;
    }
    without_first(parts, offset)?.into_iter().map(Part::into_batch).collect()
}

/// Substitutes the rows of the locking queries into a statement.
fn fill(statement: &mut BoundStatement, results: &[GivenRows]) -> Result<(), Report> {
    statement.for_each_plan(&mut |plan| {
        *plan = filled(plan, results);
        Ok(())
    })
}

/// A plan that is given the rows of the locking queries that have run.
pub(crate) fn filled(plan: &LogicalQuery, results: &[GivenRows]) -> LogicalQuery {
    let mut plan = plan.clone();
    plan.give(|name| results.get(locking_number(name)?).cloned());
    plan
}

/// One locking query that is carried out.
struct Locking<'a> {
    locks: Vec<(&'a BoundRowLock, Arc<TargetTree>)>,
    /// Where the first key is among the plan's columns.
    width: usize,
    /// So many rows are passed over, and so many wanted.
    offset: usize,
    wanted: Option<usize>,
    held: Option<&'a HeldRows>,
}

/// What a pass has found.
#[derive(Default)]
struct Pass {
    parts: Vec<Part>,
    /// The rows that a cursor's query has passed over.
    skipped: Vec<Part>,
    count: usize,
    /// A row was locked that is not as the plan saw it.
    has_changed: bool,
    /// So many rows the plan has given.
    seen: usize,
}

impl<'a> Locking<'a> {
    /// `before`: the rows of the locking queries that have run.
    async fn new(
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        bound: &'a BoundLocking,
        parameters: &[Datum],
        before: &[GivenRows],
    ) -> Result<Self, Report> {
        let offset =
            row_count(session, prepared, bound.offset.as_ref(), parameters, before).await?;
        let offset =
            not_negative(&offset, "OFFSET", SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE)?
                .unwrap_or(0);
        let wanted = row_count(session, prepared, bound.limit.as_ref(), parameters, before).await?;
        let wanted = not_negative(&wanted, "LIMIT", SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE)?;
        let target = |lock: &'a BoundRowLock| {
            Ok((lock, session.target_tree(&prepared.view, lock.relation)?))
        };
        let locks = bound.locks.iter().map(target).collect::<Result<_, Report>>()?;
        Ok(Self { locks, width: bound.types.len(), offset, wanted, held: None })
    }

    /// Locks rows until there are enough, with those of the OFFSET. They are in the parts,
    /// followed by their identities. The plan is [`counted`]. It comes with the types of its
    /// columns if values are welcome.
    async fn run(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        plan: (&LogicalQuery, Option<&[SqlType]>),
        parameters: &[Datum],
    ) -> Result<Pass, Report> {
        let total = self.wanted.map_or(usize::MAX, |wanted| wanted.saturating_add(self.offset));
        let skips = self.locks.iter().any(|(lock, _)| lock.policy == LockPolicy::SkipLocked);
        // The calls of a pass have effects, so it reads no spare rows at first, and only a new
        // attempt can take it back.
        let has_effects = prepared.bound.calls_routines && plan.0.query().is_volatile();
        // A cursor's query runs a second time only if its calls can be repeated.
        let needs_attempts = has_effects && !self.held.is_some_and(|held| held.has_run);
        let spare = match (skips, has_effects) {
            (false, _) => &SPARE[..1],
            (true, false) => &SPARE[1..],
            (true, true) => SPARE,
        };
        let done = if needs_attempts { session.statement.attempt.widenings } else { 0 };
        let mut fetches = spare.iter().skip(done).map(|more| total.saturating_add(*more));
        loop {
            let fetch = self.wanted.and(fetches.next());
            let count = fetch.and_then(|fetch| i64::try_from(fetch).ok());
            let values = [parameters, &[count.map_or(Datum::Null, Datum::Int8)]].concat();
            let pass = self.pass(session, prepared, plan, &values, total).await?;
            if pass.has_changed && (!skips || pass.count < total) {
                attempt::row_changed(session, false)?;
            } else if pass.count < total && fetch == Some(pass.seen) {
                // The rows that the plan was allowed to give were not enough: others may be free.
                if !needs_attempts {
                    continue;
                }
                session.statement.attempt.widenings += 1;
                return Err(attempt::void(session));
            }
            return Ok(pass);
        }
    }

    async fn pass(
        &self,
        session: &mut SessionState,
        prepared: &Arc<Prepared>,
        (plan, value_types): (&LogicalQuery, Option<&[SqlType]>),
        parameters: &[Datum],
        total: usize,
    ) -> Result<Pass, Report> {
        let types = [prepared.bound.parameters.as_slice(), &[Scalar::Int8.into()]].concat();
        let mut parts =
            run_anew(session, prepared, plan, (&types, parameters), value_types).await?;
        let mut pass = Pass::default();
        let memory = Reservation::new(PURPOSE);
        while pass.count < total {
            let Some(part) = parts.next().await? else { return Ok(pass) };
            pass.seen += part.len();
            let mut at = 0;
            while at < part.len() && pass.count < total {
                let (start, wanted) = (at, (total - pass.count).min(ROWS_AT_ONCE));
                let keep =
                    self.lock(session, &part, (start, wanted), &mut pass.has_changed).await?;
                at += keep.len();
                if self.held.is_some() && keep.contains(&false) {
                    let skipped =
                        part.kept(start, keep.iter().map(|is_kept| !is_kept).collect())?;
                    if let Part::Batch(batch) = &skipped {
                        memory.grow(total_bytes(batch))?;
                    }
                    pass.skipped.push(skipped);
                }
                if !keep.contains(&true) {
                    continue;
                }
                let kept = part.kept(start, keep)?;
                pass.count += kept.len();
                if let Part::Batch(batch) = &kept {
                    memory.grow(total_bytes(batch))?;
                }
                pass.parts.push(kept);
            }
        }
        Ok(pass)
    }

    /// Locks up to `wanted` rows of a part, from a position on. Returns for each row that it has
    /// passed whether it counts.
    async fn lock(
        &self,
        session: &mut SessionState,
        part: &Part,
        (start, wanted): (usize, usize),
        has_changed: &mut bool,
    ) -> Result<Vec<bool>, Report> {
        // The owner can pass over the locked rows at the head of a queue by itself.
        let may_look_ahead = wanted <= LOOK_AHEAD
            && matches!(&self.locks[..], [(only, _)] if only.policy == LockPolicy::SkipLocked);
        let rows =
            start..part.len().min(start + wanted + if may_look_ahead { LOOK_AHEAD } else { 0 });
        let counts = |row| Ok(!self.held.map_or(Ok(false), |held| held.has_skipped(part, row))?);
        let mut keep = rows.clone().map(counts).collect::<Result<Vec<bool>, Report>>()?;
        let mut passed = wanted;
        let keeps_snapshot = session.transaction.snapshot().is_some();
        let coordinator = Arc::clone(&session.coordinator);
        for (at, (lock, targets)) in self.locks.iter().enumerate() {
            let Candidates { mut asked, seen } =
                self.candidates(session, (part, start), at, &mut keep)?;
            let how = (mode_of(lock.strength), wait_of(lock.policy, session.lock_wait()));
            let transaction = session.transaction.transaction(&coordinator).await?;
            let transaction = transaction
                .ok_or_else(|| Report::internal("rows are locked outside of a transaction"))?;
            let mut updated = Vec::new();
            let mut take = |at: usize, locked: LockedRow| {
                let (row, version) = seen[at];
                match locked {
                    LockedRow::Found(found) if found.version == version => return Ok(()),
                    LockedRow::Found(found) if lock.strength == RowLockStrength::KeyShare => {
                        updated.push((at, found));
                        return Ok(());
                    }
                    LockedRow::Skipped => {}
                    _ if keeps_snapshot => return Err(concurrent_change(false)),
                    LockedRow::Found(_) => *has_changed = true,
                    // A row that is gone may have moved, unless nobody waits for it.
                    LockedRow::Missing => *has_changed |= lock.policy != LockPolicy::SkipLocked,
                }
                keep[row - start] = false;
                Ok(())
            };
            if may_look_ahead
                && asked.len() == rows.len()
                && let Some(answers) =
                    lock_first_free(transaction, targets, &asked, how, wanted).await?
            {
                passed = answers.len();
                answers.into_iter().enumerate().try_for_each(|(at, locked)| take(at, locked))?;
            } else {
                asked.truncate(seen.partition_point(|(row, _)| *row < start + wanted));
                lock_each_tree_row(transaction, targets, &asked, how, take).await?;
            }
            for (at, found) in updated {
                let ((table, key), (row, version)) = (&asked[at], seen[at]);
                let target = &targets.member(*table)?.target;
                if !Box::pin(has_kept_keys(session, target, (key, version), &found)).await? {
                    if keeps_snapshot {
                        return Err(concurrent_change(false));
                    }
                    (keep[row - start], *has_changed) = (false, true);
                }
            }
        }
        keep.truncate(passed);
        Ok(keep)
    }

    /// The rows that one of the locks is to take, of those from `start` on that still count. A row
    /// that the statement itself has changed no longer does.
    fn candidates(
        &self,
        session: &SessionState,
        (part, start): (&Part, usize),
        lock: usize,
        keep: &mut [bool],
    ) -> Result<Candidates, Report> {
        let watch = session.statement.attempt.watch.upgrade();
        let mut found = Candidates::default();
        for (row, counts) in (start..).zip(keep) {
            if *counts
                && let Some((table, key, version)) =
                    part.identity(row, self.width + ROW_IDENTITY * lock)?
                && !self.held.is_some_and(|held| held.contains(&(lock, table, key.clone())))
            {
                let storage = self.locks[lock].1.member(table)?.target.table.storage;
                if watch.as_ref().map_or(Ok(false), |watch| watch.has(storage, &key))? {
                    *counts = false;
                    continue;
                }
                found.asked.push((table, key));
                found.seen.push((row, version));
            }
        }
        Ok(found)
    }
}

/// Rows that are to be locked.
#[derive(Default)]
struct Candidates {
    /// Their tables and keys.
    asked: Vec<(Oid, Bytes)>,
    /// Their positions in the part, and the versions that the plan saw.
    seen: Vec<(usize, Timestamp)>,
}

fn wait_of(policy: LockPolicy, wait: LockWait) -> LockWait {
    match policy {
        LockPolicy::Wait => wait,
        LockPolicy::SkipLocked => wait.with_limit(WaitLimit::Skip),
        LockPolicy::NoWait => wait.with_limit(WaitLimit::No),
    }
}

/// The value of LIMIT or OFFSET; NULL if there is none.
async fn row_count(
    session: &mut SessionState,
    prepared: &Arc<Prepared>,
    count: Option<&RowCount>,
    parameters: &[Datum],
    before: &[GivenRows],
) -> Result<Datum, Report> {
    let (types, ty) = (&prepared.bound.parameters, Scalar::Int8.into());
    match count {
        None => Ok(Datum::Null),
        Some(RowCount::Value(expr)) if let Some(count) = functions::resolve::constant(expr, ty) => {
            Ok(count)
        }
        Some(RowCount::Value(expr)) if is_volatile(expr)? => {
            let lookup = session.catalog_lookup(&prepared.view);
            RowExpression::compile_here(
                expr,
                &[],
                types,
                ty,
                &session.expression_settings(),
                lookup,
            )?
            .evaluate(&[], parameters)
        }
        Some(RowCount::Value(expr)) => {
            RowExpression::compile(expr, &[], types, ty, &session.expression_settings())?
                .evaluate(&[], parameters)
        }
        Some(RowCount::Query(plan)) => {
            let context = statement_context(session, &prepared.view).await?;
            let stream =
                run_plan(session, &context, prepared, &filled(plan, before), parameters).await?;
            Ok(collect_rows(stream, &[ty], COUNT_BYTES_MAX)
                .await?
                .into_iter()
                .flatten()
                .next()
                .unwrap_or(Datum::Null))
        }
    }
}

fn not_negative(count: &Datum, clause: &str, state: SqlState) -> Result<Option<usize>, Report> {
    let Datum::Int8(count) = *count else { return Ok(None) };
    usize::try_from(count)
        .map(Some)
        .map_err(|_| Report::new(state, format!("{clause} must not be negative")))
}

pub(crate) fn mode_of(strength: RowLockStrength) -> LockMode {
    match strength {
        RowLockStrength::KeyShare => LockMode::ForKeyShare,
        RowLockStrength::Share => LockMode::ForShare,
        RowLockStrength::NoKeyUpdate => LockMode::ForNoKeyUpdate,
        RowLockStrength::Update => LockMode::ForUpdate,
    }
}

/// The plan of a locking query. With LIMIT, how many rows it gives is one more parameter after the
/// given number of others, so that it is planned once.
pub(crate) fn counted(
    locking: &BoundLocking,
    plan: &LogicalQuery,
    parameters: usize,
) -> LogicalQuery {
    if locking.limit.is_none() {
        return plan.clone();
    }
    let field = Arc::new(Field::new("", DataType::Int64, true));
    first_rows(
        plan,
        Expr::Placeholder(Placeholder::new_with_field(format!("${}", parameters + 1), Some(field))),
    )
}

fn first_rows(plan: &LogicalQuery, fetch: Expr) -> LogicalQuery {
    let Query { relation, outputs } = plan.query().clone();
    plan.with_query(Query {
        relation: Relation::Limit { input: Box::new(relation), skip: None, fetch: Some(fetch) },
        outputs,
    })
}

/// The rows but the first `offset`.
fn without_first(parts: Vec<Part>, mut offset: usize) -> Result<Vec<Part>, Report> {
    let rest = parts.into_iter().filter_map(|part| {
        let skipped = offset.min(part.len());
        offset -= skipped;
        match part.len() - skipped {
            0 => None,
            _ if skipped == 0 => Some(Ok(part)),
            left => Some(part.kept(skipped, vec![true; left])),
        }
    });
    rest.collect()
}
