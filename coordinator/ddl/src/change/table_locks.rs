//! Locking a table until the end of the transaction, and reading its definition once the lock is
//! held.

use std::sync::Arc;

use catalog::objects::Table;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::locks::lock_table::lock_table;
use executor::session::SessionState;
use rpc::worker_api::LockMode;

use crate::change::proposal::{ATTEMPTS_MAX, too_many_attempts};

/// A table that is to be changed, locked against all others until the end of the transaction.
pub(crate) async fn locked(session: &mut SessionState, oid: Oid) -> Result<Arc<Table>, Report> {
    locked_as(session, oid, LockMode::AccessExclusive).await
}

/// The same in any mode.
pub(crate) async fn locked_as(
    session: &mut SessionState,
    oid: Oid,
    mode: LockMode,
) -> Result<Arc<Table>, Report> {
    let table = locked_in(session, oid, mode).await?;
    table.ok_or_else(|| Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile"))
}

/// A table as it is once it is locked until the end of the transaction; `None` when it has gone.
pub(crate) async fn locked_in(
    session: &mut SessionState,
    oid: Oid,
    mode: LockMode,
) -> Result<Option<Arc<Table>>, Report> {
    for _ in 0..ATTEMPTS_MAX {
        let state = session.state();
        let Some(table) = state.table(oid) else { return Ok(None) };
        if session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(&table)) {
            return Ok(Some(table));
        }
        lock_table(session, &state, &table, mode).await?;
        // The transaction that was waited for may have moved the rows to other storage.
        if let Some(now) = session.state().table(oid).filter(|now| now.storage == table.storage) {
            return Ok(Some(now));
        }
    }
    Err(too_many_attempts())
}
