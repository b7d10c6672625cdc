//! Counts the calls of a bound statement, for `partita.advice`.

use std::sync::OnceLock;
use std::sync::atomic::Ordering;

use binder::bound::BoundStatement;
use rpc::coordinator_api::Shape;
use txn::upkeep::frequent::Calls;

use crate::prepared::Prepared;
use crate::session::SessionState;

/// Where the calls of one binding are counted; `None` for a statement that gives no occasion for advice.
pub(crate) type Usage = OnceLock<Option<Calls>>;

/// Counts a call.
pub(crate) fn count(session: &SessionState, prepared: &Prepared) {
    if let Some(calls) = prepared.usage.get_or_init(|| enter(session, prepared)) {
        calls.fetch_add(1, Ordering::Relaxed);
    }
}

fn enter(session: &SessionState, prepared: &Prepared) -> Option<Calls> {
    let plan = match &prepared.bound.statement {
        _ if prepared.point.is_some() => return None,
        BoundStatement::Query { query, .. } => &query.plan,
        BoundStatement::Update(update) => &update.source,
        BoundStatement::Delete(delete) => &delete.source,
        _ => return None,
    };
    let shape = Some(query::access::shape::of(plan)).filter(|shape| *shape != Shape::default())?;
    Some(session.coordinator.frequent.enter((session.connected.database_oid(), prepared.role), prepared.statement.source(), shape))
}
