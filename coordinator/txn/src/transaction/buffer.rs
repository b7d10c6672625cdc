//! Writes that wait at the coordinator, and travel with the commit.
//!
//! A row gets here only after [`rpc::worker_api::WorkerApi::lock_to_write`] has locked it, or has
//! admitted its writer if the row id is new. Its owner must have nothing more to check.
//! The owner does not have it, so whoever reads for the transaction must either look here or
//! [flush](super::Transaction::flush) first.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{CatalogVersion, GroupId, RelationId};
use rpc::worker_api::{PartitionRef, PartitionWrites, Precondition, RowWrite};

/// Writes that a buffer holds, and their bytes.
const ROWS_MAX: usize = 64;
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

/// The buffered writes of a transaction, the newest first. Each statement marks its start with a
/// clone, which shares them.
#[derive(Clone, Debug, Default)]
pub(super) struct WriteBuffer(Option<Arc<Node>>);

#[derive(Debug)]
struct Node {
    row: Buffered,
    earlier: WriteBuffer,
    /// Of this and the earlier ones.
    count: usize,
    bytes: usize,
}

impl WriteBuffer {
    fn rows(&self) -> impl Iterator<Item = &Buffered> {
        std::iter::successors(self.0.as_deref(), |node| node.earlier.0.as_deref())
            .map(|node| &node.row)
    }

    fn size(&self) -> (usize, usize) {
        self.0.as_ref().map_or((0, 0), |node| (node.count, node.bytes))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn get(&self, relation: RelationId, key: &[u8]) -> Option<&RowWrite> {
        self.rows()
            .find(|row| row.relation == relation && row.write.key == key)
            .map(|row| &row.write)
    }

    /// Whether the earliest write of a key is an insert.
    pub(super) fn has_insert(&self, relation: RelationId, key: &[u8]) -> bool {
        self.rows()
            .filter(|row| row.relation == relation && row.write.key == key)
            .last()
            .is_some_and(|row| row.write.precondition == Precondition::Absent)
    }

    /// Whether it has room for a write of that size.
    pub(super) fn has_room(&self, bytes: usize) -> bool {
        let (count, used) = self.size();
        count < ROWS_MAX && used + bytes <= BYTES_MAX
    }

    /// Adds a write, which hides earlier ones of its row.
    pub(super) fn put(&mut self, row: Buffered) {
        let (count, bytes) = self.size();
        self.0 = Some(Arc::new(Node {
            count: count + 1,
            bytes: bytes + row.bytes(),
            row,
            earlier: std::mem::take(self),
        }));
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
                .find(|part| part.relation == relation && part.partition.id == partition.id)
            {
                Some(part) => match part.writes.iter().position(|it| it.key == row.write.key) {
                    // The owner must tell a new row at the key from an update of the old one.
                    Some(at) if row.write.row.is_none() && part.writes[at].row.is_some() => {
                        part.writes.insert(at, row.write.clone());
                    }
                    // The first precondition counts: that is about what the owner has.
                    Some(at) => part.writes[at].precondition = row.write.precondition,
                    None => part.writes.push(row.write.clone()),
                },
                None => parts.push(PartitionWrites {
                    relation,
                    partition,
                    writes: vec![row.write.clone()],
                    constraint: None,
                }),
            }
        }
        for parts in by_group.values_mut() {
            parts.sort_by_key(|part| part.relation == RelationId::NOTES);
        }
        (version, by_group)
    }
}
