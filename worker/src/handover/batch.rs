//! What a handover copies, and what one round of that sends to the target.

use std::collections::BTreeMap;

use bytes::Bytes;
use catalog::objects::rebalancing::{Part, Placed};
use common::ids::{RelationId, ShardId, Timestamp};
use partition::range::KeyRange;
use storage::{Change, Frame, Record};

use crate::error::Result;
use crate::index::entries::{PARTITION_PREFIX, partition_prefix, stored_key};

/// What a version takes beside its key and value.
const VERSION_BYTES: usize = 16;

/// The size that a version counts for.
pub(super) fn size_of_version(key: &[u8], value: Option<&[u8]>) -> usize {
    VERSION_BYTES + key.len() + value.map_or(0, <[u8]>::len)
}

/// Stored keys that are copied: the rows of a source, or its entries in a local index.
#[derive(Debug)]
pub(super) struct Span {
    pub(super) relation: RelationId,
    pub(super) shard: ShardId,
    pub(super) range: KeyRange,
    is_index: bool,
    /// Those that get its keys.
    pub(super) targets: Vec<Placed>,
}

impl Span {
    /// Rows that stay in their shard are left alone; index entries always get a new prefix.
    pub(super) fn all_of(part: &Part) -> Vec<Self> {
        let mut spans = Vec::new();
        for source in &part.sources {
            let span = |relation, range, is_index| Self {
                relation,
                shard: source.partition.shard,
                range,
                is_index,
                targets: part.targets.clone(),
            };
            if part.targets.iter().any(|target| !source.is_beside(&target.partition)) {
                spans.push(span(part.relation, source.range(), false));
            }
            spans.extend(part.indexes.iter().map(|index| {
                span(*index, KeyRange::prefix(&partition_prefix(source.partition.id)), true)
            }));
        }
        spans
    }

    /// Gives `put` the position of each target that gets a version, and its key there, which it
    /// makes in `buffer`.
    ///
    /// An index entry gets the prefix of its row's new partition. The deletion of one does not name
    /// its row, and goes to all. So do the links of a vector index's graph.
    pub(super) fn route(
        &self,
        (key, value): (&[u8], Option<&[u8]>),
        buffer: &mut Vec<u8>,
        mut put: impl FnMut(usize, &[u8]),
    ) -> Result<()> {
        let row_key = match self.is_index {
            _ if self.targets.len() == 1 => None,
            true => value.map(stored_key).transpose()?.filter(|key| !key.is_empty()),
            false => Some(key),
        };
        for (position, target) in self.targets.iter().enumerate() {
            if row_key.is_some_and(|key| !target.contains(key)) {
                continue;
            }
            if self.is_index {
                buffer.clear();
                buffer.extend_from_slice(&partition_prefix(target.partition.id));
                buffer.extend_from_slice(&key[PARTITION_PREFIX..]);
            }
            put(position, if self.is_index { buffer } else { key });
        }
        Ok(())
    }
}

/// Versions for the target, as rows and as parts of table files.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    rows: BTreeMap<(ShardId, Timestamp), Vec<Change>>,
    files: Frame,
    pub(crate) bytes: usize,
}

impl Batch {
    pub(super) fn add(
        &mut self,
        span: &Span,
        key: &[u8],
        at: Timestamp,
        value: Option<&Bytes>,
    ) -> Result<()> {
        span.route((key, value.map(|it| &**it)), &mut Vec::new(), |target, key| {
            self.bytes += size_of_version(key, value.map(|it| &**it));
            let (key, value) = (Bytes::copy_from_slice(key), value.cloned());
            let change = Change { relation: span.relation, key, value, before: None };
            self.rows.entry((span.targets[target].partition.shard, at)).or_default().push(change);
        })
    }

    /// Adds the pieces or the attachment of a file.
    pub(super) fn add_records(&mut self, records: Frame) {
        self.bytes += storage::body_bound(&records);
        self.files.extend(records);
    }

    /// Adds the rows of another.
    pub(super) fn append(&mut self, other: Self) {
        self.bytes += other.bytes;
        for (place, changes) in other.rows {
            self.rows.entry(place).or_default().extend(changes);
        }
    }

    /// All versions of a key are in one frame, so that the target never has a deletion without what
    /// it deletes.
    pub(crate) fn frame(self) -> Frame {
        let rows = self.rows.into_iter();
        rows.map(|((shard, at), changes)| (shard, Record::Write { at, changes }))
            .chain(self.files)
            .collect()
    }
}
