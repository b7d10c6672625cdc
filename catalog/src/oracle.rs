//! The timestamp oracle: increasing 64-bit timestamps, physical time in the upper bits and a
//! counter in the lower ones.
//!
//! Its high-water mark is durable before any timestamp below it is used; after a restart it begins
//! at the mark. Workers report the highest timestamp in their logs when they register, and the
//! oracle goes on above it.
//!
//! The leader of a replicated catalog also promises to keep to a `timeline` while its lease lasts.
//! Other nodes derive `bounds` from that, and stamp their commits [locally](local). Its [`diary`]
//! relates timestamps to the time of day, for restores.

mod bounds;
pub mod diary;
pub mod local;
mod timeline;

use std::sync::Arc;
use std::time::Duration;

use common::clock::Clock;
use common::ids::Timestamp;
use parking_lot::Mutex;
use rpc::catalog_api::ClockReading;

use self::diary::{Diary, DiaryPage};
use self::timeline::{SLACK, Timeline, ticks};
use crate::error::CatalogError;
use crate::store::{Backend, Counter};

/// The counter's bits: a thousand timestamps in a microsecond before the oracle runs ahead of the
/// clock.
const COUNTER_BITS: u32 = 10;
/// How far ahead the mark is stored: ten seconds.
pub(crate) const WINDOW: u64 = 10_000_000 << COUNTER_BITS;

/// The longest promise to keep to the timeline.
pub const PROMISE_MAX: Duration = Duration::from_millis(300);

/// Hands out timestamps.
#[derive(Debug)]
pub struct Oracle {
    store: Arc<dyn Backend>,
    clock: Arc<dyn Clock>,
    state: Mutex<OracleState>,
}

#[derive(Debug)]
struct OracleState {
    last: u64,
    /// Nothing at or above this may be given out yet.
    mark: u64,
    diary: Diary,
    timeline: Option<Timeline>,
    makes_promises: bool,
}

impl OracleState {
    /// Makes sure that a later run begins above a timestamp.
    fn cover(&mut self, store: &dyn Backend, last: u64) -> Result<(), CatalogError> {
        if last >= self.mark {
            store.set_mark(Counter::Oracle, last + WINDOW)?;
            self.mark = last + WINDOW;
        }
        Ok(())
    }
}

impl Oracle {
    /// An oracle that begins above everything that was ever given out.
    pub(crate) fn open(store: Arc<dyn Backend>, clock: Arc<dyn Clock>) -> Self {
        let mark = store.mark(Counter::Oracle);
        let (diary, timeline) = Default::default();
        let state = OracleState { last: mark, mark, diary, timeline, makes_promises: true };
        Self { store, clock, state: Mutex::new(state) }
    }

    /// The first of `count` consecutive timestamps, above all that were given before.
    pub fn take(&self, count: u32) -> Result<Timestamp, CatalogError> {
        let mut state = self.state.lock();
        let (now, monotonic) = (self.clock.unix_micros(), self.clock.monotonic());
        let physical = match state.timeline.map(|it| (it.at(monotonic), it.until)) {
            Some((at, until)) if at < until => at,
            Some((_, until)) => at_micros(now).max(until),
            None => at_micros(now),
        };
        let first = physical.0.max(state.last + 1);
        let last = first + u64::from(count.max(1)) - 1;
        state.cover(&*self.store, last)?;
        let before = Timestamp(std::mem::replace(&mut state.last, last));
        state.diary.note((now, monotonic), before, Timestamp(last));
        Ok(Timestamp(first))
    }

    /// Reads the timeline, and promises to keep to it while no other oracle can begin. `None` while
    /// the oracle is not at the time of day.
    pub(crate) fn read_clock(
        &self,
        lease_left: impl FnOnce() -> Duration,
    ) -> Result<Option<ClockReading>, CatalogError> {
        let mut state = self.state.lock();
        let (unix_micros, now) = (self.clock.unix_micros(), self.clock.monotonic());
        let mut timeline = match state.timeline {
            Some(timeline) if timeline.agrees(unix_micros, now) => timeline,
            Some(old) if old.at(now).min(at_micros(unix_micros)) < old.until => return Ok(None),
            Some(_) | None => Timeline::new(unix_micros, now),
        };
        // After the clock, so that a pause in between cannot lengthen the promise.
        let (at, lasts) = (timeline.at(now), lease_left().min(PROMISE_MAX));
        if !state.makes_promises || lasts.is_zero() || state.last > at.0 + SLACK {
            return Ok(None);
        }
        let until = Timestamp(at.0 + ticks(lasts));
        state.cover(&*self.store, until.0)?;
        timeline.until = timeline.until.max(until);
        state.timeline = Some(timeline);
        let timeline = timeline.origin;
        Ok(Some(ClockReading { timeline, at, until, is_crowded: false, max_offset_ms: 0 }))
    }

    /// How long the timestamps that were taken must be held back, because they would break a
    /// promise.
    pub fn overrun(&self) -> Duration {
        let state = self.state.lock();
        let beyond = Timestamp(state.last.saturating_sub(SLACK));
        state.timeline.map_or(Duration::ZERO, |it| it.time_to(beyond, self.clock.monotonic()))
    }

    /// Makes no more promises. Returns the time until another oracle may begin.
    pub fn end_promises(&self) -> Duration {
        let mut state = self.state.lock();
        state.makes_promises = false;
        state.timeline.map_or(Duration::ZERO, |it| it.time_to(it.until, self.clock.monotonic()))
    }

    /// Whether its diary asks for a revision: for an event, or else `for_readings`.
    pub(crate) fn has_news(&self, for_readings: bool) -> bool {
        self.state.lock().diary.is_due(for_readings)
    }

    /// Lets `store` make durable what its diary has, which stays there if that fails.
    pub(crate) fn with_diary<T>(
        &self,
        store: impl FnOnce(&DiaryPage) -> Result<T, CatalogError>,
    ) -> Result<T, CatalogError> {
        let page = self.state.lock().diary.take();
        let stored = store(&page);
        if stored.is_err() {
            self.state.lock().diary.put_back(page);
        }
        stored
    }

    /// Lowers the mark to what was given out, so that the next run does not begin ahead of the
    /// clock.
    pub fn return_window(&self) -> Result<(), CatalogError> {
        let mut state = self.state.lock();
        let promised = state.timeline.map_or(0, |timeline| timeline.until.0);
        state.mark = state.mark.min(state.last.max(promised) + 1);
        self.store.set_mark(Counter::Oracle, state.mark)
    }

    /// Makes all later timestamps greater than `seen`.
    pub fn advance_beyond(&self, seen: Timestamp) {
        if seen != Timestamp::MAX {
            let mut state = self.state.lock();
            state.last = state.last.max(seen.0);
        }
    }
}

/// The physical part of a timestamp: microseconds since 1970 UTC.
pub fn physical_micros(at: Timestamp) -> i64 {
    i64::try_from(at.0 >> COUNTER_BITS).unwrap_or(i64::MAX)
}

/// The first timestamp of a moment.
pub fn at_micros(micros: i64) -> Timestamp {
    Timestamp(u64::try_from(micros).unwrap_or(0) << COUNTER_BITS)
}

#[cfg(test)]
mod tests;
