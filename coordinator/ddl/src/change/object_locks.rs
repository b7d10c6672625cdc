//! Locks on the objects and names that a change claims ([`catalog::state::claims`]).
//!
//! A statement's claims are known once it has computed its changes, so it locks them at its end. If
//! a transaction that it has waited for has changed any of them, it is undone and runs again.
//!
//! A resource is locked like a table, under a number that no table has, on the worker that keeps
//! the advisory locks. Two resources may map to the same number, which only causes a needless wait.

use std::collections::BTreeSet;

use catalog::state::CatalogState;
use catalog::state::claims::{DROPS, Resource, USES};
use common::error::Report;
use common::ids::{GroupId, RelationId};
use common::sqlstate::SqlState;
use executor::locks::lock_table::lock_at;
pub(crate) use executor::locks::lock_table::outdated;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use txn::advisory_locks::keeper_id;
use txn::schema_changes::SchemaChanges;

use crate::change::table_locks::locked_in;

/// Above the numbers of all relations.
const RESOURCES: u32 = 1 << 31;

/// Locks the claims that a statement has added, and validates them.
pub(crate) async fn lock_claims(
    session: &mut SessionState,
    changes: &SchemaChanges,
) -> Result<(), Report> {
    let (claims, locked) = changes.claims();
    let (added, public) = (claims.since(&locked), session.coordinator.state());
    // Tables come first, as in a statement that locks them before it computes its changes.
    let (rows, added): (Vec<_>, Vec<_>) =
        added.into_iter().partition(|(resource, _)| matches!(resource, Resource::Rows(_)));
    for (resource, mode) in rows {
        lock(session, resource, mode).await?;
    }
    let tables: BTreeSet<_> =
        added.iter().filter_map(|claim| table_lock(&public, *claim)).collect();
    for (storage, group, mode) in tables {
        lock_at(session, group, storage, mode).await?;
    }
    for (resource, mode) in &added {
        lock(session, *resource, *mode).await?;
    }
    if !added.is_empty() {
        session.coordinator.await_committed_changes().await?;
    }
    if !changes.validate_statement() {
        return Err(outdated());
    }
    changes.set_locked(claims);
    Ok(())
}

/// The table lock that goes with a claim. With it, ALTER TABLE waits for the table's users before
/// it blocks their writes, and a drop waits for online builds. All of these lock the table's first
/// group first, so that one is enough.
fn table_lock(
    state: &CatalogState,
    (resource, mode): (Resource, LockMode),
) -> Option<(RelationId, GroupId, LockMode)> {
    let Resource::Object(oid) = resource else { return None };
    let (table, mode) = match mode {
        USES => (oid, LockMode::AccessShare),
        DROPS => {
            (state.index(oid).map_or(oid, |index| index.table), LockMode::ShareUpdateExclusive)
        }
        _ => return None,
    };
    let map = state.partition_map(state.table(table)?.storage)?;
    Some((map.relation, map.partitions.iter().map(|partition| partition.group).min()?, mode))
}

/// Locks a resource until the end of the transaction.
pub(crate) async fn lock(
    session: &mut SessionState,
    resource: Resource,
    mode: LockMode,
) -> Result<(), Report> {
    let number = match resource {
        Resource::Object(oid) => oid.0,
        Resource::Key(hash) => hash as u32,
        Resource::Rows(table) => return locked_in(session, table, mode).await.map(drop),
    };
    // A REVOKE must not depend on a worker. Without one, validation alone finds the conflicts.
    if session.coordinator.state().live_groups().next().is_none() {
        return Ok(());
    }
    let keeper = keeper_id(&session.coordinator)?;
    match lock_at(session, keeper, RelationId(number | RESOURCES), mode).await {
        Err(error) if error.sqlstate == SqlState::CONNECTION_FAILURE => Ok(()),
        locked => locked,
    }
}
