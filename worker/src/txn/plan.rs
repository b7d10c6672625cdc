//! The changes that a write request amounts to, by group: its rows and their local index entries. [`super::writes`] computes them.

use std::collections::BTreeMap;

use common::ids::{GroupId, PartitionId, RelationId};
use storage::{Change, Frame, Record};

use crate::sizes::SizeChange;
use crate::txn::validator::KeySets;

/// What a request comes to.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(super) groups: BTreeMap<GroupId, Vec<Change>>,
    pub(crate) sizes: Vec<(PartitionId, SizeChange)>,
}

impl Plan {
    /// Whether there is nothing to write.
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    /// Adds the keys that it writes.
    pub(crate) fn add_keys(&self, keys: &mut KeySets) {
        for change in self.groups.values().flatten() {
            keys.add_key(change.relation, &change.key);
        }
    }

    /// Whether it writes this key.
    pub(crate) fn writes(&self, relation: RelationId, key: &[u8]) -> bool {
        self.groups.values().flatten().any(|change| change.relation == relation && change.key == key)
    }

    /// As a frame of one record for each group.
    pub(crate) fn frame(self, record: impl Fn(Vec<Change>) -> Record) -> Frame {
        self.groups.into_iter().map(|(group, changes)| (group, record(changes))).collect()
    }
}
