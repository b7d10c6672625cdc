//! About how many rows tables have, as a coordinator last heard from their workers.
//!
//! Nobody waits for a number that is merely old, and only briefly for a first one: a worker counts
//! a partition when it is first asked.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use catalog::state::CatalogState;
use common::ids::{GroupId, PartitionId, RelationId};
use futures::future::try_join_all;
use parking_lot::Mutex;
use rpc::directory::WorkerDirectory;
use tokio::time::Instant;

use crate::context::Reader;

/// A number that is older is asked for again.
const AGE_MAX: Duration = Duration::from_secs(2);
/// How long a statement waits for a table's first number.
const FIRST_WAIT: Duration = Duration::from_millis(250);
/// With more tables than this, all are forgotten.
const TABLES_MAX: usize = 16_384;

#[derive(Clone, Copy, Debug)]
struct CachedSize {
    rows: Option<u64>,
    asked: Instant,
}

/// See the module.
#[derive(Debug, Default)]
pub struct TableSizes(Mutex<HashMap<RelationId, CachedSize>>);

impl TableSizes {
    /// The rows of a key space, if anybody has asked for them before.
    pub fn known(&self, storage: RelationId) -> Option<u64> {
        self.0.lock().get(&storage)?.rows
    }

    /// The rows of a key space; `None` while they are being counted, or if a worker does not
    /// answer.
    pub async fn rows(self: &Arc<Self>, reader: &Reader<'_>, storage: RelationId) -> Option<u64> {
        let now = Instant::now();
        let before = {
            let mut all = self.0.lock();
            let before = all.get(&storage).copied();
            if let Some(known) = before.filter(|known| now.duration_since(known.asked) < AGE_MAX) {
                return known.rows;
            }
            if all.len() >= TABLES_MAX {
                all.clear();
            }
            all.insert(
                storage,
                CachedSize { rows: before.and_then(|known| known.rows), asked: now },
            );
            before
        };
        reader.catalog.partition_map(storage)?;
        let groups = by_group(reader.catalog, &[storage]);
        let asking = common::tasks::spawn(
            "table_size",
            Arc::clone(self).ask(Arc::clone(reader.directory), storage, groups),
        );
        if before.is_none() {
            // The task goes on.
            let _late = tokio::time::timeout(FIRST_WAIT, asking).await;
        }
        self.known(storage)
    }

    async fn ask(
        self: Arc<Self>,
        directory: Arc<dyn WorkerDirectory>,
        storage: RelationId,
        groups: BTreeMap<GroupId, Vec<(RelationId, PartitionId)>>,
    ) {
        let directory = &directory;
        let calls = groups.into_iter().map(|(group, partitions)| async move {
            directory.leader(group)?.sizes(partitions).await
        });
        if let Ok(Ok(sizes)) = tokio::time::timeout(AGE_MAX, try_join_all(calls)).await
            && let Some(known) = self.0.lock().get_mut(&storage)
        {
            known.rows = Some(sizes.iter().flatten().map(|size| size.rows).sum());
        }
    }
}

fn by_group(
    state: &CatalogState,
    spaces: &[RelationId],
) -> BTreeMap<GroupId, Vec<(RelationId, PartitionId)>> {
    let mut groups: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
    for map in spaces.iter().filter_map(|space| state.partition_map(*space)) {
        for partition in &map.partitions {
            groups.entry(partition.group).or_default().push((map.relation, partition.id));
        }
    }
    groups
}
