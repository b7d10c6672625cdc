//! What a serializable transaction has read, for its commit: see `worker::txn::validation`.
//!
//! Reads are noted as the ranges of keys that are looked at, where they are sent to their owners. A
//! range is noted before the answer is known, so a condition that finds nothing leaves a trace too.

use std::collections::BTreeMap;

use bytes::Bytes;
use common::ids::{GroupId, PartitionId, RelationId};
use parking_lot::Mutex;
use partition::range::KeyRange;
use partition::range_set::RangeSet;
use rpc::worker_api::{PartitionReads, PartitionRef};

use crate::scan::{AccessPath, ScanPiece, ScanSpec};

#[derive(Debug)]
struct Part {
    partition: PartitionRef,
    rows_of: Option<RelationId>,
    ranges: RangeSet,
}

/// The reads so far: bounded for each partition, however many there are.
#[derive(Debug, Default)]
pub struct ReadLog(Mutex<BTreeMap<(GroupId, PartitionId, RelationId), Part>>);

impl ReadLog {
    /// Notes that a row was looked for.
    pub fn add_key(
        &self,
        group: GroupId,
        partition: PartitionRef,
        relation: RelationId,
        key: &[u8],
    ) {
        self.add_range(group, partition, relation, KeyRange::point(key));
    }

    /// Notes that a range of rows was looked at.
    pub fn add_range(
        &self,
        group: GroupId,
        partition: PartitionRef,
        relation: RelationId,
        range: KeyRange,
    ) {
        self.add(group, partition, relation, None, range.lo, range.hi);
    }

    /// Notes that a range of a local index was looked at, and the rows that it stands for.
    pub fn add_entries(
        &self,
        group: GroupId,
        partition: PartitionRef,
        index: RelationId,
        table: RelationId,
        range: KeyRange,
    ) {
        self.add(group, partition, index, Some(table), range.lo, range.hi);
    }

    /// Notes that a scan reads a piece.
    pub fn add_piece(&self, group: GroupId, spec: &ScanSpec, piece: &ScanPiece) {
        let (relation, rows_of) = match spec.access {
            AccessPath::Table | AccessPath::Copy { .. } | AccessPath::Sample { .. } => {
                (spec.storage, None)
            }
            AccessPath::LocalIndex { storage, .. } => (storage, Some(spec.storage)),
        };
        self.add(group, piece.partition, relation, rows_of, piece.lo.clone(), piece.hi.clone());
    }

    fn add(
        &self,
        group: GroupId,
        partition: PartitionRef,
        relation: RelationId,
        rows_of: Option<RelationId>,
        lo: Bytes,
        hi: Option<Bytes>,
    ) {
        let mut parts = self.0.lock();
        let new = || Part { partition, rows_of, ranges: RangeSet::default() };
        parts.entry((group, partition.id, relation)).or_insert_with(new).ranges.add(lo, hi);
    }

    /// Whether anything was read in a key space that fulfils the condition.
    pub fn has_read(&self, mut is_wanted: impl FnMut(RelationId) -> bool) -> bool {
        self.0.lock().keys().any(|(_, _, relation)| is_wanted(*relation))
    }

    /// All reads, by the group that must validate them.
    pub fn by_group(&self) -> BTreeMap<GroupId, Vec<PartitionReads>> {
        let mut out: BTreeMap<GroupId, Vec<PartitionReads>> = BTreeMap::new();
        for ((group, _, relation), part) in self.0.lock().iter() {
            let ranges = part.ranges.iter().map(|(lo, hi)| (lo.clone(), hi.cloned())).collect();
            let reads = PartitionReads {
                partition: part.partition,
                relation: *relation,
                rows_of: part.rows_of,
                ranges,
            };
            out.entry(*group).or_default().push(reads);
        }
        out
    }
}
