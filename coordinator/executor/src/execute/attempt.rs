//! One attempt at a statement: the snapshot that all its parts read, and why it must run again.
//!
//! A statement finds its rows at a snapshot, and then locks them. Under READ COMMITTED, a row that
//! another transaction has changed in between voids the attempt ([`row_changed`]). The driver then
//! undoes all that the attempt has done ([`super::start`]), and makes another one at a new
//! snapshot. The locks stay, so the rows that were locked cannot change again, and this ends.

use std::sync::{Arc, OnceLock, Weak};

use catalog::objects::routines::Volatility;
use common::error::Report;
use common::ids::{CatalogVersion, Timestamp};
use compiler::bound::BoundStatement;
use parking_lot::Mutex;
use planner::StatementRows;
use rpc::worker_api::{ReadAt, Reading, ReadingTransaction};
use schema::isolation::concurrent_change;
use txn::snapshots::Snapshot;
use txn::transaction::row_watch::RowWatch;
use txn::used_tables::UsedTables;

use crate::cursors::lost_rows;
use crate::footprint::Footprint;
use crate::locks::for_update;
use crate::point::PointPlan;
use crate::prepared::Prepared;
use crate::read::select::read_context;
use crate::session::SessionState;
use crate::write::touched::Touched;

/// The state of the running attempt. Its [`AttemptScope`] owns what it refers to, so a cancelled
/// statement leaves nothing behind.
#[derive(Clone, Default)]
pub(crate) struct Attempt {
    /// Without one, the statement has one plan, which takes its own snapshot if it needs any.
    pub snapshot: Weak<HeldSnapshot>,
    /// What STABLE functions read while the statement itself reads the newest state: in COPY, in a
    /// foreign key's action, and in AFTER triggers.
    pub for_functions: Weak<HeldSnapshot>,
    /// Of a statement that changes or locks rows, and runs user-defined code.
    pub watch: Weak<RowWatch>,
    /// Of a statement that changes or locks rows: what its plans compute once for all of them.
    pub shared: Weak<StatementRows>,
    /// Of a statement of several parts with ON CONFLICT DO UPDATE: the keys that it has written.
    pub new_keys: Weak<Mutex<Touched>>,
    /// Whether the statement must run again.
    pub is_void: bool,
    /// Whether it goes on after a changed row, to lock all others before the next attempt.
    pub goes_on: bool,
    /// Whether an earlier attempt has found that rows must be written one by one to the end.
    pub is_strict: bool,
    /// How many earlier attempts have read too few rows for the limit of a locking query.
    pub widenings: usize,
    /// Whether the transaction block was opened for the statement, and ends with it.
    pub owns_block: bool,
    /// See [`rpc::locks::LockWait::restarts`].
    pub restarts: bool,
    /// See [`rpc::locks::LockWait::read_at`].
    pub read_at: OnceLock<Timestamp>,
}

/// A snapshot, and the transaction's writes that are seen with it.
pub(crate) struct HeldSnapshot {
    pub snapshot: Arc<Snapshot>,
    own: Option<ReadingTransaction>,
    /// What the statement and its STABLE functions have read under it.
    used_tables: Mutex<UsedTables>,
}

/// Keeps the snapshot and the watch of an attempt, until its rows are written. Constraints and
/// AFTER triggers see those rows, so they run after its end.
#[derive(Default)]
pub(super) struct AttemptScope {
    snapshot: Option<Arc<HeldSnapshot>>,
    _watch: Option<Arc<RowWatch>>,
    _shared: Option<Arc<StatementRows>>,
}

impl AttemptScope {
    /// Begins an attempt, before the statement's first trigger fires.
    pub(super) async fn begin(
        session: &mut SessionState,
        prepared: &Prepared,
    ) -> Result<Self, Report> {
        let is_plain =
            session.calls.snapshot.strong_count() == 0 && !needs_snapshot(session, prepared);
        let scope = if is_plain {
            Self::default()
        } else {
            Box::pin(Self::hold(session, prepared)).await?
        };
        let is_utility = matches!(
            prepared.bound.statement,
            BoundStatement::Utility(_) | BoundStatement::Call(_)
        );
        if prepared.point.is_some() || is_utility || only_reads(prepared) {
            return Ok(scope);
        }
        // The steps of a statement with rules share its WITH queries.
        let shared = session.statement.attempt.shared.upgrade().unwrap_or_default();
        session.statement.attempt.shared = Arc::downgrade(&shared);
        Ok(Self { _shared: Some(shared), ..scope })
    }

    async fn hold(session: &mut SessionState, prepared: &Prepared) -> Result<Self, Report> {
        // Only queries share the snapshot of a STABLE function or of a portal.
        if !only_reads(prepared) {
            session.calls.snapshot = Weak::new();
        }
        let of_function = session.calls.snapshot.upgrade();
        let snapshot = match of_function.filter(|_| prepared.footprint() != Footprint::NoRows) {
            Some(shared) => match shared.held.get() {
                Some(held) => Some(Arc::clone(held)),
                None => {
                    let held = take_snapshot(session, prepared).await?;
                    Some(Arc::clone(shared.held.get_or_init(|| held)))
                }
            },
            None if needs_snapshot(session, prepared) => {
                Some(take_snapshot(session, prepared).await?)
            }
            None => None,
        };
        if let Some(held) = &snapshot {
            held.used_tables.lock().admit(&session.coordinator, prepared.read_relations())?;
        }
        let attempt = &mut session.statement.attempt;
        attempt.snapshot = snapshot.as_ref().map(Arc::downgrade).unwrap_or_default();
        attempt.watch = Weak::new();
        if !prepared.bound.accesses.cursors.is_empty() {
            Box::pin(lost_rows::check(session, prepared)).await?;
        }
        Ok(Self { snapshot, _watch: watch_targets(session, prepared).await?, _shared: None })
    }

    /// Ends it. It fails if the statement has gone on after a changed row.
    pub(super) fn end(self, session: &SessionState) -> Result<(), Report> {
        drop(self);
        if session.statement.attempt.is_void { Err(concurrent_change(false)) } else { Ok(()) }
    }

    /// The same, but STABLE functions go on reading its snapshot until the result is dropped.
    pub(super) fn end_before_triggers(
        mut self,
        session: &mut SessionState,
    ) -> Result<Option<Arc<HeldSnapshot>>, Report> {
        let (attempt, snapshot) = (&mut session.statement.attempt, self.snapshot.take());
        attempt.for_functions = std::mem::take(&mut attempt.snapshot);
        self.end(session).map(|()| snapshot)
    }
}

/// Whether a statement neither writes nor locks rows, apart from what its functions do.
pub(crate) fn only_reads(prepared: &Prepared) -> bool {
    let statement = &prepared.bound.statement;
    prepared.bound.locking.is_empty()
        && !matches!(statement, BoundStatement::Call(_))
        && statement.written_tables().is_none()
}

/// Whether triggers or user-defined functions may run while a statement reads its rows.
pub(super) fn runs_code(prepared: &Prepared) -> bool {
    let bound = &prepared.bound;
    let has_plans = match bound.statement {
        BoundStatement::Utility(_) | BoundStatement::Call(_) | BoundStatement::Empty => false,
        BoundStatement::Explain { analyze, .. } => analyze,
        // A query that names no function may have one only in a cast or a domain.
        BoundStatement::Query { .. } | BoundStatement::Cursor(_) => {
            !bound.accesses.routines.is_empty()
        }
        _ => true,
    };
    has_plans && prepared.point.is_none() && (prepared.has_triggers || bound.calls_routines)
}

/// Whether a statement's snapshot must be taken before it starts.
fn needs_snapshot(session: &SessionState, prepared: &Prepared) -> bool {
    runs_code(prepared)
        || has_several_plans(session, prepared)
        || fires_stable_trigger(prepared)
        || lost_rows::needs_snapshot(prepared)
}

/// Whether a statement by key may fire a trigger whose function is not volatile.
fn fires_stable_trigger(prepared: &Prepared) -> bool {
    let target =
        prepared.point.as_ref().filter(|_| prepared.has_triggers).and_then(PointPlan::target);
    let triggers = target.into_iter().flat_map(|target| &target.table.triggers);
    let mut functions =
        triggers.filter_map(|trigger| prepared.view.state().routine(trigger.function));
    functions.any(|function| function.volatility != Volatility::Volatile)
}

/// Whether a statement runs plans that do not share a context, or is a step of one that does.
fn has_several_plans(session: &SessionState, prepared: &Prepared) -> bool {
    session.statement.attempt.snapshot.strong_count() > 0
        || matches!(prepared.bound.statement, BoundStatement::Rules(_))
        || (!prepared.bound.locking.is_empty() && !for_update::reads_once(prepared))
}

/// A step of a statement with rules gets that statement's snapshot, and sees the earlier steps.
pub(crate) async fn take_snapshot(
    session: &mut SessionState,
    prepared: &Prepared,
) -> Result<Arc<HeldSnapshot>, Report> {
    snapshot_in(session, prepared.view.state().version()).await
}

/// Takes the snapshot that STABLE functions read from now on, until the result is dropped.
pub(crate) async fn snapshot_for_functions(
    session: &mut SessionState,
) -> Result<Arc<HeldSnapshot>, Report> {
    let version = session.state().version();
    let held = snapshot_in(session, version).await?;
    session.statement.attempt.for_functions = Arc::downgrade(&held);
    Ok(held)
}

async fn snapshot_in(
    session: &mut SessionState,
    version: CatalogVersion,
) -> Result<Arc<HeldSnapshot>, Report> {
    session.flush().await?;
    let (snapshot, _) = read_context(session, version).await?;
    let own = session.reading(version, ReadAt::Newest).own;
    let used_tables = Mutex::new(UsedTables::new(&session.coordinator));
    Ok(Arc::new(HeldSnapshot { snapshot, own, used_tables }))
}

/// Watches the tables whose existing rows a statement changes or locks, if it runs any code.
async fn watch_targets(
    session: &mut SessionState,
    prepared: &Prepared,
) -> Result<Option<Arc<RowWatch>>, Report> {
    if !runs_code(prepared) {
        return Ok(None);
    }
    let bound = &prepared.bound;
    let mut tables = match &bound.statement {
        BoundStatement::Insert(insert) if insert.on_conflict.is_none() => Vec::new(),
        BoundStatement::Rules(_) => Vec::new(),
        other => other.written_tables().flatten().unwrap_or_default(),
    };
    tables.extend(bound.locking.iter().flat_map(|it| &it.locks).map(|lock| lock.relation));
    let state = prepared.view.state();
    tables.retain(|table| state.table_ref(*table).is_some());
    if tables.is_empty() {
        return Ok(None);
    }
    let trees = tables.into_iter().map(|table| session.target_tree(&prepared.view, table));
    let trees = trees.collect::<Result<_, _>>()?;
    // A locking query may come to a row that an earlier part of its statement has deleted.
    let watch = RowWatch::new(Arc::clone(state), trees, !bound.locking.is_empty());
    begin_watch(session, watch).await.map(Some)
}

/// Makes a watch that of the running statement, until the result is dropped.
pub(crate) async fn begin_watch(
    session: &mut SessionState,
    watch: RowWatch,
) -> Result<Arc<RowWatch>, Report> {
    let watch = Arc::new(watch);
    session.open_statement_block();
    if let Some(transaction) = session.transaction.transaction(&session.coordinator).await? {
        transaction.watch(&watch);
    }
    session.statement.attempt.watch = Arc::downgrade(&watch);
    Ok(watch)
}

/// Reports that another transaction has changed a row between the snapshot and the lock. If this
/// returns, the caller leaves the row out and goes on. The locks must be the block's.
pub(crate) fn row_changed(session: &mut SessionState, is_deleted: bool) -> Result<(), Report> {
    if session.transaction.snapshot().is_some() {
        return Err(concurrent_change(is_deleted));
    }
    let error = void(session);
    if session.statement.attempt.goes_on { Ok(()) } else { Err(error) }
}

/// Voids the attempt. Returns the error that ends it.
pub(crate) fn void(session: &mut SessionState) -> Report {
    session.statement.attempt.is_void = true;
    concurrent_change(false)
}

impl SessionState {
    /// Opens a block that ends with the running statement, unless there is one.
    pub(crate) fn open_statement_block(&mut self) {
        let is_new = self.open_block(true);
        self.statement.attempt.owns_block |= is_new;
    }

    /// Lets a statement read its relations under the block's snapshot; see [`UsedTables::admit`].
    pub(crate) fn admit_reads(&mut self, prepared: &Prepared) -> Result<(), Report> {
        let used = self.transaction.used_tables(&self.coordinator);
        used.map_or(Ok(()), |used| used.admit(&self.coordinator, prepared.read_relations()))
    }

    /// The snapshot of the running statement, if the block or the statement holds one.
    pub(crate) fn held_snapshot(&self) -> Option<Arc<Snapshot>> {
        let own = || self.statement.attempt.snapshot.upgrade();
        self.transaction.snapshot().cloned().or_else(|| Some(Arc::clone(&own()?.snapshot)))
    }

    /// What the reads of the running statement carry: that snapshot, or else the newest state.
    pub(crate) fn statement_reading(&self, version: CatalogVersion) -> Reading {
        let Some(held) = self.statement.attempt.snapshot.upgrade() else {
            return self.reading(version, self.transaction.read_at());
        };
        let at = self.transaction.snapshot().unwrap_or(&held.snapshot).at();
        Reading { own: held.own.clone(), ..self.reading(version, ReadAt::Snapshot(at)) }
    }
}
