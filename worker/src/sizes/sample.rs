//! Takes a sample of a table's rows, and one of a partition's keys.
//!
//! Of the rows that a [`walk`] visits, those are taken whose keys have the lowest hashes. That
//! sample is uniform, and for a small table it changes no more than the table does.

use std::collections::BinaryHeap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::RelationId;
use storage::{SampledRow, Sampling};
use xxhash_rust::xxh3::xxh3_64;

use super::walk::walk;
use crate::core::{Core, OwnedPartition};
use crate::error::Result;

/// No request gets more rows.
const ROWS_MAX: usize = 8_192;
/// A sample of keys has at least so many, if there are that many, and at most twice as many.
const KEYS: usize = 128;

/// See [`rpc::maintenance_api::MaintenanceRequest::Sample`]. The partitions have been counted.
pub(crate) async fn sample(
    core: &Arc<Core>,
    relation: RelationId,
    share: f64,
    bytes_max: usize,
) -> Result<Vec<Bytes>> {
    let hash_max = (share * u64::MAX as f64) as u64;
    let mut lowest = Lowest { rows: BinaryHeap::new(), hash_max, bytes: 0, bytes_max };
    for partition in &core.owned(&core.cache.current(), relation) {
        let due = core.sizes.get(partition.id).size.rows as f64 * share;
        let sampling = Sampling::Rows((due.ceil() as usize).min(ROWS_MAX));
        lowest = walk(core, (relation, partition), sampling, lowest, Lowest::offer).await?.0;
    }
    Ok(lowest.rows.into_sorted_vec().into_iter().map(|(_, row)| row).collect())
}

/// Ascending keys of a partition, with about the same size of rows between each two.
pub(crate) async fn spread_keys(
    core: &Arc<Core>,
    relation: RelationId,
    partition: &OwnedPartition,
) -> Result<Vec<Bytes>> {
    let spread = Spread { keys: Vec::new(), bytes: 0, step: 1 };
    let sampling = Sampling::Rows(4 * KEYS);
    let spread = walk(core, (relation, partition), sampling, spread, Spread::offer).await?.0;
    Ok(spread.keys.into_iter().map(|(_, key)| key).collect())
}

/// The rows whose keys have the lowest hashes so far.
struct Lowest {
    rows: BinaryHeap<(u64, Bytes)>,
    hash_max: u64,
    bytes: usize,
    bytes_max: usize,
}

impl Lowest {
    fn offer(&mut self, SampledRow { key, row, rows, .. }: SampledRow<'_>) {
        // A row is as much more likely to be taken as it stands for more rows.
        let hash = xxh3_64(key) / (rows.round() as u64).max(1);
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

/// The first key of each `step` bytes so far, with the bytes before it.
struct Spread {
    keys: Vec<(u64, Bytes)>,
    bytes: u64,
    step: u64,
}

impl Spread {
    fn offer(&mut self, row: SampledRow<'_>) {
        if self.keys.last().is_none_or(|(before, _)| self.bytes / self.step > before / self.step) {
            self.keys.push((self.bytes, Bytes::copy_from_slice(row.key)));
        }
        while self.keys.len() > 2 * KEYS {
            self.step *= 2;
            self.keys.dedup_by_key(|(before, _)| *before / self.step);
        }
        self.bytes += row.bytes as u64;
    }
}
