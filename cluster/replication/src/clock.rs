//! The clock of elections and leases: the monotonic one, except that a simulation gives each node a
//! rate of its own.
//!
//! An [`Instant`] is always a point in true time, so that timers can be set to it. Durations are
//! counted by the node's clock.

use std::ops::{Add, AddAssign, Sub, SubAssign};
use std::time::Duration;

use common::simulation::clock_rate;

/// Raft's timers fire together, this far apart. Those of elections must not: all nodes tick at the
/// same moments, and their votes would split.
const TICK: Duration = Duration::from_millis(50);

/// Sleeps until the first tick after a deadline.
pub(crate) fn tick_after(deadline: tokio::time::Instant) -> tokio::time::Sleep {
    rpc::beat::beat_after(TICK, deadline)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Instant(pub(crate) tokio::time::Instant);

/// The true time in which this node counts a duration.
pub(crate) fn true_time(counted: Duration) -> Duration {
    clock_rate().map_or(counted, |rate| counted.div_f64(rate))
}

impl openraft::Instant for Instant {
    fn now() -> Self {
        Self(tokio::time::Instant::now())
    }

    fn checked_add(&self, counted: Duration) -> Option<Self> {
        self.0.checked_add(true_time(counted)).map(Self)
    }

    fn checked_sub(&self, counted: Duration) -> Option<Self> {
        self.0.checked_sub(true_time(counted)).map(Self)
    }
}

impl Add<Duration> for Instant {
    type Output = Self;

    fn add(self, counted: Duration) -> Self {
        Self(self.0 + true_time(counted))
    }
}

impl Sub<Duration> for Instant {
    type Output = Self;

    fn sub(self, counted: Duration) -> Self {
        Self(self.0 - true_time(counted))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Self) -> Duration {
        let passed = self.0 - earlier.0;
        clock_rate().map_or(passed, |rate| passed.mul_f64(rate))
    }
}

impl AddAssign<Duration> for Instant {
    fn add_assign(&mut self, counted: Duration) {
        *self = *self + counted;
    }
}

impl SubAssign<Duration> for Instant {
    fn sub_assign(&mut self, counted: Duration) {
        *self = *self - counted;
    }
}
