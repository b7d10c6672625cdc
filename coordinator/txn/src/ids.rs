//! The ids of transactions, and of rows without a primary key. They are timestamps, taken in runs,
//! so that a statement makes no call for its own. A run comes with each schema lease.

use std::ops::Range;
use std::time::Duration;

use common::error::Report;
use parking_lot::Mutex;
use rpc::catalog_api::ID_RUN;

use crate::coordinator::Coordinator;

/// An id tells a group how old a commit can be at most, so a run is discarded at this age.
const AGE_MAX: Duration = Duration::from_secs(1);

/// The reserved run, and when it was asked for, by the monotonic clock.
#[derive(Debug, Default)]
pub(crate) struct Ids(Mutex<(Range<u64>, Duration)>);

impl Ids {
    /// Takes a run, unless it has a later one: rows are scanned in the order of their ids.
    pub(crate) fn stock(&self, run: Range<u64>, asked: Duration) {
        let mut stock = self.0.lock();
        if run.start >= stock.0.end {
            *stock = (run, asked);
        }
    }

    fn draw(&self, count: u64, now: Duration) -> Option<Range<u64>> {
        let (run, asked) = &mut *self.0.lock();
        let drawn = run.start..run.start + count;
        (drawn.end <= run.end && now.saturating_sub(*asked) < AGE_MAX).then(|| {
            run.start = drawn.end;
            drawn
        })
    }
}

impl Coordinator {
    /// Numbers that nobody else has, above those that this coordinator has returned before.
    pub async fn take_ids(&self, count: u32) -> Result<Range<u64>, Report> {
        let now = self.clock.monotonic();
        if let Some(ids) = self.ids.draw(count.into(), now) {
            return Ok(ids);
        }
        let first = self.catalog.timestamps(count + ID_RUN).await?.0;
        let end = first + u64::from(count);
        self.ids.stock(end..end + u64::from(ID_RUN), now);
        Ok(first..end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_ascend_and_expire() {
        let (ids, now) = (Ids::default(), Duration::from_secs(5));
        ids.stock(100..110, now);
        assert_eq!(ids.draw(4, now), Some(100..104));
        ids.stock(50..60, now);
        assert_eq!(ids.draw(7, now), None);
        assert_eq!(ids.draw(5, now), Some(104..109));
        assert_eq!(ids.draw(1, now + AGE_MAX), None);
    }
}
