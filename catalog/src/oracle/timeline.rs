//! The oracle's promise to follow its monotonic clock, on which the
//! [bounds](super::bounds) of other nodes rest.
//!
//! Until the end of a promise, no timestamp that leaves the catalog is below the timeline or more
//! than [`SLACK`] above it, whatever the time of day does. Afterwards all are above that end.

use std::time::Duration;

use common::ids::Timestamp;

use super::{COUNTER_BITS, at_micros};

/// How far runs of timestamps may take the oracle ahead of its timeline: 100 µs.
pub(super) const SLACK: u64 = 100 << COUNTER_BITS;
/// A timeline that is further from the time of day, 25 µs, is not prolonged.
const TOLERANCE: u64 = 25 << COUNTER_BITS;

/// Timestamps as a function of the monotonic clock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeline {
    /// Its first timestamp, which no other timeline has.
    pub(super) origin: Timestamp,
    began: Duration,
    /// The end of the longest promise.
    pub(super) until: Timestamp,
}

impl Timeline {
    /// One that is at the time of day now, without a promise.
    pub(super) fn new(unix_micros: i64, now: Duration) -> Self {
        let origin = at_micros(unix_micros);
        Self { origin, began: now, until: origin }
    }

    pub(super) fn at(&self, now: Duration) -> Timestamp {
        Timestamp(self.origin.0 + ticks(now.saturating_sub(self.began)))
    }

    /// Whether the time of day has not been set since it began.
    pub(super) fn agrees(&self, unix_micros: i64, now: Duration) -> bool {
        self.at(now).0.abs_diff(at_micros(unix_micros).0) <= TOLERANCE
    }

    /// The time until it reaches a timestamp, or the promise ends.
    pub(super) fn time_to(&self, at: Timestamp, now: Duration) -> Duration {
        duration(at.min(self.until).0.saturating_sub(self.at(now).0))
    }
}

/// The timestamps in a time, rounded down.
pub(super) fn ticks(time: Duration) -> u64 {
    u64::try_from((time.as_nanos() << COUNTER_BITS) / 1_000).unwrap_or(u64::MAX)
}

/// The time of so many timestamps, rounded up.
pub(super) fn duration(ticks: u64) -> Duration {
    Duration::from_nanos(ticks.saturating_mul(1_000).div_ceil(1 << COUNTER_BITS))
}
