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
    let changes = session.schema_changes.clone();
    let own = session.state().table(oid);
    if own.as_ref().is_none_or(|table| changes.as_ref().is_some_and(|it| it.has_made(table))) {
        return Ok(own);
    }
    lock_table(session, oid, mode).await?;
    if let Some(changes) = changes {
        changes.note_read(oid);
    }
    Ok(session.state().table(oid))
}

/// Ends the locks of a statement that has changed the catalog step by step. Each step was checked
/// by the catalog and has taken effect, so the loss of a lock must not fail the statement now.
pub(crate) async fn release_locks_of_steps(session: &mut SessionState) {
    if session.schema_changes.is_none() {
        let version = session.coordinator.cache.current().version();
        session.transaction.release_locks(version).await;
    }
}

/// A table and its partitions.
pub(crate) fn members(state: &CatalogState, table: Oid) -> Vec<Arc<Table>> {
    let found = state.table(table);
    let is_partitioned = found.as_ref().is_some_and(|it| it.is_declaratively_partitioned());
    let partitions = if is_partitioned { state.descendants(table) } else { Vec::new() };
    found.into_iter().chain(partitions).collect()
}

/// Locks a table and its partitions, and returns them, each after its parent. A table's partitions
/// are listed once it is locked, because whoever held it may have added or detached some.
pub(crate) async fn locked_members(
    session: &mut SessionState,
    table: Oid,
    mode: LockMode,
) -> Result<Vec<Arc<Table>>, Report> {
    let (mut oids, mut tables) = (vec![table], Vec::new());
    while let Some(oid) = oids.get(tables.len()).copied() {
        let member = Box::pin(locked_as(session, oid, mode)).await?;
        if member.is_declaratively_partitioned() {
            oids.extend(session.state().children(oid).map(|child| child.oid));
        }
        tables.push(member);
    }
    Ok(tables)
}

/// Locks a table and its partitions, so that their rows stay as a validation finds them.
pub(crate) async fn lock_against_writers(
    session: &mut SessionState,
    table: Oid,
) -> Result<(), Report> {
    locked_members(session, table, LockMode::ShareRowExclusive).await.map(drop)
}
