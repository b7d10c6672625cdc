//! A sample of the requests: what the catalog splits, merges and balances by, and what hot keys are
//! found in.
//!
//! A request that is not sampled costs one atomic addition. The share that is sampled follows the
//! load, so that there are a few hundred samples a second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::clock::Clock;
use common::ids::{PartitionId, RelationId};
use parking_lot::Mutex;
use partition::range::successor;
use rpc::handover_api::PartitionActivity;
use rpc::maintenance_api::LoadSample;
use rpc::worker_api::{Precondition, RowWrite};

use super::pressure::{CpuMeter, pressures};

/// At least one key in 2 to this power is sampled.
const SHIFT_MAX: u64 = 9;
/// The share is halved when so many samples come within the time, and doubled after a gap of that
/// length.
const BURST: usize = 64;
const BURST_TIME: Duration = Duration::from_millis(150);
/// A group with so many samples in a second is busy.
const BUSY_SAMPLES: usize = 10;
/// The samples that are kept, and for how long.
const SAMPLES_MAX: usize = 4_096;
const WINDOW: Duration = Duration::from_secs(8);
/// The load of a partition is the mean of about this long.
const PERIOD: Duration = Duration::from_secs(30);
/// A partition without a sample for this long is forgotten.
const IDLE: Duration = Duration::from_secs(120);
/// The latest keys that are kept of each partition, and the longest length of any key.
const KEYS: usize = 31;
const KEY_BYTES_MAX: usize = 256;

/// What a request does in one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Use {
    pub(crate) relation: RelationId,
    pub(crate) partition: PartitionId,
    /// Its rows or ranges.
    pub(crate) keys: usize,
    pub(crate) is_write: bool,
}

/// One row or range of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Touched<'a> {
    first: &'a [u8],
    /// So many bytes of that are the same in all its keys.
    shared: usize,
    written: usize,
    is_insert: bool,
}

impl<'a> Touched<'a> {
    pub(crate) fn row(key: &'a [u8]) -> Self {
        Self { first: key, shared: key.len(), ..Self::default() }
    }

    pub(crate) fn write(write: &'a RowWrite) -> Self {
        let written = write.key.len() + write.row.as_ref().map_or(0, Bytes::len);
        let is_insert = matches!(write.precondition, Precondition::Absent);
        Self { written, is_insert, ..Self::row(&write.key) }
    }

    pub(crate) fn range(lo: &'a [u8], hi: Option<&Bytes>) -> Self {
        let common =
            |hi: &Bytes| lo.iter().zip(hi.iter()).take_while(|(left, right)| left == right).count();
        let shared = if hi.is_some() && successor(lo).as_ref() == hi {
            lo.len()
        } else {
            hi.map_or(0, common)
        };
        Self { first: lo, shared, ..Self::default() }
    }
}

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

#[derive(Debug, Default)]
struct Samples {
    by_partition: BTreeMap<PartitionId, Noted>,
    /// With their times, the oldest first. A rate here is the number of keys that the sample stands
    /// for.
    recent: VecDeque<(Duration, LoadSample)>,
    /// Samples since the share has changed.
    since_shift: usize,
}

/// The partitions that are in use.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    requests: AtomicU64,
    /// One key in 2 to this power is sampled.
    shift: AtomicU64,
    samples: Mutex<Samples>,
    cpu: Mutex<CpuMeter>,
    /// See [`rpc::maintenance_api::MaintenanceReply::Scanned`]. A coordinator takes them every few
    /// seconds.
    pub(crate) scanned: Mutex<BTreeMap<(RelationId, bool), u64>>,
    /// The last streams of scans that have passed over columns which would fit the column cache.
    pub(crate) passed: Mutex<VecDeque<(RelationId, usize, Vec<storage::RowColumn>)>>,
}

impl Activity {
    /// Counts a request that reads.
    pub(crate) fn read<'a>(
        &self,
        clock: &dyn Clock,
        ids: (RelationId, PartitionId),
        keys: usize,
        key: impl FnOnce(usize) -> Touched<'a>,
    ) {
        self.count(clock, Use { relation: ids.0, partition: ids.1, keys, is_write: false }, key);
    }

    /// Counts a request; `key` gives one of its rows or ranges by its index.
    pub(crate) fn count<'a>(
        &self,
        clock: &dyn Clock,
        used: Use,
        key: impl FnOnce(usize) -> Touched<'a>,
    ) {
        // Scrambled, so that requests that take turns are sampled alike.
        let number =
            self.requests.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        let (shift, keys) = (self.shift.load(Ordering::Relaxed), used.keys as u64);
        if (number << shift) >> 32 < keys {
            let touched = key(usize::try_from(number % keys).unwrap_or(0));
            self.note(clock.monotonic(), used, touched, keys.max(1 << shift));
        }
    }

    fn note(
        &self,
        now: Duration,
        Use { relation, partition, keys, is_write }: Use,
        touched: Touched<'_>,
        weight: u64,
    ) {
        let (first, samples) = (
            Bytes::copy_from_slice(&touched.first[..touched.first.len().min(KEY_BYTES_MAX)]),
            &mut *self.samples.lock(),
        );
        self.adapt(samples, now);
        if samples.recent.len() >= SAMPLES_MAX {
            samples.recent.pop_front();
        }
        let key = first.slice(..touched.shared.min(first.len()));
        let (is_insert, rate) = (touched.is_insert, weight as f64);
        let sample = LoadSample { relation, partition, key, is_write, is_insert, rate };
        samples.recent.push_back((now, sample));
        let noted = samples.by_partition.entry(partition).or_default();
        noted.load = noted.load_at(now) + weight as f64 / keys as f64 / PERIOD.as_secs_f64();
        (noted.relation, noted.at) = (relation, now);
        noted.written += weight * touched.written as u64;
        if !first.is_empty() {
            noted.keys.truncate(KEYS - 1);
            noted.keys.push_front(first);
        }
    }

    fn adapt(&self, samples: &mut Samples, now: Duration) {
        let age = |back: usize| {
            samples.recent.iter().nth_back(back).map(|(at, _)| now.saturating_sub(*at))
        };
        let shift = self.shift.load(Ordering::Relaxed);
        let next = match (age(0), age(BURST)) {
            (Some(gap), _) if gap > BURST_TIME => shift / 2,
            (_, Some(burst)) if samples.since_shift >= BURST && burst < BURST_TIME => {
                SHIFT_MAX.min(shift + 1)
            }
            (_, Some(burst)) if samples.since_shift >= BURST && burst > 4 * BURST_TIME => {
                shift.saturating_sub(1)
            }
            _ => shift,
        };
        samples.since_shift = if next == shift { samples.since_shift + 1 } else { 0 };
        self.shift.store(next, Ordering::Relaxed);
    }

    /// Whether there were more than a few requests in the last second.
    pub(crate) fn is_busy(&self, now: Duration) -> bool {
        self.samples
            .lock()
            .recent
            .iter()
            .nth_back(BUSY_SAMPLES)
            .is_some_and(|(at, _)| now.saturating_sub(*at) < Duration::from_secs(1))
    }

    /// The samples of the last seconds, the oldest first.
    pub(crate) fn recent(&self, now: Duration) -> Vec<LoadSample> {
        let recent = &mut self.samples.lock().recent;
        recent.drain(..recent.partition_point(|(at, _)| now.saturating_sub(*at) > WINDOW));
        let seconds =
            recent.front().map_or(0.0, |(at, _)| now.saturating_sub(*at).as_secs_f64()).max(1.0);
        recent
            .iter()
            .map(|(_, sample)| LoadSample { rate: sample.rate / seconds, ..sample.clone() })
            .collect()
    }

    /// All partitions that are in use; forgets the others.
    pub(crate) fn report(&self, state: &CatalogState, now: Duration) -> Vec<PartitionActivity> {
        let mut recent = self.recent(now);
        let cpu_share = self.cpu.lock().share(now, !recent.is_empty());
        let is_current = |relation, id| state.partition(relation, id).is_some();
        recent.retain(|sample| is_current(sample.relation, sample.partition));
        let mut pressures = pressures(&recent, cpu_share);
        let all = &mut self.samples.lock().by_partition;
        all.retain(|id, noted| {
            now.saturating_sub(noted.at) < IDLE && is_current(noted.relation, *id)
        });
        let report = |(id, noted): (&PartitionId, &Noted)| {
            let mut keys: Vec<&Bytes> = noted.keys.iter().collect();
            keys.sort_unstable();
            let median = keys.get(keys.len() / 2).map(|key| Bytes::clone(key));
            PartitionActivity {
                relation: noted.relation,
                partition: *id,
                load: noted.load_at(now) as u64,
                median,
                written: noted.written,
                pressure: pressures.remove(id).unwrap_or_default(),
            }
        };
        all.iter().map(report).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct At(Duration);

    impl Clock for At {
        fn monotonic(&self) -> Duration {
            self.0
        }

        fn unix_micros(&self) -> i64 {
            0
        }
    }

    #[test]
    fn the_sample_gives_the_rate_at_any_load() {
        for (requests, keys) in [(20, 1), (2_000, 1), (100_000, 1), (50, 1_000)] {
            let activity = Activity::default();
            for number in 0..10 * requests {
                let now = At(Duration::from_secs(number) / u32::try_from(requests).unwrap());
                activity
                    .read(&now, (RelationId(1), PartitionId(1)), keys, |_| Touched::row(b"key"));
            }
            let samples = activity.recent(Duration::from_secs(10));
            let share = samples.iter().map(|sample| sample.rate).sum::<f64>()
                / (requests as f64 * keys as f64);
            assert!(
                (0.9..1.1).contains(&share) && samples.len() >= 100,
                "{requests} requests: {share} of {} samples",
                samples.len()
            );
        }
    }
}
