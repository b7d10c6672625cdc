//! The transaction around a statement: ending an implicit one, and refusing statements that cannot
//! run in the current one.

use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::transaction_control::end_implicit;

use crate::change::object_locks::{lock_claims, outdated};

/// Ends a statement: locks what it has claimed, and ends its transaction if it stands alone.
pub(crate) async fn end_alone(
    session: &mut SessionState,
    is_alone: bool,
    done: Result<StatementResult, Report>,
) -> Result<StatementResult, Report> {
    let changes = session.schema_changes.clone();
    let is_outdated = || changes.as_ref().is_some_and(|changes| !changes.validate_statement());
    let done = match (done, &changes) {
        (Ok(done), Some(changes)) => Box::pin(lock_claims(session, changes)).await.map(|()| done),
        (Err(error), _) if is_outdated() && !is_interruption(&error) => Err(outdated()),
        (done, _) => done,
    };
    if !is_alone {
        return done;
    }
    let ended = end_implicit(session, done.is_ok()).await.map_err(|error| {
        let is_conflict = error.sqlstate == SqlState::SERIALIZATION_FAILURE && is_outdated();
        if is_conflict { outdated() } else { error }
    });
    done.and_then(|done| ended.map(|()| done))
}

fn is_interruption(error: &Report) -> bool {
    matches!(
        error.sqlstate,
        SqlState::QUERY_CANCELED | SqlState::LOCK_NOT_AVAILABLE | SqlState::DEADLOCK_DETECTED
    )
}

/// 25001 for what cannot be undone.
pub(crate) fn refuse_in_block(session: &SessionState, command: &str) -> Result<(), Report> {
    let refused = |position: &str| {
        Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, format!("{command} cannot {position}")))
    };
    if session.calls.is_running() {
        return refused("be executed from a function");
    }
    if session.transaction.is_begun() { refused("run inside a transaction block") } else { Ok(()) }
}

/// 55006 for a table whose constraints' triggers or foreign keys have yet to look at rows of this
/// transaction.
pub(crate) fn refuse_pending(
    session: &SessionState,
    table: &Table,
    command: &str,
) -> Result<(), Report> {
    if !session.transaction.has_deferred_of(table.oid) {
        return Ok(());
    }
    let message =
        format!("cannot {command} \"{}\" because it has pending trigger events", table.name);
    Err(Report::new(SqlState::OBJECT_IN_USE, message))
}
