//! Has all groups of a table copy their rows into a table that the open transaction has created,
//! and then build its indexes. No row passes through the session.
//!
//! The rows are no write intents: nobody else can name the new key spaces, and a rollback drops
//! those. Their version is from before all snapshots that the transaction has or will take.

use std::sync::Arc;

use batch::inverted::is_inverted;
use bytes::Bytes;
use catalog::objects::{Index, IndexScope, IndexState, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Timestamp;
use executor::session::SessionState;
use futures::future::try_join_all;
use rpc::build_api::CopyRows;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use txn::maintenance::owners;

use crate::index::build::{build_in_groups, could_not_create};

/// Whether groups can copy a table. They see neither the transaction's own writes, nor rows in a
/// key space that it has created. And the feed of an asynchronous index would take the new rows for
/// older than its own snapshot, and leave them out.
pub(crate) fn is_possible(session: &SessionState, state: &CatalogState, from: &Table) -> bool {
    state.is_upgraded()
        && session.schema_changes.as_ref().is_some_and(|changes| !changes.has_made(from))
        && !session.transaction.has_written(from.storage)
        && from.mirroring.is_none()
        && state.indexes_of(from).all(|it| it.state == IndexState::Ready && !it.is_asynchronous())
}

/// Copies the rows, and answers their number. `source` and `target` are the states that have the
/// two tables. The entries of indexes that call user-defined functions are left to the caller.
pub(crate) async fn copy(
    session: &mut SessionState,
    (source, from): (&CatalogState, &Table),
    (target, to): (&CatalogState, &Table),
    conversion: Option<Bytes>,
) -> Result<u64, Report> {
    let outside = || Report::internal("a table is copied outside of a transaction");
    let began = Timestamp(session.schema_changes.as_ref().ok_or_else(outside)?.transaction().0);
    let kept = session.transaction.work().and_then(|work| work.kept_snapshot());
    let at = kept.map_or(began, |snapshot| snapshot.min(began));
    let map = source.partition_map(from.storage);
    let map = map.ok_or_else(|| Report::internal("a table has no partition map"))?;
    let (coordinator, version) = (Arc::clone(&session.coordinator), target.version());
    let copies = owners(source, [from.storage]).into_iter().map(|group| {
        let own = map.partitions.iter().filter(|partition| partition.group == group);
        let request = CopyRows {
            version,
            from: from.storage,
            partitions: own.map(|partition| partition.id).collect(),
            to: to.storage,
            conversion: conversion.clone(),
            at,
        };
        let leader = coordinator.leader(group);
        async move { leader?.maintenance(MaintenanceRequest::CopyRows(request)).await }
    });
    let mut rows = 0;
    for copied in try_join_all(copies).await? {
        let MaintenanceReply::CopiedRows(more) = copied else {
            return Err(Report::internal("not an answer to the copy of rows"));
        };
        rows += more;
    }
    for index in target.indexes_of(to).filter(|index| rows > 0 && is_built_by_groups(index)) {
        if !build_in_groups(session, version, index.oid, owners(target, [to.storage])).await? {
            return Err(could_not_create(&index.name));
        }
    }
    Ok(rows)
}

/// A vector index has no entries, but its expressions must not fail for any row.
fn is_built_by_groups(index: &Index) -> bool {
    let computes = index.is_vector() && index.computations().next().is_some();
    let has_entries = index.has_entries()
        || (index.scope == IndexScope::Local && (is_inverted(index) || computes));
    has_entries && !index.calls_routines()
}
