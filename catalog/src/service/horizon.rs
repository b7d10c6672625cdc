//! The garbage-collection horizon: the oldest snapshot that anybody in the cluster may still read.
//!
//! Nodes report their oldest snapshots every few seconds. One that was taken since a node's last
//! report is safe because the horizon trails the oracle by [`VERSIONS_KEPT`]. That is measured in
//! the catalog's own running time, so neither a restart, nor a pause, nor a step of the clock moves
//! the horizon.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use common::ids::Timestamp;

/// A node whose oldest snapshot is not renewed for this long reads nothing any more.
pub(super) const SNAPSHOT_SILENCE: Duration = Duration::from_secs(60);
/// Even without any reader, versions are kept for this long.
const VERSIONS_KEPT: Duration = Duration::from_secs(10);
/// Between samples of the oracle, at least.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);
/// Some node reports at least this often; of a longer gap, the rest does not count: the catalog was
/// paused or cut off.
const GAP_MAX: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Horizon {
    /// The monotonic clock at the last report, and the running time up to then.
    reported: Duration,
    running: Duration,
    /// Each node's oldest snapshot, and the running time of its report.
    snapshots: HashMap<String, (Timestamp, Duration)>,
    /// The oracle's last timestamp at some running times, oldest first.
    samples: VecDeque<(Duration, Timestamp)>,
}

impl Horizon {
    /// The horizon of a catalog that has just started: until they report, the coordinators of its
    /// last run may read anything.
    pub(super) fn new(now: Duration, coordinators: impl Iterator<Item = String>) -> Self {
        let snapshots = coordinators.map(|name| (name, (Timestamp::MIN, Duration::ZERO))).collect();
        Self { reported: now, running: Duration::ZERO, snapshots, samples: VecDeque::new() }
    }

    /// Takes a node's report, and returns the horizon. All later timestamps of the oracle are above
    /// `newest`.
    pub(super) fn report(
        &mut self,
        now: Duration,
        newest: Timestamp,
        node: String,
        oldest: Timestamp,
    ) -> Timestamp {
        self.running += now.saturating_sub(self.reported).min(GAP_MAX);
        self.reported = self.reported.max(now);
        let running = self.running;
        self.snapshots.insert(node, (oldest, running));
        self.snapshots.retain(|_, (_, at)| running - *at < SNAPSHOT_SILENCE);
        if self.samples.back().is_none_or(|(at, _)| running - *at >= SAMPLE_INTERVAL) {
            self.samples.push_back((running, newest));
        }
        let is_old = |(at, _): &&(Duration, Timestamp)| running - *at >= VERSIONS_KEPT;
        while self.samples.get(1).filter(is_old).is_some() {
            self.samples.pop_front();
        }
        let kept =
            self.samples.front().filter(is_old).map_or(Timestamp::MIN, |(_, sample)| *sample);
        self.snapshots.values().map(|(oldest, _)| *oldest).fold(kept, Timestamp::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A report at a second, at which the oracle is at that number.
    fn report(horizon: &mut Horizon, second: u64, node: &str, oldest: Timestamp) -> u64 {
        horizon.report(Duration::from_secs(second), Timestamp(second), node.to_owned(), oldest).0
    }

    fn worker_reports(horizon: &mut Horizon, seconds: std::ops::RangeInclusive<u64>) -> Vec<u64> {
        seconds.map(|second| report(horizon, second, "worker", Timestamp::MAX)).collect()
    }

    #[test]
    fn it_trails_the_oracle_from_the_start() {
        let mut horizon = Horizon::new(Duration::from_secs(100), std::iter::empty());
        assert_eq!(
            worker_reports(&mut horizon, 100..=112),
            [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 100, 101, 102]
        );
    }

    #[test]
    fn after_a_restart_it_waits_for_the_known_coordinators() {
        let mut horizon = Horizon::new(
            Duration::from_secs(100),
            ["back".to_owned(), "gone".to_owned()].into_iter(),
        );
        assert_eq!(worker_reports(&mut horizon, 100..=130).last(), Some(&0));
        assert_eq!(report(&mut horizon, 130, "back", Timestamp(7)), 0);
        assert_eq!(worker_reports(&mut horizon, 131..=160).last(), Some(&7));
    }

    #[test]
    fn a_pause_of_the_catalog_is_not_the_silence_of_a_reader() {
        let mut horizon = Horizon::new(Duration::ZERO, std::iter::empty());
        worker_reports(&mut horizon, 0..=20);
        report(&mut horizon, 20, "coordinator", Timestamp(7));
        assert_eq!(report(&mut horizon, 1_000, "worker", Timestamp::MAX), 7);
        assert_eq!(worker_reports(&mut horizon, 1_001..=1_060).last(), Some(&1_050));
    }
}
