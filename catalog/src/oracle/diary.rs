//! What a restore must know to turn a time of day into a timestamp.
//!
//! A timestamp usually has the time of day in its upper bits. While the oracle is ahead of the
//! clock, as after a failover or after the clock was set back, only its *readings* say which
//! timestamp was the last at a moment. They are kept in memory until the next revision
//! ([`crate::backup::Revision`]), so they can be lost. Each revision therefore has a [`ClockNote`],
//! from which [`uncertain_moments`] derives the moments that no restore can find.

use std::ops::RangeInclusive;
use std::time::Duration;

use common::ids::Timestamp;
use serde::{Deserialize, Serialize};

use super::{WINDOW, physical_micros};

/// While the oracle is ahead of the clock, it keeps one reading for each interval of this length,
/// and no more than cover a window.
const READING_MICROS: i64 = 250;
const READINGS_MAX: usize = 50_000;
/// Readings of a greater lead are worth a revision of their own.
const LEAD_MICROS: i64 = 100_000;
/// The clock was set if it has moved by this much more or less than the monotonic one.
const STEP_MICROS: i64 = 1_000_000;
/// A mark that is further beyond its window does not come from the usual differences of clocks.
const SKEW_MICROS: i64 = 5_000_000;
/// Further events are merged into the last.
const EVENTS_MAX: usize = 64;

/// The catalog's clock at a revision, and what has happened since the one before. All times are
/// microseconds since 1970 UTC.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClockNote {
    pub micros: i64,
    pub events: Vec<ClockEvent>,
}

/// A break in what the readings say.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ClockEvent {
    /// A run of the oracle has begun above a mark. The last readings of the one before are lost.
    Began { micros: i64, mark: Timestamp },
    /// The clock was set between these two times.
    Set { before: i64, after: i64 },
    /// Nothing was kept of the time between these.
    Unrecorded { from: i64, to: i64 },
}

/// What one revision takes from the diary.
#[derive(Debug)]
pub(crate) struct DiaryPage {
    pub(crate) readings: Vec<(i64, Timestamp)>,
    pub(crate) clock: ClockNote,
    /// The end of a lead needs a revision too, or a later run would take it for a loss.
    was_ahead: bool,
}

/// What the oracle has noted since the last revision.
#[derive(Debug, Default)]
pub(super) struct Diary {
    readings: Vec<(i64, Timestamp)>,
    events: Vec<ClockEvent>,
    /// The last time of day, and how far it was ahead of the monotonic clock.
    clock: Option<(i64, i64)>,
    /// Whether the oracle is well ahead of the clock, and whether it has been since the last
    /// revision.
    is_ahead: bool,
    was_ahead: bool,
}

impl Diary {
    /// Notes that the last timestamp has gone from `before` to `last` at a time of both clocks.
    pub(super) fn note(&mut self, now: (i64, Duration), before: Timestamp, last: Timestamp) {
        let (micros, monotonic) = now;
        let offset = micros - monotonic.as_micros() as i64;
        match self.clock.replace((micros, offset)) {
            None => self.add(ClockEvent::Began { micros, mark: before }),
            Some((before, known)) if (offset - known).abs() > STEP_MICROS => {
                self.add(ClockEvent::Set { before, after: micros });
            }
            Some(_) => {}
        }
        let lead = physical_micros(last) - micros;
        self.is_ahead = lead > LEAD_MICROS;
        self.was_ahead |= self.is_ahead;
        if lead <= READING_MICROS {
            return;
        }
        self.readings.pop_if(|(read, _)| *read / READING_MICROS == micros / READING_MICROS);
        if self.readings.len() >= READINGS_MAX {
            // The newest reading is kept, since the moments after it rest on it.
            let from = self.readings.pop().map_or(micros, |(read, _)| read);
            match self.events.last_mut() {
                Some(ClockEvent::Unrecorded { to, .. }) => *to = micros.max(*to),
                Some(_) | None => self.add(ClockEvent::Unrecorded { from, to: micros }),
            }
        }
        self.readings.push((micros, last));
    }

    fn add(&mut self, event: ClockEvent) {
        if self.events.len() < EVENTS_MAX {
            self.events.push(event);
        } else if let Some(last) = self.events.last_mut() {
            let to = last.latest().max(event.latest());
            *last = ClockEvent::Unrecorded { from: i64::MIN, to };
        }
    }

    /// Whether a revision should be written now: for an event, or else `for_readings`.
    pub(super) fn is_due(&self, for_readings: bool) -> bool {
        !self.events.is_empty() || (self.was_ahead && for_readings)
    }

    /// Empties it.
    pub(super) fn take(&mut self) -> DiaryPage {
        let was_ahead = std::mem::replace(&mut self.was_ahead, self.is_ahead);
        let micros = self.clock.map_or(0, |(micros, _)| micros);
        let clock = ClockNote { micros, events: std::mem::take(&mut self.events) };
        DiaryPage { readings: std::mem::take(&mut self.readings), clock, was_ahead }
    }

    /// Takes back what could not be stored.
    pub(super) fn put_back(&mut self, DiaryPage { readings, clock, was_ahead }: DiaryPage) {
        self.was_ahead |= was_ahead;
        self.readings.splice(..0, readings);
        let later = std::mem::replace(&mut self.events, clock.events);
        later.into_iter().for_each(|event| self.add(event));
    }
}

impl DiaryPage {
    /// Whether a restore has no need of it.
    pub(crate) fn is_empty(&self) -> bool {
        self.readings.is_empty() && self.clock.events.is_empty() && !self.was_ahead
    }
}

impl ClockEvent {
    fn latest(self) -> i64 {
        match self {
            Self::Began { micros, .. } => micros,
            Self::Set { before, after } => before.max(after),
            Self::Unrecorded { to, .. } => to,
        }
    }
}

/// The times of day whose timestamp is not known. `start` is the time and the timestamp of a
/// backup, and `notes` are those of the revisions after it, each with its timestamp.
pub fn uncertain_moments<'a>(
    start: (i64, Timestamp),
    notes: impl Iterator<Item = (Timestamp, &'a ClockNote)>,
) -> Vec<RangeInclusive<i64>> {
    let (mut seen, mut last_at, mut spans) = (vec![start.0], start.1, Vec::new());
    for (at, note) in notes {
        let last = seen.last().copied().unwrap_or(start.0);
        // A clock that is set back to a time may have been wrong since it last showed an earlier
        // one.
        let last_before = |micros: i64| {
            seen.iter().rev().copied().find(|known| *known <= micros).unwrap_or(i64::MIN)
        };
        for event in &note.events {
            spans.extend(match *event {
                ClockEvent::Began { micros, mark } => {
                    let lead = physical_micros(Timestamp(mark.0.saturating_sub(WINDOW))) - micros;
                    if lead > SKEW_MICROS || last > micros + STEP_MICROS {
                        Some(last_before(micros)..=micros.max(last))
                    } else {
                        // The lost readings matter for as long as the oracle was ahead.
                        let caught_up = physical_micros(last_at);
                        (caught_up - last > LEAD_MICROS).then(|| last..=caught_up.min(micros))
                    }
                }
                ClockEvent::Set { before, after } if last > after => {
                    Some(last_before(after)..=before.max(last))
                }
                ClockEvent::Set { before, after } => Some(before.min(after)..=before.max(after)),
                ClockEvent::Unrecorded { from, to } => Some(from..=to),
            });
        }
        seen.push(note.micros);
        last_at = at;
    }
    spans
}

/// The times of day that an oracle has skipped by beginning with a clock that was ahead. From its
/// own notes that looks like an outage. `later` is a time that was read after all of them.
pub fn skipped_moments<'a>(
    notes: impl Iterator<Item = &'a ClockNote>,
    later: i64,
) -> Vec<RangeInclusive<i64>> {
    let skipped = |event: &ClockEvent| match *event {
        ClockEvent::Began { micros, mark } if micros > later => {
            Some(physical_micros(Timestamp(mark.0.saturating_sub(WINDOW)))..=micros)
        }
        ClockEvent::Began { .. } | ClockEvent::Set { .. } | ClockEvent::Unrecorded { .. } => None,
    };
    notes.flat_map(|note| &note.events).filter_map(skipped).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::at_micros;

    const SECOND: i64 = 1_000_000;
    const DAY: i64 = 86_400 * SECOND;
    const START: i64 = 10 * DAY;

    /// An oracle's diary, and the revisions after a backup at [`START`].
    #[derive(Default)]
    struct Scene {
        diary: Diary,
        last: Timestamp,
        revisions: Vec<(Timestamp, ClockNote)>,
    }

    impl Scene {
        /// Takes a timestamp so long after the start, by a clock that is wrong by `error`.
        fn take(&mut self, elapsed: i64, error: i64) {
            let (micros, before) = (START + elapsed + error, self.last);
            self.last = at_micros(micros).max(Timestamp(before.0 + 1));
            self.diary.note((micros, Duration::from_micros(elapsed as u64)), before, self.last);
        }

        /// The same, with a revision.
        fn revise(&mut self, elapsed: i64, error: i64) {
            self.take(elapsed, error);
            self.revisions.push((self.last, self.diary.take().clock));
        }

        fn crash(&mut self) {
            (self.diary, self.last) = (Diary::default(), Timestamp(self.last.0 + WINDOW));
        }

        /// Which of these seconds after the start are uncertain.
        fn uncertain(&self, seconds: &[i64]) -> Vec<i64> {
            let notes = self.revisions.iter().map(|(at, note)| (*at, note));
            let spans = uncertain_moments((START, at_micros(START)), notes);
            let is_in = |at: &i64| spans.iter().any(|span| span.contains(&(START + at * SECOND)));
            seconds.iter().copied().filter(is_in).collect()
        }
    }

    #[test]
    fn a_failover_loses_moments_only_while_the_oracle_is_ahead() {
        let mut scene = Scene::default();
        scene.revise(0, 0);
        scene.take(60 * SECOND, 0);
        scene.crash();
        scene.revise(61 * SECOND, 0);
        scene.revise(63 * SECOND, 0);
        scene.crash();
        scene.revise(100 * SECOND, 0);
        assert_eq!(scene.uncertain(&[30, 62, 64, 69, 71, 101]), [64, 69]);
    }

    #[test]
    fn moments_are_uncertain_around_a_clock_that_is_set() {
        let mut scene = Scene::default();
        scene.revise(0, 0);
        scene.take(10 * SECOND, 0);
        scene.revise(11 * SECOND, -DAY);
        scene.revise(20 * SECOND, 0);
        assert_eq!(scene.uncertain(&[5, 15, 21]), [5, 15]);

        // A leader whose clock is ahead for its whole term.
        let mut scene = Scene::default();
        scene.revise(10 * SECOND, 0);
        scene.crash();
        scene.revise(11 * SECOND, DAY);
        scene.crash();
        scene.revise(50 * SECOND, 0);
        assert_eq!(scene.uncertain(&[5, 30]), [30]);
    }

    #[test]
    fn readings_beyond_the_limit_are_known_to_be_missing() {
        let mut scene = Scene::default();
        scene.revise(0, 0);
        scene.last = at_micros(START + DAY);
        (1..60_000).for_each(|millis| scene.take(millis * 1_000, 0));
        scene.revise(60 * SECOND, 0);
        assert_eq!(scene.uncertain(&[49, 51, 59, 61]), [51, 59]);
    }
}
