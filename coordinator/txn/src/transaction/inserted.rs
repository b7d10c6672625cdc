//! The last few rows that a transaction has inserted. Nobody else can take them away, so a foreign
//! key that references one needs neither a read nor a lock.

use std::collections::VecDeque;

use bytes::Bytes;
use common::ids::RelationId;
use rpc::worker_api::PartitionWrites;

/// Keys that are remembered.
const ROWS_MAX: usize = 8;

/// Rows that are known to be there. Forgetting one is always right.
#[derive(Debug, Default)]
pub(super) struct InsertedRows(VecDeque<(RelationId, Bytes)>);

impl InsertedRows {
    pub(super) fn add(&mut self, relation: RelationId, key: Bytes) {
        self.0.truncate(ROWS_MAX - 1);
        self.0.push_front((relation, key));
    }

    pub(super) fn contains(&self, relation: RelationId, key: &[u8]) -> bool {
        self.0.iter().any(|(own, own_key)| *own == relation && own_key == key)
    }

    /// Forgets the rows of a relation from which these writes delete any.
    pub(super) fn note(&mut self, part: &PartitionWrites) {
        if !self.0.is_empty() && part.writes.iter().any(|write| write.row.is_none()) {
            self.0.retain(|(relation, _)| *relation != part.relation);
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
