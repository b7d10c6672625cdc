//! Locks the row of a point statement. In a block the same call admits the write, which can then be
//! buffered.

use bytes::Bytes;
use common::error::Report;
use common::ids::Timestamp;
use rpc::worker_api::{FoundRow, LockMode, LockRequest, LockWait, LockedRow, PartitionRef};
use schema::target_table::TargetTable;
use txn::transaction::Transaction;

use crate::locks::lock_rows::lock_copy;

/// The lock of one row.
#[derive(Clone, Copy)]
pub(super) struct RowLock<'a> {
    pub(super) target: &'a TargetTable,
    pub(super) key: &'a Bytes,
    pub(super) wait: LockWait,
    /// Whether the write is to be admitted with it.
    pub(super) admits: bool,
    /// See [`LockRequest::may_depend`].
    pub(super) may_depend: bool,
}

/// What a lock has found.
pub(super) struct Locked {
    /// The newest row, as the transaction sees it.
    pub(super) row: Option<FoundRow>,
    /// Whether its write may be buffered.
    pub(super) is_admitted: bool,
}

impl RowLock<'_> {
    pub(super) fn take(
        self,
        transaction: &mut Transaction,
        mode: LockMode,
    ) -> impl Future<Output = Result<Locked, Report>> {
        self.request(transaction, mode, true)
    }

    /// Unless it `names_row`, it only admits the write.
    pub(super) async fn request(
        self,
        transaction: &mut Transaction,
        mode: LockMode,
        names_row: bool,
    ) -> Result<Locked, Report> {
        let Self { target, key, admits, may_depend, .. } = self;
        let (group, partition) = target.destination().route(key);
        let (known, leader) = (transaction.touch(group), transaction.coordinator().leader(group)?);
        let request = LockRequest {
            keys: if names_row { vec![key.clone()] } else { Vec::new() },
            is_known: known.get(),
            ..self.without_keys(transaction, partition, mode)
        };
        let mut rows = if admits {
            leader.lock_to_write(request).await?
        } else {
            leader.lock(request).await?
        };
        known.set();
        let stored = rows.pop().and_then(LockedRow::found);
        if may_depend && stored.as_ref().is_some_and(|found| found.version == Timestamp::MAX) {
            transaction.note_dependency();
        }
        let row = transaction.buffered(target.table.storage, key).unwrap_or(stored);
        if let (Some(_), Some(row)) = (&target.mirror, &row) {
            Box::pin(lock_copy(transaction, target, row, (mode, self.wait))).await?;
        }
        crate::usage::count_lookup(target, partition, row.is_some());
        Ok(Locked { row, is_admitted: admits })
    }

    /// Its request, from a transaction that is new to the group.
    pub(super) fn without_keys(
        &self,
        transaction: &Transaction,
        partition: PartitionRef,
        mode: LockMode,
    ) -> LockRequest {
        LockRequest {
            catalog_version: self.target.version,
            transaction: transaction.id(),
            relation: self.target.table.storage,
            partition,
            keys: Vec::new(),
            mode,
            wait: self.wait,
            rows_max: None,
            may_depend: self.may_depend,
            is_known: false,
            stage: transaction.stage(),
        }
    }
}
