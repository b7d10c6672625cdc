//! The timestamp oracle: increasing 64-bit timestamps, physical time in the upper bits and a
//! counter in the lower ones.
//!
//! Its high-water mark is durable before any timestamp below it is used; after a restart it begins
//! at the mark. Workers report the highest timestamp in their logs when they register, and the
//! oracle goes on above it.

use std::sync::Arc;

use common::clock::Clock;
use common::ids::Timestamp;
use parking_lot::Mutex;

use crate::error::CatalogError;
use crate::store::{Backend, Counter};

/// The counter's bits: a thousand timestamps in a microsecond before the oracle runs ahead of the
/// clock.
const COUNTER_BITS: u32 = 10;
/// How far ahead the mark is stored: ten seconds.
pub(crate) const WINDOW: u64 = 10_000_000 << COUNTER_BITS;

/// While the oracle is ahead of the clock, it keeps one reading for each interval of this length,
/// and no more than cover a window.
const READING_MICROS: i64 = 250;
const READINGS_MAX: usize = 50_000;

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
    /// See [`crate::backup::Revision::readings`].
    readings: Vec<(i64, Timestamp)>,
}

impl Oracle {
    /// An oracle that begins above everything that was ever given out.
    pub(crate) fn open(store: Arc<dyn Backend>, clock: Arc<dyn Clock>) -> Self {
        let mark = store.mark(Counter::Oracle);
        Self {
            store,
            clock,
            state: Mutex::new(OracleState { last: mark, mark, readings: Vec::new() }),
        }
    }

    /// The first of `count` consecutive timestamps, above all that were given before.
    pub fn take(&self, count: u32) -> Result<Timestamp, CatalogError> {
        let now = self.clock.unix_micros();
        let physical = at_micros(now).0;
        let mut state = self.state.lock();
        let first = physical.max(state.last + 1);
        let last = first + u64::from(count.max(1)) - 1;
        if last >= state.mark {
            let mark = last + WINDOW;
            self.store.set_mark(Counter::Oracle, mark)?;
            state.mark = mark;
        }
        state.last = last;
        if physical_micros(Timestamp(last)) - now > READING_MICROS {
            state.readings.pop_if(|(read, _)| *read / READING_MICROS == now / READING_MICROS);
            if state.readings.len() < READINGS_MAX {
                state.readings.push((now, Timestamp(last)));
            }
        }
        Ok(Timestamp(first))
    }

    /// The readings since the last call.
    pub(crate) fn take_readings(&self) -> Vec<(i64, Timestamp)> {
        std::mem::take(&mut self.state.lock().readings)
    }

    /// Lowers the mark to what was given out, so that the next run does not begin ahead of the
    /// clock.
    pub fn return_window(&self) -> Result<(), CatalogError> {
        let mut state = self.state.lock();
        state.mark = state.mark.min(state.last + 1);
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
