//! What a serializable transaction learns from a write that is refused.

use common::error::Report;
use common::ids::{CatalogVersion, GroupId, OwnWrites, Timestamp, TransactionId};
use common::sqlstate::SqlState;
use rpc::worker_api::{
    GetRequest, LockWait, PartitionWrites, ReadAt, Reading, ReadingTransaction, WriteOutcome,
};
use schema::write_set::{Refusal, RefusalKind};

use super::SerializableReads;
use crate::coordinator::Coordinator;

impl SerializableReads {
    /// Notes the rows of a refusal as read.
    ///
    /// A duplicate of a row that is newer than the snapshot contradicts the transaction's earlier
    /// reads of that table, which may have found the key free. If the row's writer had looked too,
    /// that is a serialization failure, which the client retries, and not a unique violation.
    pub(super) async fn note_refusal(
        &self,
        coordinator: &Coordinator,
        (transaction, group, version): (TransactionId, GroupId, CatalogVersion),
        sent: &[PartitionWrites],
        (refusal, outcome): (&Refusal, &WriteOutcome),
    ) -> Result<(), Report> {
        let Some(part) = sent.iter().find(|part| {
            part.relation == refusal.relation && part.writes.iter().any(|w| w.key == refusal.key)
        }) else {
            return Ok(());
        };
        let state = coordinator.cache.current();
        let table_of = |storage| state.table_of_storage(storage).map(|table| table.oid);
        let table = table_of(part.relation);
        let may_conflict = matches!(outcome, WriteOutcome::Duplicate { is_contested: true, .. })
            && self.log.has_read(|storage| table_of(storage) == table);
        self.log.add_key(group, part.partition, part.relation, &refusal.key);
        let RefusalKind::Duplicate { existing, .. } = &refusal.kind else { return Ok(()) };
        self.log.add_key(group, part.partition, part.relation, existing);
        if !may_conflict {
            return Ok(());
        }
        // It sees none of its own writes, and does not wait for its own lock of the table.
        let writes = OwnWrites { transaction, up_to: Timestamp::MIN };
        let reading = Reading {
            catalog_version: version,
            at: ReadAt::Newest,
            own: Some(ReadingTransaction { writes, known_at: Vec::new() }),
            wait: LockWait::FOREVER,
            may_follow: false,
        };
        let request = GetRequest {
            context: reading.at_group(group),
            relation: part.relation,
            partition: part.partition,
            keys: vec![refusal.key.clone(), existing.clone()],
        };
        let found = coordinator.leader(group)?.get(request).await?;
        if found.iter().flatten().any(|row| row.version > self.snapshot) {
            return Err(Report::new(
                SqlState::SERIALIZATION_FAILURE,
                "could not serialize access due to read/write dependencies among transactions",
            ));
        }
        Ok(())
    }
}
