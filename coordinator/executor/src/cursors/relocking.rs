//! A cursor whose locked rows depend on who reads them.
//!
//! Its locking queries have run for its opener, and run again if the first FETCH has other
//! settings. Volatile ones do so only for another role or other custom settings, by which policies
//! tell their users apart.

use std::sync::Arc;

use arrow::array::RecordBatch;
use batch::memory::Reservation;
use batch::memory::batch_sizes::total_bytes;
use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::{BoundLocking, BoundStatement, ROW_IDENTITY};
use datafusion::logical_expr::Expr;
use functions::routines::as_call;
use logical::relation::{Item, Relation};
use logical::{GivenRows, LogicalQuery};
use schema::settings::Settings;

use super::statements::declared;
use crate::footprint::is_writing_call;
use crate::locks::for_update::{HeldRows, PURPOSE, filled, locked_rows};
use crate::prepared::Prepared;
use crate::read::by_rows::{ByRows, Wanted};
use crate::read::parts::Part;
use crate::read::select::with_transition_tables;
use crate::session::SessionState;

/// See the module.
pub(crate) struct Relocking {
    declare: Arc<Prepared>,
    /// The opener's rows of each locking query.
    locked: Vec<Vec<RecordBatch>>,
    is_volatile: bool,
    /// The cursor's plan without those rows; `None` if its locking queries can run only once.
    plan: Option<LogicalQuery>,
}

impl Relocking {
    /// `None` for a DECLARE that locks the same rows for every reader.
    pub(crate) fn of(
        session: &SessionState,
        declare: &Arc<Prepared>,
        locked: Vec<Vec<RecordBatch>>,
    ) -> Option<Self> {
        let BoundStatement::Query { query } = &declared(declare)?.statement else { return None };
        let queries = &declare.bound.locking;
        let is_called = queries.iter().any(|it| it.called_with.is_some());
        let plans = || queries.iter().map(|it| &it.plan).chain(is_called.then_some(&query.plan));
        let is_volatile = is_called || plans().any(|plan| is_volatile(declare, plan));
        let depends = |plan: &LogicalQuery| match is_volatile {
            true => asks_for_identity(declare, plan),
            false => depends_on_session(session, declare, plan),
        };
        if !plans().any(depends) {
            return None;
        }
        let repeats = !is_called && !plans().any(|plan| has_effects(declare, plan));
        let plan = repeats.then(|| with_transition_tables(session, &query.plan).into_owned());
        Some(Self { declare: Arc::clone(declare), locked, is_volatile, plan })
    }

    /// Whether the opener's rows will not do for this reader.
    pub(super) fn is_due(&self, opener: &Settings, reader: &Settings) -> bool {
        if self.is_volatile { !reader.has_identity_of(opener) } else { !reader.is_like(opener) }
    }

    /// Locks the rows of the present reader, and gives them to the cursor's plan.
    pub(super) async fn plan(
        &self,
        session: &mut SessionState,
        cursor: &str,
        parameters: &[Datum],
    ) -> Result<LogicalQuery, Report> {
        let plan = self.plan.as_ref().ok_or_else(|| {
            Report::unsupported(
                "a change of the role or of a custom setting under a cursor that locks rows with a \
                 volatile condition or in a correlated subquery",
            )
        })?;
        let mut results: Vec<GivenRows> = Vec::new();
        let memory = Reservation::new(PURPOSE);
        for (query, earlier) in self.declare.bound.locking.iter().zip(&self.locked) {
            let held = held_rows(query, earlier)?;
            let rows =
                locked_rows(session, &self.declare, query, parameters, &results, Some(&held))
                    .await?;
            memory.grow(rows.iter().map(total_bytes).sum())?;
            // The rows must not outlive their locks.
            if !held_rows(query, &rows)?.is_subset(&held) {
                session.cursors.give_to_level(cursor, session.transaction.savepoints());
            }
            results.push(rows.into());
        }
        Ok(filled(plan, &results))
    }
}

fn held_rows(query: &BoundLocking, batches: &[RecordBatch]) -> Result<HeldRows, Report> {
    let mut held = HeldRows::new();
    for part in batches.iter().cloned().map(Part::Batch) {
        for lock in 0..query.locks.len() {
            for row in 0..part.len() {
                let identity = part.identity(row, query.types.len() + ROW_IDENTITY * lock)?;
                held.extend(identity.map(|(table, key, _)| (lock, table, key)));
            }
        }
    }
    Ok(held)
}

/// Whether another role or other settings may give a plan other rows.
pub(super) fn depends_on_session(
    session: &SessionState,
    prepared: &Prepared,
    plan: &LogicalQuery,
) -> bool {
    prepared.bound.calls_routines
        || reads_system_view(plan)
        || ByRows::of(session, prepared, plan, (&[], &[]), Wanted::Deferred).reads_session()
}

fn reads_system_view(plan: &LogicalQuery) -> bool {
    plan.query().relations().any(|relation| {
        matches!(relation, Relation::Join(block)
            if block.items.iter().any(|item| matches!(item, Item::System(_))))
    })
}

fn has_effects(prepared: &Prepared, plan: &LogicalQuery) -> bool {
    plan.query().has_part(|part| {
        is_writing_call(part) || volatility(prepared, part) == Some(Volatility::Volatile)
    })
}

/// Whether a plan calls a volatile function.
pub(super) fn is_volatile(prepared: &Prepared, plan: &LogicalQuery) -> bool {
    plan.query().has_part(|part| match as_call(part) {
        Some(_) => volatility(prepared, part) == Some(Volatility::Volatile),
        None => part.is_volatile_node() && !functions::is_required_row(part),
    })
}

/// Whether a plan may look at the role or at a setting. A volatile user-defined function counts
/// only beside a policy, because it cannot be called again and so costs the reader an error.
fn asks_for_identity(prepared: &Prepared, plan: &LogicalQuery) -> bool {
    let (state, relations) = (prepared.view.state(), &prepared.bound.accesses.relations);
    let has_policy = relations.iter().any(|it| state.row_security(it.relation).is_enabled);
    reads_system_view(plan)
        || plan.query().has_part(|part| match volatility(prepared, part) {
            Some(Volatility::Immutable) => false,
            Some(Volatility::Stable) => true,
            Some(Volatility::Volatile) => has_policy,
            None => functions::described_call(part).is_some_and(|call| reads_identity(call.name)),
        })
}

fn reads_identity(function: &str) -> bool {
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
    NAMES.contains(&function) || function.starts_with("has_") && function.ends_with("_privilege")
}

/// The volatility of a user-defined function that an expression calls.
fn volatility(prepared: &Prepared, call: &Expr) -> Option<Volatility> {
    prepared.view.state().routine(as_call(call)?.invocation.oid).map(|it| it.volatility)
}
