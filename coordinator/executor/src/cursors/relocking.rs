//! A cursor whose locked rows depend on who reads them.
//!
//! Its locking queries have run for its opener. They run again if the first FETCH has another role
//! or other custom settings, by which policies tell their users apart.

use std::sync::Arc;

use catalog::objects::routines::Volatility;
use common::datum::Datum;
use common::error::Report;
use compiler::bound::BoundStatement;
use datafusion::logical_expr::Expr;
use functions::routines::as_call;
use logical::LogicalQuery;

use super::statements::declared;
use crate::locks::for_update::with_locked_rows;
use crate::prepared::Prepared;
use crate::read::select::with_transition_tables;
use crate::session::SessionState;

/// See the module.
pub(super) struct Relocking {
    declare: Arc<Prepared>,
    /// The cursor's plan without the locked rows; `None` if its locking queries can run only once.
    plan: Option<LogicalQuery>,
}

impl Relocking {
    /// `None` for a DECLARE that locks no rows, or the same ones for every reader.
    pub(super) fn of(session: &SessionState, declare: &Arc<Prepared>) -> Option<Self> {
        let BoundStatement::Query { query } = &declared(declare)?.statement else { return None };
        let queries = &declare.bound.locking;
        let is_called = queries.iter().any(|it| it.called_with.is_some());
        let plans = || queries.iter().map(|it| &it.plan).chain(is_called.then_some(&query.plan));
        if !plans().any(|plan| asks_for_identity(declare, plan)) {
            return None;
        }
        let repeats = !is_called && !plans().any(|plan| is_volatile(declare, plan));
        let plan = repeats.then(|| with_transition_tables(session, &query.plan).into_owned());
        Some(Self { declare: Arc::clone(declare), plan })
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
        // The rows must not outlive their locks.
        session.cursors.give_to_level(cursor, session.transaction.savepoints());
        with_locked_rows(session, &self.declare, plan, parameters).await
    }
}

/// Whether a plan calls a function that may have effects.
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
    plan.query().has_part(|part| match volatility(prepared, part) {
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
