//! Writes the entries of a new index inside the open transaction, for a table that it has created
//! or locked against other writers.

use std::sync::Arc;

use batch::stored_expression::may_refuse_rows;
use catalog::objects::{Index, Table};
use catalog::state::CatalogState;
use common::error::Report;
use executor::routine_calls::answering;
use executor::session::SessionState;
use executor::session::definer::AsOwner;
use rpc::worker_api::Precondition;
use schema::sync_index::SyncIndex;
use schema::target_table::TargetTable;
use schema::write_set::{Refusal, WriteSet};

use crate::change::overtaken_snapshot;
use crate::change::row_batches::RowBatches;
use crate::index::build::duplicate_in_build;

/// Rewrites all rows of a table, so that they get their entries in a new index.
pub(super) async fn write_again(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Index,
) -> Result<(), Report> {
    overtaken_snapshot::note(session, table, false).await?;
    let mut target = TargetTable::new(state, table, &session.expression_settings())?;
    // No row changes, so the stream gets nothing, and publications have nothing to forbid.
    target.captured = None;
    let session = &mut *AsOwner::of(session, table.oid)?;
    let wait = session.lock_wait();
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        let (mut removals, mut rows_again) = (WriteSet::default(), WriteSet::default());
        for (key, row) in rows {
            let stored = target.decode(&row)?;
            answering(session, &target, |_| {
                target.add_delete(&mut removals, key.clone(), &stored, Precondition::None)
            })
            .await?;
            answering(session, &target, |_| {
                target.add_insert(&mut rows_again, key.clone(), &stored)
            })
            .await?;
        }
        for writes in [&mut removals, &mut rows_again] {
            // The rows stay what they were.
            writes.take_events();
            if let Some(refusal) = session.write(target.version, writes, wait).await? {
                return Err(not_unique(session, state, &target, &refusal, &index.name));
            }
        }
    }
}

/// Makes the entries of a new global index.
pub(crate) async fn write_entries(
    session: &mut SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Arc<Index>,
) -> Result<(), Report> {
    let target = TargetTable::new(state, table, &session.expression_settings())?;
    let maker = SyncIndex::new(state, index, table, &session.expression_settings())?;
    let session = &mut *AsOwner::of(session, table.oid)?;
    let wait = session.lock_wait();
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        let mut writes = WriteSet::default();
        for (key, row) in rows {
            let stored = target.decode(&row)?;
            if let Some(entry) = answering(session, &target, |_| maker.entry(&stored, &key)).await?
            {
                let precondition = entry.precondition();
                writes.add(maker.destination(), entry.key, Some(entry.value), precondition);
            }
        }
        if let Some(refusal) = session.write(target.version, &mut writes, wait).await? {
            return Err(not_unique(session, state, &target, &refusal, &index.name));
        }
    }
}

/// Fails if a row can have no entry in a new asynchronous index, whose feed would leave it out.
pub(super) async fn check_rows(
    session: &SessionState,
    state: &CatalogState,
    table: &Arc<Table>,
    index: &Arc<Index>,
) -> Result<(), Report> {
    if !may_refuse_rows(index) {
        return Ok(());
    }
    let target = TargetTable::new(state, table, &session.expression_settings())?;
    let maker = SyncIndex::new(state, index, table, &session.expression_settings())?;
    let mut pieces = RowBatches::new(&target);
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(());
        }
        for (key, row) in rows {
            maker.entry(&target.decode(&row)?, &key)?;
        }
    }
}

/// The error of a key that is there twice.
fn not_unique(
    session: &SessionState,
    state: &CatalogState,
    target: &TargetTable,
    refusal: &Refusal,
    name: &str,
) -> Report {
    duplicate_in_build(
        name,
        target.duplicate_error(refusal, state, session.settings.format()).as_ref(),
    )
}
