//! Paces a runtime that is running out of its control group's CPU quota.
//!
//! The kernel stops such a process for the rest of each period, although it is idle between
//! requests and pays for a wake-up with each. So while it is throttled, a thread without work
//! pauses before it looks for more. It then finds several requests, which share the wake-up and
//! their packets. A node that is short of real processors needs no pause, since its requests queue
//! anyway.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::clock::{Clock, SystemClock};
use crate::machine::Machine;

/// The bounds of a pause, in microseconds.
const PAUSE_MIN: u64 = 32;
const PAUSE_MAX: u64 = 2_048;
/// Between looks at the control group: two of the kernel's usual periods, and longer without
/// pauses.
const LOOK: Duration = Duration::from_millis(200);
const RARE_LOOK: Duration = Duration::from_secs(1);

/// One for the threads of a runtime.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    clock: SystemClock,
    /// Both in microseconds.
    pause: AtomicU64,
    next_look: AtomicU64,
    throttled_periods: Mutex<Option<u64>>,
}

impl Pacing {
    /// For a thread that has no work.
    pub(super) fn pause(&self) {
        let pause = self.length(self.clock.monotonic(), || Machine::own().throttled_periods());
        if !pause.is_zero() {
            std::thread::sleep(pause);
        }
    }

    fn length(&self, now: Duration, throttled_periods: impl FnOnce() -> u64) -> Duration {
        let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
        let mut pause = self.pause.load(Ordering::Relaxed);
        if micros(now) >= self.next_look.load(Ordering::Relaxed)
            && let Some(mut known) = self.throttled_periods.try_lock()
        {
            let periods = throttled_periods();
            pause = match known.replace(periods) {
                Some(before) if periods > before => (pause * 4).clamp(PAUSE_MIN, PAUSE_MAX),
                _ if pause < 2 * PAUSE_MIN => 0,
                _ => pause / 2,
            };
            self.pause.store(pause, Ordering::Relaxed);
            let look = if pause == 0 { RARE_LOOK } else { LOOK };
            self.next_look.store(micros(now + look), Ordering::Relaxed);
        }
        Duration::from_micros(pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_to_a_limit_while_the_process_is_throttled_and_end_afterwards() {
        let (pacing, mut now) = (Pacing::default(), Duration::ZERO);
        let pauses = [7, 7, 8, 9, 10, 11, 12, 12, 12, 12, 12, 12, 12, 12].map(|periods| {
            now += RARE_LOOK;
            let pause = pacing.length(now, || periods);
            assert_eq!(pacing.length(now + LOOK / 2, || panic!("it looks too often")), pause);
            pause.as_micros()
        });
        assert_eq!(pauses, [0, 0, 32, 128, 512, 2_048, 2_048, 1_024, 512, 256, 128, 64, 32, 0]);
    }
}
