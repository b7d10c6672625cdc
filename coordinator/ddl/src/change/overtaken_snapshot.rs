//! A change that copies a table's newest rows makes them its transaction's own writes.
//!
//! If others have changed the table since the transaction's snapshot, it would see their rows from
//! then on, and overwrite them without a conflict. The change itself is right, and may commit. Only
//! a later statement that reads the table fails with 40001 ([`txn::used_tables`]).

use std::hash::{Hash, Hasher};

use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use rpc::worker_api::ReadAt;
use schema::target_table::TargetTable;
use txn::transaction::is_stale;
use xxhash_rust::xxh3::Xxh3;

use crate::change::row_batches::RowBatches;

/// Compares a locked table with what the transaction's snapshot shows of it, before it is copied.
///
/// That takes two scans, so a transaction that has read nothing yet is spared them if the change
/// is all of it, or `computes` values: PostgreSQL then shows it the newest rows too.
pub(crate) async fn note(
    session: &mut SessionState,
    table: &Table,
    computes: bool,
) -> Result<(), Report> {
    if !session.transaction.has_read_tables() && (computes || !session.transaction.is_explicit()) {
        return Ok(());
    }
    let is_own = session.schema_changes.as_ref().is_some_and(|changes| changes.has_made(table));
    let snapshot = session.transaction.work().and_then(|work| work.kept_snapshot());
    let Some(snapshot) = snapshot.filter(|_| !is_own) else { return Ok(()) };
    let state = session.state();
    let Some(target) = session.view().target_table(table.oid, &session.expression_settings())?
    else {
        return Ok(());
    };
    let is_complete =
        state.partition_map(table.storage).is_some_and(|map| map.complete_from <= snapshot);
    let is_unchanged = is_complete
        && match digest(session, &target, ReadAt::Snapshot(snapshot)).await {
            Ok(then) => then == digest(session, &target, ReadAt::Newest).await?,
            Err(error) if is_stale(&error) || error.sqlstate == SqlState::SERIALIZATION_FAILURE => {
                false
            }
            Err(error) => return Err(error),
        };
    if !is_unchanged {
        session.transaction.note_overtaken(&session.coordinator, table.oid);
    }
    Ok(())
}

/// A hash of all keys and rows.
async fn digest(session: &SessionState, target: &TargetTable, at: ReadAt) -> Result<u64, Report> {
    let (mut pieces, mut hasher) = (RowBatches::new(target).at(at), Xxh3::new());
    loop {
        let rows = pieces.next(session).await?;
        if rows.is_empty() {
            return Ok(hasher.finish());
        }
        rows.iter().for_each(|row| row.hash(&mut hasher));
    }
}
