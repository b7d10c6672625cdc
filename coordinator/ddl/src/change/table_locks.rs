//! Locking a table until the end of the transaction, and reading its definition once the lock is
//! held.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use executor::locks::lock_table::lock_table;
use executor::session::SessionState;
use rpc::worker_api::LockMode;

use crate::change::object_locks::outdated;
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
    let identity = |state: Arc<CatalogState>| {
        state.table(oid).map(|table| (table.schema, table.name.clone(), state.owner(oid)))
    };
    let before = identity(session.state());
    let table = locked_in(session, oid, mode).await?;
    // The statement has resolved the name, and checked the owner, before it waited.
    table.filter(|_| identity(session.state()) == before).ok_or_else(outdated)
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
        session.coordinator.await_committed_changes().await?;
        if let Some(changes) = &session.schema_changes {
            changes.note_read(oid);
        }
        // The transaction that was waited for may have moved the rows to other storage.
        if let Some(now) = session.state().table(oid).filter(|now| now.storage == table.storage) {
            return Ok(Some(now));
        }
    }
    Err(too_many_attempts())
}
