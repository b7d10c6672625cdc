//! A session's temporary tables, and whether the end of its transaction has an ON COMMIT action to
//! run.

use std::sync::Arc;

use catalog::objects::Table;
use common::ids::Oid;

use crate::session::SessionState;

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
