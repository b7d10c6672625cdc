//! Bounds on the oracle's time, from readings of its [timeline](super::timeline).
//!
//! A reading was taken at some moment between its request and its answer. Two readings therefore
//! bound the mean rate of the timeline against this node's monotonic clock, so clocks of any
//! constant rate are safe. The one assumption is that the present rate is within [`WANDER`] of that
//! mean. Each reading checks it.
//!
//! A reading that was held up on its way says little, so each bound comes from the best of the
//! last second.
//!
//! No reading shows how its round trip divides into two ways, so a node in another region has
//! bounds as wide as that. Where the operator promises synchronized clocks, the time of day
//! [narrows](Sample::narrowed) them.

use std::time::Duration;

use common::ids::Timestamp;
use rpc::catalog_api::ClockReading;

use super::physical_micros;
use super::timeline::SLACK;

const WANDER: f64 = 0.001;
/// The mean rate is taken over at least this time, once there are such readings.
const WINDOW: Duration = Duration::from_secs(10);
/// A bound rests on a sample for this long at most.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(1);
/// Older readings are forgotten.
const WINDOW_MAX: Duration = Duration::from_secs(60);
/// For so long after a reading outside of the bounds there are none.
const DISTRUST: Duration = Duration::from_secs(60);
/// What the timeline and the reading of two clocks may add to their offset, in microseconds.
const OFFSET_MARGIN: i64 = 50;

/// A reading, which was taken between two moments.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) reading: ClockReading,
    sent: Duration,
    received: Duration,
    round_trip: Duration,
}

impl Sample {
    pub(super) fn new(reading: ClockReading, sent: Duration, received: Duration) -> Self {
        Self { reading, sent, received, round_trip: received - sent }
    }

    /// The same between the moments at which this node's time of day was as near to the reading as
    /// it promises; `None` if it never was. The time of day was read just after the request's
    /// moment, and just before the answer's, so that a pause only widens the result.
    pub(super) fn narrowed(self, [at_sent, at_received]: [i64; 2]) -> Option<Self> {
        if self.reading.max_offset_ms == 0 {
            return Some(self);
        }
        let offset = i64::from(self.reading.max_offset_ms) * 1_000 + OFFSET_MARGIN;
        let at = physical_micros(self.reading.at);
        let time = |micros: i64| Duration::from_micros(u64::try_from(micros).unwrap_or(0));
        let sent = self.sent + time(at - offset - at_sent);
        let received = self.received.checked_sub(time(at_received - at - offset))?;
        (sent <= received).then_some(Self { sent, received, ..self })
    }
}

/// What a node has read. Samples do not overlap.
#[derive(Debug, Default)]
pub(super) struct Readings {
    /// The sample that rates are measured from, and the one that will replace it.
    anchors: Option<[Sample; 2]>,
    bounds: Option<Bounds>,
    distrusted_until: Duration,
}

/// The oracle's time after a sample.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// The latest, and those that give the tightest bounds.
    sample: Sample,
    lower: Sample,
    upper: Sample,
    /// In timestamps a second.
    slowest: f64,
    fastest: f64,
}

impl Readings {
    /// Returns `false` if the sample shows that a clock has changed its rate, or jumped.
    pub(super) fn add(&mut self, sample: Sample) -> bool {
        let anchors = self.anchors.filter(|[older, _]| {
            older.reading.timeline == sample.reading.timeline
                && sample.sent < older.sent + WINDOW_MAX
        });
        let earlier = anchors.and(self.bounds);
        let is_sound = earlier.is_none_or(|bounds| bounds.admit(&sample));
        if !is_sound {
            self.distrusted_until = sample.received + DISTRUST;
        }
        let anchors = match anchors.filter(|_| is_sound) {
            Some([_, newer]) if newer.received + WINDOW < sample.sent => [newer, sample],
            Some(anchors) => anchors,
            None => [sample; 2],
        };
        let bounds = Bounds::between(&anchors[0], sample);
        (self.anchors, self.bounds) = (Some(anchors), bounds.map(|it| it.tightened(earlier)));
        is_sound
    }

    /// Has no bounds for a while.
    pub(super) fn distrust(&mut self, now: Duration) {
        *self = Self { distrusted_until: now + DISTRUST, ..Self::default() };
    }

    pub(super) fn bounds(&self, now: Duration) -> Option<Bounds> {
        self.bounds.filter(|_| now >= self.distrusted_until)
    }
}

impl Bounds {
    fn between(anchor: &Sample, sample: Sample) -> Option<Self> {
        let ticks = sample.reading.at.0.checked_sub(anchor.reading.at.0)? as f64;
        let shortest = sample.sent.checked_sub(anchor.received)?.as_secs_f64();
        let longest = sample.received.checked_sub(anchor.sent)?.as_secs_f64();
        (ticks > 0.0 && shortest > 0.0).then(|| Self {
            sample,
            lower: sample,
            upper: sample,
            slowest: ticks / longest * (1.0 - WANDER),
            fastest: ticks / shortest * (1.0 + WANDER),
        })
    }

    fn tightened(mut self, earlier: Option<Self>) -> Self {
        let Some(Self { lower, upper, .. }) = earlier else { return self };
        let (now, mixed) = (self.sample.received, Self { lower, upper, ..self });
        if lower.sent + SAMPLE_AGE_MAX > now && mixed.lowest(now) > self.lowest(now) {
            self.lower = lower;
        }
        if upper.sent + SAMPLE_AGE_MAX > now && mixed.highest(now) < self.highest(now) {
            self.upper = upper;
        }
        self
    }

    fn admit(&self, next: &Sample) -> bool {
        (self.lowest(next.sent)..=self.highest(next.received)).contains(&next.reading.at)
    }

    fn lowest(&self, now: Duration) -> Timestamp {
        let since = now.saturating_sub(self.lower.received).as_secs_f64();
        Timestamp(self.lower.reading.at.0.saturating_add((since * self.slowest) as u64))
    }

    fn highest(&self, now: Duration) -> Timestamp {
        let since = now.saturating_sub(self.upper.sent).as_secs_f64();
        Timestamp(self.upper.reading.at.0.saturating_add((since * self.fastest).ceil() as u64))
    }

    /// A timestamp above all that the oracle has issued, if it is below [`Self::end`].
    pub(super) fn above(&self, now: Duration) -> Timestamp {
        Timestamp(self.highest(now).0.saturating_add(SLACK + 1))
    }

    /// The end of the oracle's promise.
    pub(super) fn end(&self) -> Timestamp {
        self.sample.reading.until
    }

    /// From when the oracle issues only higher timestamps than this one, which is below the end.
    pub(super) fn passes(&self, at: Timestamp) -> Duration {
        let ticks = (at.0 + 1).saturating_sub(self.lower.reading.at.0) as f64;
        self.lower.received + Duration::from_secs_f64(ticks / self.slowest)
    }

    /// See [`ClockReading::is_crowded`].
    pub(super) fn is_crowded(&self) -> bool {
        self.sample.reading.is_crowded
    }

    /// What a call to the oracle has taken.
    pub(super) fn round_trip(&self) -> Duration {
        self.sample.round_trip
    }
}
