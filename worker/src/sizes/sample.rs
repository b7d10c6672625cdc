//! Takes a sample of a table's rows.
//!
//! Up to [`SCANNED_ROWS_MAX`] rows are scanned, and those whose keys have the lowest hashes are
//! taken. That sample is uniform, and changes no more than the table does.
//!
//! Of a larger table, each partition is split in two somewhere between its first and its last key,
//! then each piece likewise, until there are enough pieces; each gives one row. So the cost is
//! three seeks for a row, and gaps between keys take no part of the sample. Dense ranges of keys
//! get less than their share.

use std::collections::{BinaryHeap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use storage::{ScanRange, View};
use xxhash_rust::xxh3::xxh3_64;

use super::walk::walk;
use crate::core::{Core, OwnedPartition};
use crate::error::Result;
use crate::read::{after, first_key, read};

/// No request gets more rows.
const ROWS_MAX: usize = 8_192;
/// A table with more rows or bytes in this group is not scanned.
const SCANNED_ROWS_MAX: u64 = 2_000_000;
const SCANNED_BYTES_MAX: u64 = 256 << 20;
/// A piece gives one of its first so many rows: the very first tends to be the first of its kind.
const OFFSETS: u64 = 16;

/// See [`rpc::maintenance_api::MaintenanceRequest::Sample`]. The partitions have been counted.
pub(crate) async fn sample(
    core: &Arc<Core>,
    relation: RelationId,
    share: f64,
    bytes_max: usize,
) -> Result<Vec<Bytes>> {
    let partitions = core.owned(&core.cache.current(), relation);
    let (rows, bytes) = partitions.iter().fold((0, 0), |(rows, bytes), partition| {
        let size = core.sizes.get(partition.id).size;
        (rows + size.rows, bytes + size.bytes)
    });
    if rows > SCANNED_ROWS_MAX || bytes > SCANNED_BYTES_MAX {
        return by_seeks(core, relation, share, bytes_max).await;
    }
    let hash_max = (share * u64::MAX as f64) as u64;
    let mut lowest = Lowest { rows: BinaryHeap::new(), hash_max, bytes: 0, bytes_max };
    for partition in &partitions {
        lowest = walk(core, (relation, partition), lowest, Lowest::offer, |_| {}).await?;
    }
    Ok(lowest.rows.into_sorted_vec().into_iter().map(|(_, row)| row).collect())
}

/// The rows whose keys have the lowest hashes so far.
struct Lowest {
    rows: BinaryHeap<(u64, Bytes)>,
    hash_max: u64,
    bytes: usize,
    bytes_max: usize,
}

impl Lowest {
    fn offer(&mut self, key: &[u8], row: &[u8]) {
        let hash = xxh3_64(key);
        if hash > self.hash_max || row.len() > self.bytes_max {
            return;
        }
        self.bytes += row.len();
        self.rows.push((hash, Bytes::copy_from_slice(row)));
        while (self.rows.len() > ROWS_MAX || self.bytes > self.bytes_max)
            && let Some((hash, row)) = self.rows.pop()
        {
            (self.hash_max, self.bytes) = (hash, self.bytes - row.len());
        }
    }
}

async fn by_seeks(
    core: &Arc<Core>,
    relation: RelationId,
    share: f64,
    bytes_max: usize,
) -> Result<Vec<Bytes>> {
    let core = Arc::clone(core);
    let work = move || {
        let (mut rows, mut due, mut bytes) = (Vec::new(), 0.5, 0);
        for partition in core.owned(&core.cache.current(), relation) {
            due += core.sizes.get(partition.id).size.rows as f64 * share;
            let sampler = Sampler { view: core.engine.view(partition.shard), relation };
            for (first, last) in sampler
                .pieces(&partition, (due as usize).min(ROWS_MAX).saturating_sub(rows.len()))?
            {
                let Some(row) = sampler.nth(&first, &after(&last), xxh3_64(&last) % OFFSETS)?
                else {
                    continue;
                };
                bytes += row.len();
                if bytes > bytes_max {
                    return Ok(rows);
                }
                rows.push(row);
            }
        }
        Ok(rows)
    };
    read(false, work).await
}

struct Sampler {
    view: View,
    relation: RelationId,
}

impl Sampler {
    /// A row of a range; the last one if the range has no more.
    fn nth(&self, lo: &[u8], hi: &[u8], offset: u64) -> Result<Option<Bytes>> {
        let (mut found, mut left) = (None, 0..offset);
        let range = ScanRange { relation: self.relation, lo, hi: Some(hi), reverse: false };
        self.view.scan(range, Timestamp::MAX, None, &mut |_, _, row| {
            found = Some(Bytes::copy_from_slice(row));
            left.next().map_or(ControlFlow::Break(()), |_| ControlFlow::Continue(()))
        })?;
        Ok(found)
    }

    fn edge(&self, lo: &[u8], hi: Option<&[u8]>, is_last: bool) -> Result<Option<Bytes>> {
        first_key(&self.view, ScanRange { relation: self.relation, lo, hi, reverse: is_last })
    }

    /// The first and the last key of each piece.
    fn pieces(&self, partition: &OwnedPartition, count: usize) -> Result<Vec<(Bytes, Bytes)>> {
        if count == 0 {
            return Ok(Vec::new());
        }
        let (lo, hi) = (&partition.range.lo, partition.range.hi.as_deref());
        let (mut open, mut single): (VecDeque<_>, _) = (
            self.edge(lo, hi, false)?.zip(self.edge(lo, hi, true)?).into_iter().collect(),
            Vec::new(),
        );
        while open.len() + single.len() < count
            && let Some((first, last)) = open.pop_front()
        {
            if first >= last {
                single.push((first, last));
                continue;
            }
            let split = between(&first, &last);
            open.extend(self.edge(&first, Some(&split), true)?.map(|end| (first, end)));
            open.extend(self.edge(&split, Some(&after(&last)), false)?.map(|start| (start, last)));
        }
        single.extend(open);
        Ok(single)
    }
}

/// A key above `first` and not above `last`. It is not their middle, lest the sample follow a
/// pattern of the keys.
fn between(first: &[u8], last: &[u8]) -> Vec<u8> {
    let shared = first.iter().zip(last).take_while(|(left, right)| left == right).count();
    let number = |key: &[u8]| {
        u64::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)))
    };
    let (low, span) = (number(first), number(last) - number(first));
    let split =
        [&last[..shared], &(low + 1 + span / 4 + xxh3_64(first) % (span / 2).max(1)).to_be_bytes()]
            .concat();
    split.min(last.to_vec())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_split_key_separates_two_keys(
            keys in proptest::collection::btree_set(
                proptest::collection::vec(prop_oneof![Just(0u8), Just(1), Just(0xff)], 0..12),
                2,
            ),
        ) {
            let (first, last) = (keys.first().unwrap(), keys.last().unwrap());
            let split = super::between(first, last);
            prop_assert!(*first < split && split <= *last);
        }
    }
}
