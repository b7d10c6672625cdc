//! The clock that a node of a replicated cluster reads: its rate is off by up to a tenth, and
//! wanders a little; its time of day is wrong, and can be set.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use common::clock::{Clock, SystemClock};

use crate::random::RandomSource;

const RATES: [f64; 5] = [0.9, 0.999, 1.0, 1.001, 1.1];
/// The rate swings by this share of itself, about every six seconds.
const WANDER: f64 = 0.000_2;
/// How far the time of day is ahead, at most.
const SKEW_MICROS_MAX: u64 = 2_000_000;

/// Of one life.
#[derive(Debug)]
pub(crate) struct FaultyClock {
    truth: SystemClock,
    rate: f64,
    /// The time of day at monotonic time 0.
    origin_micros: AtomicI64,
}

impl FaultyClock {
    pub(crate) fn new(random: &RandomSource) -> Self {
        let clock =
            Self { truth: SystemClock::new(), rate: *random.pick(&RATES), origin_micros: 0.into() };
        clock.set(random);
        clock
    }

    /// Makes the time of day jump, forward or back.
    pub(crate) fn set(&self, random: &RandomSource) {
        let wanted = self.truth.unix_micros() + random.below(SKEW_MICROS_MAX).cast_signed();
        self.origin_micros.fetch_add(wanted - self.unix_micros(), Ordering::Relaxed);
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
