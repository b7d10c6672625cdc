//! Writes that wait at the coordinator, and travel with the commit.
//!
//! A row gets here only after [`rpc::worker_api::WorkerApi::lock_to_write`] has locked it, and only
//! if its owner has nothing more to check. The owner does not have it, so whoever reads for the
//! transaction must either look here or [flush](super::Transaction::flush) first.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, RelationId};
use rpc::worker_api::{PartitionRef, PartitionWrites, RowWrite};

/// Rows that a buffer holds, and their bytes.
const ROWS_MAX: usize = 32;
const BYTES_MAX: usize = 64 << 10;

/// The write of one row.
#[derive(Clone, Debug)]
pub(super) struct Buffered {
    pub(super) version: CatalogVersion,
    pub(super) group: GroupId,
    pub(super) relation: RelationId,
    pub(super) partition: PartitionRef,
    pub(super) write: RowWrite,
}

impl Buffered {
    fn bytes(&self) -> usize {
        self.write.key.len() + self.write.row.as_ref().map_or(0, Bytes::len)
    }
}

/// The buffered writes of a transaction, one for each row. A clone is cheap, and does not change
/// with the original.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteBuffer(Option<Arc<Vec<Arc<Buffered>>>>);

impl WriteBuffer {
    fn rows(&self) -> &[Arc<Buffered>] {
        self.0.as_ref().map_or(&[], |rows| rows.as_slice())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    fn position(&self, relation: RelationId, key: &[u8]) -> Option<usize> {
        self.rows().iter().position(|row| row.relation == relation && row.write.key == key)
    }

    pub(super) fn get(&self, relation: RelationId, key: &[u8]) -> Option<&RowWrite> {
        self.position(relation, key).map(|at| &self.rows()[at].write)
    }

    /// Whether it has room for a write of that size.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        self.rows().len() < ROWS_MAX
            && self.rows().iter().map(|row| row.bytes()).sum::<usize>() + bytes <= BYTES_MAX
    }

    /// Adds a write. It replaces an earlier one of its row, whose precondition stays: that is about
    /// what the owner has.
    pub(super) fn put(&mut self, mut new: Buffered) {
        let earlier = self.position(new.relation, &new.write.key);
        let rows = Arc::make_mut(self.0.get_or_insert_default());
        match earlier {
            Some(at) => {
                new.write.precondition = rows[at].write.precondition;
                rows[at] = Arc::new(new);
            }
            None => rows.push(Arc::new(new)),
        }
    }

    /// Takes everything out, as requests carry it, with the newest catalog version among the
    /// writes.
    pub(super) fn take(&mut self) -> (CatalogVersion, BTreeMap<GroupId, Vec<PartitionWrites>>) {
        let (mut version, mut by_group) =
            (CatalogVersion(0), BTreeMap::<_, Vec<PartitionWrites>>::new());
        for row in std::mem::take(self).rows() {
            version = version.max(row.version);
            let (parts, relation, partition) =
                (by_group.entry(row.group).or_default(), row.relation, row.partition);
            match parts
                .iter_mut()
                .find(|part| part.relation == relation && part.partition == partition)
            {
                Some(part) => part.writes.push(row.write.clone()),
                None => parts.push(PartitionWrites {
                    relation,
                    partition,
                    writes: vec![row.write.clone()],
                    constraint: None,
                }),
            }
        }
        (version, by_group)
    }
}
