//! Transaction ids. They are taken from the oracle in runs, so that a transaction makes no call for
//! its own.

use std::ops::Range;
use std::time::Duration;

use common::error::Report;
use common::ids::TransactionId;
use parking_lot::Mutex;

use crate::coordinator::Coordinator;

/// Ids that are taken at once.
const RUN: u32 = 16_384;
/// An id is a timestamp, and a group forgets the commits of old ones: a run is discarded at this
/// age.
const AGE_MAX: Duration = Duration::from_secs(1);

/// The reserved run, and when it was asked for, by the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct TransactionIds(Mutex<(Range<u64>, Duration)>);

impl TransactionIds {
    /// An id that no other transaction has.
    pub(crate) async fn next(&self, coordinator: &Coordinator) -> Result<TransactionId, Report> {
        let now = coordinator.clock.monotonic();
        if let Some(id) = self.draw(now) {
            return Ok(id);
        }
        let first = coordinator.catalog.timestamps(RUN).await?.0;
        *self.0.lock() = (first + 1..first + u64::from(RUN), now);
        Ok(TransactionId(first))
    }

    fn draw(&self, now: Duration) -> Option<TransactionId> {
        let (run, asked) = &mut *self.0.lock();
        run.next().filter(|_| now.saturating_sub(*asked) < AGE_MAX).map(TransactionId)
    }
}
