//! The transaction around a statement: ending an implicit one, and refusing statements that cannot
//! run in the current one.

use catalog::objects::Table;
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::constraints::unique_keys;
use executor::result::StatementResult;
use executor::session::SessionState;
use executor::transaction_control::end_implicit;

use crate::change::object_locks::{lock_claims, outdated};
use crate::change::table_locks::release_locks_of_steps;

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
    if done.is_ok() {
        release_locks_of_steps(session).await;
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

/// 55006 for a table that a query of this session is still using, or whose changed rows wait for
/// a deferred trigger or check.
pub(crate) async fn refuse_pending(
    session: &mut SessionState,
    table: &Table,
    command: &str,
) -> Result<(), Report> {
    refuse_in_use(session, table, command)?;
    let is_pending = |session: &SessionState| session.transaction.has_deferred_of(table.oid);
    if is_pending(session) && (!unique_keys::hold_now(session, table).await? || is_pending(session))
    {
        return Err(in_use(table, command, "it has pending trigger events"));
    }
    Ok(())
}

/// The same for each table that these changes drop.
pub(crate) async fn refuse_pending_drops(
    session: &mut SessionState,
    state: &CatalogState,
    changes: &[Change],
) -> Result<(), Report> {
    for change in changes {
        if let Change::DropTable(oid) = change
            && let Some(table) = state.table(*oid)
        {
            refuse_pending(session, &table, "DROP TABLE").await?;
        }
    }
    Ok(())
}

/// 55006 only for a table that a query is still using, if a command leaves its rows in place.
pub(crate) fn refuse_in_use(
    session: &SessionState,
    table: &Table,
    command: &str,
) -> Result<(), Report> {
    if session.cursors.is_in_use(table.oid) || session.is_writing(table.oid) {
        return Err(in_use(table, command, QUERIES_USE_IT));
    }
    Ok(())
}

/// 55006 for a table whose rows get other keys while a cursor over one of its ancestors has the old
/// ones.
pub(crate) fn refuse_new_keys(session: &SessionState, table: &Table) -> Result<(), Report> {
    match session.cursors.is_updatable_above(table.oid) {
        true => Err(in_use(table, "repartition", QUERIES_USE_IT)),
        false => Ok(()),
    }
}

const QUERIES_USE_IT: &str = "it is being used by active queries in this session";

fn in_use(table: &Table, command: &str, reason: &str) -> Report {
    let message = format!("cannot {command} \"{}\" because {reason}", table.name);
    Report::new(SqlState::OBJECT_IN_USE, message)
}
