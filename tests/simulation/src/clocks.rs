//! The clock that a node of a replicated cluster reads: its rate is off by up to a tenth, and
//! wanders a little; its time of day is wrong, and can be set. A synchronized one keeps the
//! promise of [`OFFSET_MS_MAX`]. A separate coordinator's is right, unless it was suspended.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use common::clock::{Clock, SystemClock};

use crate::random::RandomSource;

const RATES: [f64; 5] = [0.9, 0.999, 1.0, 1.001, 1.1];
/// The rate swings by this share of itself, about every six seconds.
const WANDER: f64 = 0.000_2;
/// How far the time of day is ahead, at most.
const SKEW_MICROS_MAX: u64 = 2_000_000;
/// The same of a synchronized clock. With the swings, two differ by up to the offset.
const SYNCHRONIZED_MICROS_MAX: u64 = 1_200;
pub(crate) const OFFSET_MS_MAX: u32 = 2;

/// Of one life.
#[derive(Debug)]
pub(crate) struct FaultyClock {
    truth: SystemClock,
    rate: f64,
    skew_micros_max: u64,
    /// The time of day at monotonic time 0.
    origin_micros: AtomicI64,
}

impl FaultyClock {
    pub(crate) fn new(random: &RandomSource, is_synchronized: bool) -> Self {
        let (rate, skew_micros_max) = match is_synchronized {
            true => (1.0, SYNCHRONIZED_MICROS_MAX),
            false => (*random.pick(&RATES), SKEW_MICROS_MAX),
        };
        let clock =
            Self { truth: SystemClock::new(), rate, skew_micros_max, origin_micros: 0.into() };
        clock.set(random);
        clock
    }

    /// The time of day has stood still for so long.
    pub(crate) fn fall_behind(&self, time: Duration) {
        self.origin_micros.fetch_sub(time.as_micros() as i64, Ordering::Relaxed);
    }

    /// Makes the time of day jump, forward or back.
    pub(crate) fn set(&self, random: &RandomSource) {
        let wanted = self.truth.unix_micros() + random.below(self.skew_micros_max).cast_signed();
        self.origin_micros.fetch_add(wanted - self.unix_micros(), Ordering::Relaxed);
    }
}

/// The clock of a machine that can be suspended: it does not count the time in between.
#[derive(Debug)]
pub(crate) struct SuspendableClock {
    truth: SystemClock,
    lost_micros: AtomicU64,
}

impl SuspendableClock {
    pub(crate) fn new() -> Self {
        Self { truth: SystemClock::new(), lost_micros: AtomicU64::new(0) }
    }

    /// Takes back so much of the time for which its node has been paused.
    pub(crate) fn lose(&self, time: Duration) {
        self.lost_micros.fetch_add(time.as_micros() as u64, Ordering::Relaxed);
    }
}

impl Clock for SuspendableClock {
    fn unix_micros(&self) -> i64 {
        self.truth.unix_micros() - self.lost_micros.load(Ordering::Relaxed).cast_signed()
    }

    fn monotonic(&self) -> Duration {
        let lost = Duration::from_micros(self.lost_micros.load(Ordering::Relaxed));
        self.truth.monotonic().saturating_sub(lost)
    }
}

impl Clock for FaultyClock {
    fn unix_micros(&self) -> i64 {
        self.origin_micros.load(Ordering::Relaxed) + self.monotonic().as_micros() as i64
    }

    fn monotonic(&self) -> Duration {
        let seconds = self.truth.monotonic().as_secs_f64();
        Duration::from_secs_f64(self.rate * (seconds + WANDER * seconds.sin()))
    }
}
