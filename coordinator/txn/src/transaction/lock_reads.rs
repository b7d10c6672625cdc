//! What a serializable transaction learns through its locks and writes, and not by a query.
//!
//! The check of a foreign key, or an insert that succeeds, shows whether a row exists. The lock
//! keeps that true until the commit, so it needs no validation. But a return to a savepoint frees
//! the lock, and the client still knows. So under a savepoint these keys are noted apart, and the
//! return adds them to the transaction's reads.

use std::sync::Arc;

use batch::read_log::ReadLog;
use common::ids::{GroupId, PartitionId, RelationId};
use partition::range::KeyRange;
use rpc::worker_api::PartitionRef;

use super::Transaction;

impl Transaction {
    /// Says whether it is serializable and has a savepoint.
    pub(crate) fn note_lock_reads(&mut self, is_due: bool) {
        self.lock_reads = is_due.then(|| self.lock_reads.take().unwrap_or_default());
    }

    /// Where such reads are noted now, if they are.
    pub fn lock_reads(&self) -> Option<&Arc<ReadLog>> {
        self.lock_reads.as_ref()
    }

    /// Notes that it learns whether rows or index entries exist, by their keys at their owner.
    pub fn note_looked_up<'a>(
        &self,
        relation: RelationId,
        (group, partition): (GroupId, PartitionRef),
        keys: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let Some(log) = &self.lock_reads else { return };
        let state = self.coordinator.state();
        let Some(table) = state.table_of_storage(relation) else { return };
        let is_local_index = state.partition_map(relation).is_none();
        for key in keys {
            if !is_local_index {
                log.add_key(group, partition, relation, key);
            } else if let Some(entry) = key.get(size_of::<PartitionId>()..) {
                log.add_entries(group, partition, relation, table.storage, KeyRange::point(entry));
            }
        }
    }

    /// Adds those reads to the ones that the commit validates.
    pub(crate) fn keep_lock_reads(&mut self) {
        let (Some(noted), Some(reads)) = (&mut self.lock_reads, &self.serializable) else { return };
        for (group, parts) in std::mem::take(noted).by_group() {
            for part in parts {
                for (lo, hi) in part.ranges {
                    let (partition, relation, range) =
                        (part.partition, part.relation, KeyRange { lo, hi });
                    match part.rows_of {
                        Some(table) => {
                            reads.log.add_entries(group, partition, relation, table, range);
                        }
                        None => reads.log.add_range(group, partition, relation, range),
                    }
                }
            }
        }
    }
}
