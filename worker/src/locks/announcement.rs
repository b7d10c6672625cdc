//! The guard that announces a LOCK TABLE, so that writers take table locks while it exists. See
//! [`super::tables`].

use std::sync::Arc;

use common::ids::RelationId;

use crate::locks::LockTable;

/// An owner locks a table, or is about to.
#[derive(Debug)]
pub(crate) struct AnnouncedTable {
    locks: Arc<LockTable>,
    relation: RelationId,
    closes: bool,
}

impl AnnouncedTable {
    /// Announces it; one that `closes` keeps readers out too.
    pub(crate) fn new(locks: &Arc<LockTable>, relation: RelationId, closes: bool) -> Self {
        locks.announce_table(relation, closes);
        Self { locks: Arc::clone(locks), relation, closes }
    }
}

impl Drop for AnnouncedTable {
    fn drop(&mut self) {
        self.locks.withdraw_table(self.relation, self.closes);
    }
}
