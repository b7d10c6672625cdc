//! The load of each partition, from a sample of its requests: what the catalog splits, merges and balances by.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::clock::Clock;
use common::ids::{PartitionId, RelationId};
use parking_lot::Mutex;
use rpc::handover_api::PartitionActivity;

/// About one request in so many is noted, and every one that writes at least [`LARGE_BYTES`].
const SAMPLED: u64 = 64;
const LARGE_BYTES: u64 = 4 << 10;
/// The load is the mean of about this long.
const PERIOD: Duration = Duration::from_secs(30);
/// A partition without a sample for this long is forgotten.
const IDLE: Duration = Duration::from_secs(120);
/// The latest keys that are kept of each partition, and their longest length.
const KEYS: usize = 31;
const KEY_BYTES_MAX: usize = 256;

#[derive(Debug, Default)]
struct Noted {
    relation: RelationId,
    at: Duration,
    load: f64,
    written: u64,
    keys: VecDeque<Bytes>,
}

impl Noted {
    fn load_at(&self, now: Duration) -> f64 {
        self.load * (-now.saturating_sub(self.at).as_secs_f64() / PERIOD.as_secs_f64()).exp()
    }
}

/// The partitions that are in use.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    requests: AtomicU64,
    noted: Mutex<BTreeMap<PartitionId, Noted>>,
}

impl Activity {
    /// Counts a request that begins at `key`, and writes so many bytes.
    pub(crate) fn count(&self, clock: &dyn Clock, (relation, partition): (RelationId, PartitionId), key: &[u8], written: u64) {
        // Scrambled, so that requests that take turns are sampled alike.
        let number = self.requests.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let weight = if written >= LARGE_BYTES { 1 } else { SAMPLED };
        if number > u64::MAX / weight {
            return;
        }
        let (now, mut all) = (clock.monotonic(), self.noted.lock());
        let noted = all.entry(partition).or_default();
        noted.load = noted.load_at(now) + weight as f64 / PERIOD.as_secs_f64();
        (noted.relation, noted.at) = (relation, now);
        noted.written += weight * written;
        noted.keys.truncate(KEYS - 1);
        noted.keys.push_front(Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]));
    }

    /// All that are in use; forgets the others.
    pub(crate) fn report(&self, state: &CatalogState, now: Duration) -> Vec<PartitionActivity> {
        let mut all = self.noted.lock();
        all.retain(|id, noted| now.saturating_sub(noted.at) < IDLE && state.partition(noted.relation, *id).is_some());
        let report = |(id, noted): (&PartitionId, &Noted)| {
            let mut keys: Vec<&Bytes> = noted.keys.iter().collect();
            keys.sort_unstable();
            let median = keys.get(keys.len() / 2).map(|key| Bytes::clone(key));
            PartitionActivity { relation: noted.relation, partition: *id, load: noted.load_at(now) as u64, median, written: noted.written }
        };
        all.iter().map(report).collect()
    }
}
