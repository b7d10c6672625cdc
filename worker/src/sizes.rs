//! How many rows and bytes each partition has, for the planner, the balancer and the catalog.
//!
//! A partition is counted when a caller first asks: by a scan if its relation is small, and else
//! from the summaries of its table files and a sample. Every commit adds its difference from then
//! on. A write that did not read what it replaced cannot compute its difference; when
//! such writes have become many, the partition is counted again. A count is an estimate: changes
//! that are committed while it runs may be counted once, twice or not at all. They count as
//! uncertain writes too, however late their difference is added.
//!
//! Commits do not track local indexes. One is counted again when a caller asks for it after
//! writes to its partition that amount to a tenth of its entries.

pub(crate) mod count;
pub(crate) mod divide;
pub(crate) mod sample;
mod walk;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{PartitionId, RelationId, Timestamp};
use parking_lot::Mutex;
use rpc::worker_api::PartitionSize;
use tokio::sync::{Notify, Semaphore};

/// Fewer rows are so cheap to count that any uncertain write has them counted again.
const SMALL_ROWS: u64 = 4_096;

/// What writes change.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct SizeChange {
    rows: i64,
    bytes: i64,
    writes: u64,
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
        self.writes += 1;
        self.uncertain += u64::from(!old_is_known);
    }
}

/// The size of one key space in a partition: its own, or that of a local index.
#[derive(Clone, Copy, Default, Debug)]
struct Known {
    size: PartitionSize,
    uncertain: u64,
    /// The last count has seen no commit after this.
    counted_up_to: Timestamp,
    complete: bool,
    /// The space that the partition took when the last count sampled it. A sample of mostly dead
    /// versions is imprecise, so the partition is counted again once merges have halved that.
    sampled_bytes: Option<u64>,
    /// When the last count began.
    began: Duration,
    /// Not counted again before.
    next: Duration,
}

#[derive(Default, Debug)]
struct KnownPartition {
    relation: RelationId,
    own: Known,
    local_indexes: BTreeMap<RelationId, Known>,
}

/// What is counted.
#[derive(Clone, Copy, Debug)]
struct Counted {
    relation: RelationId,
    partition: PartitionId,
    local_index: Option<RelationId>,
}

/// The sizes that callers have asked for.
#[derive(Debug)]
pub(crate) struct Sizes {
    known: Mutex<HashMap<PartitionId, KnownPartition>>,
    count_ended: Notify,
    /// One for each count that may run at a time.
    turns: Semaphore,
}

impl Default for Sizes {
    fn default() -> Self {
        let turns = Semaphore::new(common::tasks::threads());
        Self { known: Mutex::default(), count_ended: Notify::new(), turns }
    }
}

impl Sizes {
    /// Adds what a commit changed.
    pub(crate) fn add(&self, at: Timestamp, changes: &[(PartitionId, SizeChange)]) {
        let mut known = self.known.lock();
        if known.is_empty() {
            return;
        }
        for (partition, change) in changes {
            if let Some(KnownPartition { own, local_indexes, .. }) = known.get_mut(partition) {
                own.size.rows = own.size.rows.saturating_add_signed(change.rows);
                own.size.bytes = own.size.bytes.saturating_add_signed(change.bytes);
                own.size.writes += change.writes;
                let may_be_counted = own.size.is_counting || at <= own.counted_up_to;
                own.uncertain += if may_be_counted { change.writes } else { change.uncertain };
                local_indexes.values_mut().for_each(|index| index.uncertain += change.writes);
            }
        }
    }

    /// Forgets partitions and indexes that are gone.
    pub(crate) fn forget_dropped(&self, state: &CatalogState) {
        self.known.lock().retain(|partition, known| {
            known.local_indexes.retain(|index, _| state.table_of_storage(*index).is_some());
            state.partition(known.relation, *partition).is_some()
        });
    }

    /// Whether it must be counted; marks that it is being.
    fn claim(&self, counted: Counted, stored_bytes: Option<u64>, now: Duration) -> bool {
        self.update(counted, |known| {
            let tolerated = if known.size.rows < SMALL_ROWS { 0 } else { known.size.rows / 10 };
            let has_shrunk =
                stored_bytes.zip(known.sampled_bytes).is_some_and(|(is, was)| is < was / 2);
            let is_due =
                !known.complete || has_shrunk || (known.uncertain > tolerated && now >= known.next);
            let claimed = is_due && !known.size.is_counting;
            if claimed {
                (known.size.is_counting, known.began) = (true, now);
            }
            claimed
        })
    }

    fn update<T>(&self, counted: Counted, change: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = self.known.lock();
        let partition = known.entry(counted.partition).or_default();
        partition.relation = counted.relation;
        change(match counted.local_index {
            Some(index) => partition.local_indexes.entry(index).or_default(),
            None => &mut partition.own,
        })
    }

    fn get(&self, partition: PartitionId) -> Known {
        self.known.lock().get(&partition).map(|known| known.own).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_that_a_finished_count_may_have_seen_causes_another_count() {
        let counted =
            Counted { relation: RelationId(1), partition: PartitionId(2), local_index: None };
        let insert = SizeChange { rows: 3_000, bytes: 90_000, writes: 3_000, uncertain: 0 };
        for (committed, is_due) in [(9, true), (10, true), (11, false)] {
            let sizes = Sizes::default();
            sizes.update(counted, |known| {
                (known.size.rows, known.complete) = (3_000, true);
                known.counted_up_to = Timestamp(10);
            });
            sizes.add(Timestamp(committed), &[(counted.partition, insert)]);
            assert_eq!(
                sizes.claim(counted, None, Duration::ZERO),
                is_due,
                "committed at {committed}"
            );
        }
    }
}
