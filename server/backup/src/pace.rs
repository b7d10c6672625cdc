//! The rate limit and the progress of a backup or a restore.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// What the jobs of one command share.
#[derive(Debug)]
pub struct Pace {
    /// Requests at once.
    pub(crate) jobs: usize,
    /// Bytes a second; 0 for no limit.
    rate: u64,
    /// The same for what is read from a group that has clients.
    busy_rate: u64,
    /// The bytes so far are paid for at this time.
    paid: Mutex<Instant>,
    /// The share that is done is the first of these divided by the second.
    pub(crate) done: AtomicU64,
    pub(crate) total: AtomicU64,
    bytes: AtomicU64,
}

impl Pace {
    /// For so many requests at once, and so many bytes a second.
    pub fn new(jobs: usize, rate: u64) -> Self {
        Self {
            jobs: jobs.max(1),
            rate,
            busy_rate: rate,
            paid: Mutex::new(Instant::now()),
            done: 0.into(),
            total: 0.into(),
            bytes: 0.into(),
        }
    }

    /// With another rate for what is read from a group that has clients.
    #[must_use]
    pub fn beside_clients(self, busy_rate: u64) -> Self {
        Self { busy_rate, ..self }
    }

    /// The percentage that is done, and the bytes that were read.
    pub fn progress(&self) -> (u64, u64) {
        let [done, total, bytes] =
            [&self.done, &self.total, &self.bytes].map(|number| number.load(Ordering::Relaxed));
        ((100 * done).checked_div(total).unwrap_or(0).min(100), bytes)
    }

    pub(crate) fn advance(&self, done: u64) {
        self.done.fetch_add(done, Ordering::Relaxed);
    }

    /// Counts bytes, and waits until the rate allows more.
    pub(crate) async fn pay(&self, bytes: u64) {
        self.pay_for(bytes, false).await;
    }

    /// The same for bytes that may be from a group that has clients.
    pub(crate) async fn pay_for(&self, bytes: u64, has_clients: bool) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if let Some(until) = self.due(bytes, has_clients, Instant::now()) {
            tokio::time::sleep_until(until).await;
        }
    }

    /// Time that was lost is not made up for, beyond a moment. At the lower rate there is no such
    /// burst either.
    fn due(&self, bytes: u64, has_clients: bool, now: Instant) -> Option<Instant> {
        const CREDIT: Duration = Duration::from_millis(50);
        let rate =
            Some(if has_clients { self.busy_rate } else { self.rate }).filter(|it| *it > 0)?;
        let since = if rate < self.rate { now } else { now - CREDIT };
        let mut paid = self.paid.lock();
        *paid = (*paid).max(since) + Duration::from_secs_f64(bytes as f64 / rate as f64);
        Some(*paid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pace_with_a_second_rate_yields_to_clients() {
        let waits = |pace: Pace| {
            let now = Instant::now() + Duration::from_secs(60);
            [false, true]
                .map(|is_busy| pace.due(1_000, is_busy, now).map(|at| (at - now).as_millis()))
        };
        assert_eq!(waits(Pace::new(4, 1_000)), [Some(950), Some(1_950)]);
        assert_eq!(waits(Pace::new(4, 1_000).beside_clients(250)), [Some(950), Some(4_950)]);
        assert_eq!(waits(Pace::new(4, 0)), [None; 2]);
    }
}
