//! Waiting for a condition, with a limit.

use std::time::Duration;

use common::clock::{Clock, SystemClock};

/// How often a condition is looked at.
const INTERVAL: Duration = Duration::from_millis(10);

/// Calls `attempt` until it gives something; `None` after `limit`.
pub fn until<T>(limit: Duration, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
    let clock = SystemClock::new();
    loop {
        if let Some(found) = attempt() {
            return Some(found);
        }
        if clock.monotonic() >= limit {
            return None;
        }
        std::thread::sleep(INTERVAL);
    }
}

/// Lets time pass, where the time itself is part of a scenario: how long a fault lasts, or the pace
/// of a load.
pub fn pass(time: Duration) {
    std::thread::sleep(time);
}
