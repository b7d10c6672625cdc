//! A frame of many committed rows in order, as an index build writes them. Its leaves are made
//! before the append takes its mutex, so several writers can make theirs at once.

use common::ids::{RelationId, ShardId, Timestamp};

use super::{Memtable, ORDERED_ROW_OVERHEAD};
use crate::record::{Change, Frame, Record};
use crate::tree::{LEAF_BYTES, Sorted, Version};
use crate::version::Content;

/// Fewer rows would leave leaves that are far from full.
const ROWS_MIN: usize = 256;

/// See the module.
pub(crate) struct SortedFrame<'a> {
    pub(crate) shard: ShardId,
    relation: RelationId,
    records: Vec<(Timestamp, &'a [Change])>,
    leaves: Vec<Sorted>,
    /// The memory of the leaves.
    bytes: usize,
}

impl<'a> SortedFrame<'a> {
    /// `None` unless the frame has nothing but rows of one relation and shard, with rising keys.
    pub(crate) fn of(frame: &'a Frame) -> Option<Self> {
        let shard = frame.first()?.0;
        let rows = |(own, record): &'a (ShardId, Record)| match record {
            Record::Write { at, changes } if *own == shard => Some((*at, &changes[..])),
            _ => None,
        };
        let records: Vec<_> = frame.iter().map(rows).collect::<Option<_>>()?;
        let all = || records.iter().flat_map(|(at, changes)| changes.iter().map(|one| (*at, one)));
        let relation = all().nth(ROWS_MIN - 1)?.1.relation;
        let (mut leaves, mut open, mut open_bytes) = (Vec::new(), Vec::<Version<'_>>::new(), 0);
        let mut bytes = 0;
        for (written, change) in all() {
            let content = Content { tag: None, value: change.value.as_deref() };
            let version = Version { key: &change.key, written, content };
            if change.relation != relation || open.last().is_some_and(|it| it.key >= version.key) {
                return None;
            }
            if !open.is_empty() && open_bytes + version.bytes() > LEAF_BYTES {
                leaves.push(Sorted::of(&open));
                open.clear();
                open_bytes = 0;
            }
            open.push(version);
            open_bytes += version.bytes();
            bytes += version.bytes() + ORDERED_ROW_OVERHEAD;
        }
        leaves.push(Sorted::of(&open));
        Some(Self { shard, relation, records, leaves, bytes })
    }

    /// Adds the rows: one by one, if the memtable has others among them. Returns by how much the
    /// memory grew.
    pub(crate) fn add_to(self, memtable: &Memtable) -> usize {
        let is_spliced =
            memtable.relations.write().entry(self.relation).or_default().tree.splice(self.leaves);
        let records = self.records.into_iter();
        if !is_spliced {
            return records.map(|(at, changes)| memtable.write(at, None, changes)).sum();
        }
        records.for_each(|(at, changes)| memtable.note_written(at, changes));
        self.bytes
    }
}
