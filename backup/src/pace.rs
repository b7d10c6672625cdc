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
            paid: Mutex::new(Instant::now()),
            done: 0.into(),
            total: 0.into(),
            bytes: 0.into(),
        }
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

    /// Counts bytes, and waits until the rate allows more. Time that was lost is not made up for,
    /// beyond a moment.
    pub(crate) async fn pay(&self, bytes: u64) {
        const CREDIT: Duration = Duration::from_millis(50);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if self.rate > 0 {
            let until = {
                let mut paid = self.paid.lock();
                *paid = (*paid).max(Instant::now() - CREDIT)
                    + Duration::from_secs_f64(bytes as f64 / self.rate as f64);
                *paid
            };
            tokio::time::sleep_until(until).await;
        }
    }
}
