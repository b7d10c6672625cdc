//! The transaction around a statement: ending an implicit one, and refusing statements that cannot
//! run in the current one.

use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::transaction_control::end_implicit;

/// Ends the transaction of a statement by itself.
pub(crate) async fn end_alone(
    session: &mut SessionState,
    is_alone: bool,
    done: Result<StatementResult, Report>,
) -> Result<StatementResult, Report> {
    if !is_alone {
        return done;
    }
    let ended = end_implicit(session, done.is_ok()).await;
    done.and_then(|done| ended.map(|()| done))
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
