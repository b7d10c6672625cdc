//! The latest sampled transactions of a coordinator's clients ([`telemetry::sample`]).
//!
//! While there are few, all are taken. Beyond that, one in so many that noting them stays within a
//! fixed amount of work for each second.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use common::ids::{CatalogVersion, GroupId, Oid};
use parking_lot::Mutex;
use telemetry::sample::Sample;

/// The work for a sample is counted in accesses, and is so much more for the sample itself.
const OWN_WORK: usize = 10;
const WORK_A_SECOND: usize = 2_000;
/// The samples that are kept have cost no more than this. It bounds their memory too.
const KEPT_WORK: usize = 80_000;
const STRIDE_MAX: u32 = 1 << 14;

#[derive(Debug)]
struct Kept {
    database: Oid,
    version: CatalogVersion,
    /// By the monotonic clock.
    at: Duration,
    sample: Sample,
}

#[derive(Debug, Default)]
struct Recent {
    kept: VecDeque<Kept>,
    kept_work: usize,
    /// Since the stride was last set: when, the work done, and the work for all transactions.
    since: Duration,
    work: usize,
    offered: f64,
}

/// Those of one coordinator.
#[derive(Debug, Default)]
pub struct Samples {
    /// One in so many transactions is taken; 0 is 1.
    stride: AtomicU32,
    recent: Mutex<Recent>,
}

fn work_of(sample: &Sample) -> usize {
    OWN_WORK + sample.accesses.len()
}

impl Samples {
    /// An empty sample, if the next transaction is to have one.
    pub fn draw(&self) -> Option<Sample> {
        let weight = self.stride.load(Ordering::Relaxed).max(1);
        let seed: u32 = rand::random();
        seed.is_multiple_of(weight).then(|| Sample { weight, seed, ..Sample::default() })
    }

    /// Takes that of a transaction which has ended `now`, under that version of the catalog.
    pub fn keep(&self, sample: Sample, database: Oid, version: CatalogVersion, now: Duration) {
        let recent = &mut *self.recent.lock();
        recent.work += work_of(&sample);
        recent.offered += work_of(&sample) as f64 * f64::from(sample.weight);
        let seconds = now.saturating_sub(recent.since).as_secs_f64();
        if seconds >= 1.0 || recent.work >= WORK_A_SECOND {
            let stride = recent.offered / seconds.max(1e-3) / WORK_A_SECOND as f64;
            self.stride.store((stride.ceil() as u32).min(STRIDE_MAX), Ordering::Relaxed);
            (recent.since, recent.work, recent.offered) = (now, 0, 0.0);
        }
        if sample.accesses.is_empty() {
            return;
        }
        recent.kept_work += work_of(&sample);
        recent.kept.push_back(Kept { database, version, at: now, sample });
        while recent.kept_work > KEPT_WORK
            && let Some(oldest) = recent.kept.pop_front()
        {
            recent.kept_work -= work_of(&oldest.sample);
        }
    }

    /// See [`rpc::statistics::StatisticsCall::Samples`].
    pub(super) fn of(
        &self,
        database: Oid,
        after: CatalogVersion,
        limit: usize,
        now: Duration,
    ) -> Vec<Sample> {
        let recent = self.recent.lock();
        let own =
            recent.kept.iter().rev().filter(|it| it.database == database && it.version > after);
        if limit == 0 {
            let bare = |Kept { sample: Sample { weight, groups, .. }, .. }: &Kept| Sample {
                weight: *weight,
                groups: groups.clone(),
                ..Sample::default()
            };
            return own.map(bare).collect();
        }
        let mut left = Some(limit);
        let fitting = own.take_while(|it| {
            left = left.and_then(|left| left.checked_sub(it.sample.accesses.len()));
            left.is_some()
        });
        let age_ms = |it: &Kept| now.saturating_sub(it.at).as_millis() as u64;
        fitting.map(|it| Sample { age_ms: age_ms(it), ..it.sample.clone() }).collect()
    }

    /// How many transactions have used each group since a time. All count for the catalog.
    pub(super) fn uses(&self, since: Duration) -> BTreeMap<GroupId, f64> {
        let (recent, mut uses) = (self.recent.lock(), BTreeMap::new());
        for Kept { sample, .. } in recent.kept.iter().rev().take_while(|it| it.at >= since) {
            for group in sample.groups.iter().map(|id| GroupId(*id)).chain([GroupId::CATALOG]) {
                *uses.entry(group).or_default() += f64::from(sample.weight);
            }
        }
        uses
    }
}

#[cfg(test)]
mod tests {
    use telemetry::sample::{Access, Kind};

    use super::*;

    /// Offers so many transactions a second for some seconds, and returns how many were taken.
    fn offer(samples: &Samples, rate: u32, seconds: std::ops::Range<u32>) -> usize {
        let (values, assigned) = Default::default();
        let access = Access { table: 1, kind: Kind::Read, statement: 1, rows: 1, values, assigned };
        let times =
            (seconds.start * rate..seconds.end * rate).map(|n| Duration::from_secs(1) * n / rate);
        let taken = times.filter_map(|now| {
            let sample = Sample { accesses: vec![access.clone()], ..samples.draw()? };
            samples.keep(sample, Oid(5), CatalogVersion(1), now);
            Some(())
        });
        taken.count()
    }

    #[test]
    fn few_transactions_are_all_taken_and_many_are_thinned_without_bias() {
        let samples = Samples::default();
        assert_eq!(offer(&samples, 50, 0..4), 200);
        let taken = offer(&samples, 20_000, 4..64);
        assert!((8_000..14_000).contains(&taken), "{taken}");
        let counted = samples.uses(Duration::from_secs(44))[&GroupId::CATALOG];
        assert!((360_000.0..440_000.0).contains(&counted), "{counted}");
        let count =
            |oid, limit| samples.of(Oid(oid), CatalogVersion(0), limit, Duration::ZERO).len();
        assert!(count(5, 0) <= KEPT_WORK / OWN_WORK);
        assert_eq!((count(5, 7), count(6, 7)), (7, 0));
        offer(&samples, 50, 64..120);
        assert_eq!(offer(&samples, 50, 120..124), 200);
    }
}
