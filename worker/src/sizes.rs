//! How many rows and bytes each partition has, for the planner and the balancer.
//!
//! A partition is counted by a scan when a caller first asks, and every commit adds its difference
//! from then on. A write that did not read what it replaced cannot compute its difference; when
//! such writes have become many, the partition is counted again. A count is an estimate: changes
//! that are committed while it runs may be counted once, twice or not at all.

pub(crate) mod count;
pub(crate) mod sample;

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{PartitionId, RelationId};
use parking_lot::Mutex;
use rpc::worker_api::PartitionSize;

/// What writes change.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct SizeChange {
    rows: i64,
    bytes: i64,
    /// Writes that did not know what was there before.
    uncertain: u64,
}

impl SizeChange {
    /// Adds one write.
    pub(crate) fn count(
        &mut self,
        old_is_known: bool,
        key: &Bytes,
        old: Option<&Bytes>,
        new: Option<&Bytes>,
    ) {
        let size = |row: Option<&Bytes>| {
            row.map_or(0, |row| i64::try_from(row.len() + key.len()).unwrap_or(i64::MAX))
        };
        self.rows += i64::from(new.is_some()) - i64::from(old.is_some());
        self.bytes += size(new) - size(old);
        self.uncertain += u64::from(!old_is_known);
    }
}

#[derive(Clone, Copy, Default, Debug)]
struct Known {
    relation: RelationId,
    size: PartitionSize,
    uncertain: u64,
    counting: bool,
    complete: bool,
    /// Not counted again before.
    next: Duration,
}

/// The sizes that callers have asked for.
#[derive(Debug, Default)]
pub(crate) struct Sizes {
    known: Mutex<HashMap<PartitionId, Known>>,
}

impl Sizes {
    /// Adds what a commit changed.
    pub(crate) fn add(&self, changes: &[(PartitionId, SizeChange)]) {
        let mut known = self.known.lock();
        if known.is_empty() {
            return;
        }
        for (partition, change) in changes {
            if let Some(known) = known.get_mut(partition) {
                known.size.rows = known.size.rows.saturating_add_signed(change.rows);
                known.size.bytes = known.size.bytes.saturating_add_signed(change.bytes);
                known.uncertain += change.uncertain;
            }
        }
    }

    /// Forgets partitions that are gone.
    pub(crate) fn forget_dropped(&self, state: &CatalogState) {
        self.known
            .lock()
            .retain(|partition, known| state.partition(known.relation, *partition).is_some());
    }

    /// Whether the partition must be counted; marks that it is being.
    fn claim(&self, relation: RelationId, partition: PartitionId, now: Duration) -> bool {
        let mut known = self.known.lock();
        let known = known.entry(partition).or_default();
        known.relation = relation;
        let is_due =
            !known.complete || (known.uncertain > known.size.rows / 10 && now >= known.next);
        let claimed = is_due && !known.counting;
        known.counting |= claimed;
        claimed
    }

    fn get(&self, partition: PartitionId) -> Known {
        self.known.lock().get(&partition).copied().unwrap_or_default()
    }
}
