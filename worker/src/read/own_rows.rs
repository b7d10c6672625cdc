//! The rows that the entries of a global index refer to, where this group has them too: see
//! [`rpc::reads::ReadRequest::rows_of`].

use std::sync::Arc;

use catalog::objects::Partition;
use catalog::state::CatalogState;
use common::ids::{GroupId, RelationId, ShardId};
use rpc::reads::Hit;
use rpc::worker_api::ReadContext;
use smallvec::SmallVec;

use crate::core::Core;
use crate::error::Result;
use crate::index::entries::stored_key;
use crate::maintenance::activity::Touched;

/// A table whose partitions in this group may be read without the sender naming them.
pub(super) struct OwnRows {
    pub(super) table: RelationId,
    group: GroupId,
    state: Arc<CatalogState>,
}

impl OwnRows {
    fn partition(&self, key: &[u8]) -> Option<&Partition> {
        let (map, bounds) = self.state.routes(self.table)?;
        map.partitions.get(bounds.route(key)).filter(|partition| partition.group == self.group)
    }

    /// The shard of each entry's row; `None` if another group has one of them.
    pub(super) fn shards<'a>(
        &self,
        entries: impl Iterator<Item = &'a Hit>,
    ) -> Result<Option<SmallVec<ShardId, 32>>> {
        let shard = |entry: &Hit| Ok(self.partition(stored_key(&entry.value)?).map(|it| it.shard));
        entries.map(shard).collect()
    }
}

impl Core {
    /// `None` if a request for the table's rows might have to wait or be refused. The sender then
    /// makes that request.
    pub(super) fn own_rows(&self, table: RelationId, context: &ReadContext) -> Option<OwnRows> {
        if self.locks.is_table_closed(table) || self.is_stopped(|_| true) {
            return None;
        }
        let state = self.cache.current();
        let is_as_planned = state.schema_version() <= context.catalog_version;
        is_as_planned.then_some(OwnRows { table, group: self.id, state })
    }

    /// Counts the rows that were found as load on their partitions.
    pub(super) fn count_rows(&self, rows: &OwnRows, found: &[Vec<Hit>]) {
        for key in found.iter().flatten().filter_map(|hit| hit.row_key.as_ref()) {
            if let Some(partition) = rows.partition(key) {
                let ids = (rows.table, partition.id);
                self.activity.read(self.clock.as_ref(), ids, 1, |_| Touched::row(key));
            }
        }
    }
}
