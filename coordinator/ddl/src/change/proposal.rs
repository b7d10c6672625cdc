//! Proposing catalog changes.
//!
//! A proposal names the catalog version that it was computed from. If that is no longer the newest,
//! the statement computes its changes again, at most [`ATTEMPTS_MAX`] times.

use catalog::objects::{PartitionMap, Table};
use catalog::state::changes::Change;
use catalog::state::{CatalogState, check_proposed_types};
use common::error::Report;
use common::ids::{CatalogVersion, Oid};
use common::sqlstate::SqlState;
use executor::session::SessionState;

use crate::lookup::context::DdlContext;
use crate::permissions::new_objects::with_owners;
use crate::permissions::type_usage;

/// How often a statement begins again when the catalog changes under it.
pub(crate) const ATTEMPTS_MAX: usize = 1_000;

/// Proposes changes, or adds them to those of the open transaction; `None` when the catalog had
/// moved on and the statement must look again.
pub(crate) async fn propose(
    session: &SessionState,
    base: CatalogVersion,
    changes: &[Change],
) -> Result<Option<CatalogVersion>, Report> {
    check_proposed_types(changes)?;
    type_usage::check(session, &session.state(), changes)?;
    let changes = with_owners(session, &session.state(), changes);
    if let Some(own) = &session.schema_changes {
        return own.add(base, &changes).await;
    }
    match session.coordinator.propose(base, &changes).await {
        Ok(version) => {
            session.connected.effects.note();
            Ok(Some(version))
        }
        Err(error) if error.retryable => {
            session.coordinator.await_next_version(base, error).await.map(|()| None)
        }
        Err(error) => Err(error),
    }
}

/// Proposes changes that hold whatever else has changed in the catalog, because what they concern
/// is locked.
pub(crate) async fn propose_now(session: &SessionState, changes: &[Change]) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let base = session.state().version();
        if propose(session, base, changes).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// Changes a table's definition; the whole step again when the catalog has moved on.
pub(crate) async fn redefine(
    session: &SessionState,
    oid: Oid,
    mut step: impl FnMut(&mut Table, &DdlContext) -> Result<Vec<Change>, Report>,
) -> Result<(), Report> {
    for _ in 0..ATTEMPTS_MAX {
        let context = DdlContext::of(session);
        let table = context.state.table(oid).ok_or_else(|| {
            Report::new(SqlState::UNDEFINED_TABLE, "the table was dropped meanwhile")
        })?;
        let mut table = Table::clone(&table);
        let more = step(&mut table, &context)?;
        let epochs = with_next_epochs(&context.state, &table)?;
        let mut changes = vec![Change::AlterTable(table), Change::PutPartitionMap(epochs)];
        changes.extend(more);
        if propose(session, context.state.version(), &changes).await?.is_some() {
            return Ok(());
        }
    }
    Err(too_many_attempts())
}

/// The table's map with all epochs risen: what was planned on the old one is refused.
pub(crate) fn with_next_epochs(
    state: &CatalogState,
    table: &Table,
) -> Result<PartitionMap, Report> {
    let map = state
        .partition_map(table.storage)
        .ok_or_else(|| Report::internal("a table has no partition map"))?;
    let mut map = PartitionMap::clone(&map);
    map.raise_epochs();
    Ok(map)
}

pub(crate) fn too_many_attempts() -> Report {
    Report::new(SqlState::SERIALIZATION_FAILURE, "the schema kept changing while the statement ran")
}
