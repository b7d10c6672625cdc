//! A session's temporary tables, and whether the end of its transaction has an ON COMMIT action to
//! run.

use std::sync::Arc;

use catalog::objects::Table;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;

use crate::session::SessionState;

/// Fails, and ends the session, if another node has dropped its temporary schema. The names of its
/// temporary tables would otherwise reach the permanent tables that they have hidden.
pub fn require_schema(session: &SessionState) -> Result<(), Report> {
    let exists = |oid| session.coordinator.cache.peek().schema(oid).is_some();
    if session.committed_temporary_schema.is_none_or(exists) {
        return Ok(());
    }
    if !session.connected.connection.is_raised() {
        tracing::warn!(
            session = session.connected.pid,
            "ending a session without its temporary schema"
        );
        session.connected.connection.raise();
    }
    let message = "terminating connection because its temporary objects were lost";
    Err(Report::new(SqlState::ADMIN_SHUTDOWN, message))
}

/// Returns the temporary schema that the session has once its open transaction has committed.
pub(super) fn schema_after_commit(session: &SessionState) -> Option<Oid> {
    match session.temporary_schema.as_ref().filter(|_| session.schema_changes.is_some()) {
        Some(name) => session.state().schema_named(name).map(|schema| schema.oid),
        None => session.committed_temporary_schema,
    }
}

/// Whether a relation is one of the session's temporary ones.
pub fn is_own(session: &SessionState, relation: Oid) -> bool {
    let Some(name) = &session.temporary_schema else { return false };
    let state = session.state();
    let schema =
        state.table(relation).map(|t| t.schema).or_else(|| state.view(relation).map(|v| v.schema));
    schema.is_some() && schema == state.schema_named(name).map(|s| s.oid)
}

/// The session's temporary tables that do something at the end of a transaction.
pub fn tables_of_commit(session: &SessionState) -> Vec<Arc<Table>> {
    let Some(name) = &session.temporary_schema else { return Vec::new() };
    let state = session.state();
    let Some(schema) = state.schema_named(name) else { return Vec::new() };
    state.tables_in(schema.oid).filter(|table| table.on_commit.is_some()).cloned().collect()
}

/// Notes that the transaction has work to do after its commit, when one of the tables that a
/// statement writes requires it; `None`: any.
pub fn note_work(session: &mut SessionState, written: Option<&[Oid]>) {
    session.temporary_work |= match written {
        Some(written) => {
            let state = session.state();
            written.iter().any(|oid| {
                state.table(*oid).is_some_and(|table| table.on_commit.is_some())
                    && is_own(session, *oid)
            })
        }
        None => !tables_of_commit(session).is_empty(),
    };
}
