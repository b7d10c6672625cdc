//! The changes that a write request amounts to, by shard: its rows and their local index entries.
//! [`super::writes`] computes them.

use std::collections::BTreeSet;

use common::ids::{PartitionId, RelationId, ShardId};
use storage::{Change, Frame, Record};

use crate::sizes::SizeChange;
use crate::txn::validator::KeySets;

/// What a request comes to.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(super) shards: Vec<(ShardId, Vec<Change>)>,
    pub(crate) sizes: Vec<(PartitionId, SizeChange)>,
    /// For the change stream.
    pub(super) notes: Vec<Change>,
}

impl Plan {
    /// Whether there is nothing to write.
    pub(crate) fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.notes.is_empty()
    }

    pub(super) fn push(&mut self, shard: ShardId, change: Change) {
        self.changes_of(shard).push(change);
    }

    /// The caller adds at least one.
    pub(super) fn changes_of(&mut self, shard: ShardId) -> &mut Vec<Change> {
        let at =
            self.shards.binary_search_by_key(&shard, |(shard, _)| *shard).unwrap_or_else(|at| {
                self.shards.insert(at, (shard, Vec::new()));
                at
            });
        &mut self.shards[at].1
    }

    fn changes(&self) -> impl Iterator<Item = &Change> {
        self.shards.iter().flat_map(|(_, changes)| changes)
    }

    /// Adds the keys that it writes.
    pub(crate) fn add_keys(&self, keys: &mut KeySets) {
        for change in self.changes() {
            keys.add_key(change.relation, &change.key);
        }
    }

    /// The relations that it writes, with their shards.
    pub(crate) fn places(&self) -> BTreeSet<(RelationId, ShardId)> {
        let mut places = BTreeSet::new();
        for (shard, changes) in &self.shards {
            places.extend(changes.iter().map(|change| (change.relation, *shard)));
        }
        places
    }

    /// Whether it writes this key.
    pub(crate) fn writes(&self, relation: RelationId, key: &[u8]) -> bool {
        self.changes().any(|change| change.relation == relation && change.key == key)
    }

    /// As a frame of one record for each shard.
    pub(crate) fn frame(mut self, record: impl Fn(Vec<Change>) -> Record) -> Frame {
        if !self.notes.is_empty() {
            let shard = self.shards.first().map_or(ShardId(0), |(shard, _)| *shard);
            let notes = std::mem::take(&mut self.notes);
            self.changes_of(shard).extend(notes);
        }
        self.shards.into_iter().map(|(shard, changes)| (shard, record(changes))).collect()
    }
}
