//! The locks that serialize the checks of a deferrable key.
//!
//! The index of such a key admits duplicates. A transaction that checks a key locks its *slot*: the
//! entry that the key would have if the index were unique. While the index is rebuilt or the table
//! gets another partition key, the slot is locked in the index's successor too, where later
//! transactions will look for it.

use std::sync::Arc;

use batch::stored_expression::entry_key;
use bytes::Bytes;
use catalog::objects::{Index, IndexScope, IndexState};
use common::datum::Datum;
use common::error::Report;
use rpc::worker_api::{LockMode, LockWait};
use schema::schema_view::SchemaView;
use schema::target_table::TargetTable;
use txn::transaction::Transaction;

use crate::locks::lock_rows::{lock_at, lock_keys};
use crate::session::SessionState;

/// A stored row, and its values in the columns of an index.
pub(crate) type KeyedRow<'a> = (&'a [Datum], Vec<Datum>);

/// Locks the slots of rows in an index and in its successors.
pub(crate) async fn lock(
    session: &mut SessionState,
    view: &SchemaView,
    index: &Index,
    rows: &[KeyedRow<'_>],
) -> Result<(), Report> {
    let Some(own) = session.target_table(view, index.table)? else { return Ok(()) };
    let mirror = own.table.mirror().map(|mirror| session.target_table(view, mirror));
    let mirror = mirror.transpose()?.flatten();
    let (wait, coordinator) = (session.lock_wait(), Arc::clone(&session.coordinator));
    let block = session.transaction.transaction(&coordinator).await?;
    let transaction = block
        .ok_or_else(|| Report::internal("a deferrable key is checked outside of a transaction"))?;
    for target in std::iter::once(own).chain(mirror) {
        let has_slots = |other: &&Arc<Index>| {
            let is_new = target.table.is_mirror() || other.state == IndexState::Building;
            other.oid == index.oid
                || (is_new && other.columns == index.columns && !other.is_asynchronous())
        };
        let indexes: Vec<_> = view.state().indexes_of(&target.table).filter(has_slots).collect();
        for index in indexes {
            lock_in(transaction, &target, index, rows, wait).await?;
        }
    }
    Ok(())
}

async fn lock_in(
    transaction: &mut Transaction,
    target: &TargetTable,
    index: &Index,
    rows: &[KeyedRow<'_>],
    wait: LockWait,
) -> Result<(), Report> {
    let (version, mode) = (target.version, LockMode::ForUpdate);
    let entries = rows.iter().map(|(_, values)| entry_key(&target.table, index, values));
    let entries = entries.collect::<Result<Vec<Bytes>, Report>>()?;
    if let IndexScope::Global { .. } = &index.scope {
        let sync = target.sync_indexes.iter().find(|sync| sync.index.oid == index.oid);
        let sync = sync
            .ok_or_else(|| Report::internal("the index of a deferrable key is not synchronous"))?;
        let locked = lock_keys(transaction, version, sync.destination(), entries, mode, wait);
        return locked.await.map(drop);
    }
    // A local entry lies in the partition of its row.
    for ((stored, _), entry) in rows.iter().zip(entries) {
        let place = target.destination().route(&target.key(stored)?);
        let slot = [&place.1.id.0.to_be_bytes()[..], &entry].concat().into();
        lock_at(transaction, version, index.storage, place, vec![slot], (mode, wait)).await?;
    }
    Ok(())
}
