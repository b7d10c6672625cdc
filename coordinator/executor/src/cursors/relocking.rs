//! A cursor whose locked rows depend on who reads them.
//!
//! Its locking queries have run for its opener, and run again if the first FETCH has other
//! settings. Volatile ones do so only for another role or other custom settings, by which policies
//! tell their users apart. Whether a volatile user-defined function has effects, and so must not be
//! called twice, shows in the [`Effects`] of its first run.

use std::sync::Arc;

use batch::direct::needs_session;
use batch::memory::Reservation;
use batch::memory::batch_sizes::total_bytes;
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use common::ids::Timestamp;
use compiler::bound::{BoundStatement, RowCount};
use datafusion::logical_expr::Expr;
use functions::effects::has_part;
use functions::routines::as_call;
use logical::relation::{Item, Query, Relation};
use logical::{GivenRows, LogicalQuery};
use rpc::worker_api::ReadAt;
use schema::settings::Settings;
use txn::pending_notifications::PendingMark;

use super::lazy_parts::lazy_parts;
use super::statements::declared;
use crate::footprint::is_writing_call;
use crate::locks::for_update::{PURPOSE, filled, locked_rows};
use crate::locks::held_rows::HeldRows;
use crate::prepared::Prepared;
use crate::read::by_rows::{ByRows, Wanted};
use crate::read::select::with_transition_tables;
use crate::session::SessionState;

/// See the module.
pub(crate) struct Relocking {
    declare: Arc<Prepared>,
    /// What each locking query has locked.
    held: Vec<HeldRows>,
    is_volatile: bool,
    /// The cursor's plan without those rows; `None` if its locking queries can run only once.
    plan: Option<LogicalQuery>,
}

/// What a session has done so far, apart from taking its transaction's locks.
pub(crate) struct Effects {
    counts: Counts,
    settings: Settings,
}

#[derive(PartialEq)]
struct Counts {
    written: Timestamp,
    schema_changes: usize,
    notifications: PendingMark,
    pending_settings: usize,
    outside_transaction: u64,
    sequence_draws: u64,
    cursors: usize,
    cursor_moves: u64,
}

impl Effects {
    pub(crate) async fn of(session: &mut SessionState) -> Result<Self, Report> {
        session.flush().await?;
        let own = session.reading(session.state().version(), ReadAt::Newest).own;
        let cursors = session.cursors.all();
        let counts = Counts {
            written: own.map(|own| own.writes.up_to).unwrap_or_default(),
            schema_changes: session.schema_changes.as_ref().map_or(0, |changes| changes.len()),
            notifications: session.notifications.mark(),
            pending_settings: session.set_by_functions.lock().len(),
            outside_transaction: session.connected.effects.count(),
            sequence_draws: session.sequences.draws(),
            cursors: cursors.len(),
            cursor_moves: cursors.iter().map(|cursor| cursor.moves()).sum(),
        };
        Ok(Self { counts, settings: session.settings.clone() })
    }

    /// Whether the session has done more since.
    pub(crate) async fn have_grown(&self, session: &mut SessionState) -> Result<bool, Report> {
        let now = Self::of(session).await?;
        Ok(now.counts != self.counts || !now.settings.is_like(&self.settings))
    }
}

impl Relocking {
    /// `None` for a DECLARE that locks the same rows for every reader.
    pub(crate) fn of(
        session: &SessionState,
        declare: &Arc<Prepared>,
        held: Vec<HeldRows>,
        had_effects: bool,
    ) -> Option<Self> {
        let BoundStatement::Query { query } = &declared(declare)?.statement else { return None };
        let queries = &declare.bound.locking;
        let is_called = queries.iter().any(|it| it.called_with.is_some());
        let counts = || queries.iter().flat_map(|it| it.limit.iter().chain(&it.offset));
        let plans = || {
            let of_counts = counts().filter_map(|count| match count {
                RowCount::Query(plan) => Some(plan),
                RowCount::Value(_) => None,
            });
            queries
                .iter()
                .map(|it| &it.plan)
                .chain(of_counts)
                .chain(is_called.then_some(&query.plan))
        };
        let is_volatile =
            is_called || had_effects || plans().any(|plan| is_volatile(declare, plan));
        let depends = |plan: &LogicalQuery| match is_volatile {
            true => asks_for_identity(declare, plan.query()),
            false => depends_on_session(session, declare, plan),
        };
        let reads = |part: &Expr| match part {
            Expr::ScalarFunction(call) if !is_volatile => needs_session(&call.func),
            _ => reads_identity(part),
        };
        let asks = |count: &RowCount| matches!(count, RowCount::Value(it) if has_part(it, reads));
        if !plans().any(depends) && !counts().any(asks) {
            return None;
        }
        let repeats =
            !is_called && !had_effects && !plans().any(|it| it.query().has_part(is_writing_call));
        let plan = repeats.then(|| with_transition_tables(session, &query.plan).into_owned());
        Some(Self { declare: Arc::clone(declare), held, is_volatile, plan })
    }

    /// Whether PostgreSQL's locking queries would give a later FETCH the rows of its own reader.
    pub(super) fn asks_later_readers(&self) -> bool {
        let state = self.declare.view.state();
        self.declare.bound.locking.iter().any(|it| {
            it.called_with.is_some()
                || asks_for_identity(&self.declare, &lazy_parts(state, it.plan.query()))
        })
    }

    /// Whether the opener's rows will not do for this reader.
    pub(super) fn is_due(&self, opener: &Settings, reader: &Settings) -> bool {
        if self.is_volatile { !reader.has_identity_of(opener) } else { !reader.is_like(opener) }
    }

    /// Locks the rows of the present reader, and gives them to the cursor's plan.
    pub(super) async fn plan(
        &mut self,
        session: &mut SessionState,
        cursor: &str,
        parameters: &[Datum],
    ) -> Result<LogicalQuery, Report> {
        let plan = self.plan.as_ref().ok_or_else(cannot_run_again)?;
        let effects = Effects::of(session).await?;
        let mut results: Vec<GivenRows> = Vec::new();
        let memory = Reservation::new(PURPOSE);
        for (query, held) in self.declare.bound.locking.iter().zip(&mut self.held) {
            let earlier = held.count();
            let rows = locked_rows(session, &self.declare, query, parameters, &results, Some(held))
                .await?;
            memory.grow(rows.iter().map(total_bytes).sum())?;
            // The rows must not outlive their locks.
            if held.count() > earlier {
                session.cursors.give_to_level(cursor, session.transaction.savepoints());
            }
            results.push(rows.into());
        }
        // The search for free rows may have called a function twice for one row.
        if effects.have_grown(session).await? {
            return Err(cannot_run_again());
        }
        Ok(filled(plan, &results))
    }
}

fn cannot_run_again() -> Report {
    Report::unsupported(
        "a change of the role or of a custom setting under a cursor that locks rows with a \
         volatile condition or in a correlated subquery",
    )
}

/// Whether another role or other settings may give a plan other rows.
pub(super) fn depends_on_session(
    session: &SessionState,
    prepared: &Prepared,
    plan: &LogicalQuery,
) -> bool {
    prepared.bound.calls_routines
        || reads_system_view(plan.query())
        || ByRows::of(session, prepared, plan, (&[], &[]), Wanted::Deferred).reads_session()
}

fn reads_system_view(query: &Query) -> bool {
    query.relations().any(|relation| {
        matches!(relation, Relation::Join(block)
            if block.items.iter().any(|item| matches!(item, Item::System(_))))
    })
}

/// Whether a plan calls a volatile function.
pub(super) fn is_volatile(prepared: &Prepared, plan: &LogicalQuery) -> bool {
    plan.query().has_part(|part| match as_call(part) {
        Some(_) => volatility(prepared, part) == Some(Volatility::Volatile),
        None => part.is_volatile_node() && !functions::is_required_row(part),
    })
}

/// Whether a plan may look at the role or at a setting. It does not show the functions of a
/// user-defined aggregate, so any such aggregate in its statement counts.
pub(super) fn asks_for_identity(prepared: &Prepared, query: &Query) -> bool {
    asks_outside_volatile_calls(prepared, query)
        || query.has_part(|part| volatility(prepared, part) == Some(Volatility::Volatile))
}

/// The same, apart from what the bodies of volatile functions do.
pub(super) fn asks_outside_volatile_calls(prepared: &Prepared, query: &Query) -> bool {
    let state = prepared.view.state();
    let mut routines =
        prepared.bound.accesses.routines.iter().filter_map(|oid| state.routine(*oid));
    routines.any(|routine| routine.aggregate.is_some())
        || reads_system_view(query)
        || query.has_part(|part| match volatility(prepared, part) {
            Some(volatility) => volatility == Volatility::Stable,
            None => reads_identity(part),
        })
}

fn reads_identity(expr: &Expr) -> bool {
    const NAMES: [&str; 8] = [
        "current_role",
        "current_setting",
        "current_user",
        "getpgusername",
        "pg_has_role",
        "row_security_active",
        "session_user",
        "user",
    ];
    functions::described_call(expr).is_some_and(|call| {
        NAMES.contains(&call.name)
            || call.name.starts_with("has_") && call.name.ends_with("_privilege")
    })
}

/// The volatility of a user-defined function that an expression calls.
fn volatility(prepared: &Prepared, call: &Expr) -> Option<Volatility> {
    prepared.view.state().routine(as_call(call)?.invocation.oid).map(|it| it.volatility)
}
