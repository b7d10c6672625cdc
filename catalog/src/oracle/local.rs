//! Timestamps without a call to the oracle.
//!
//! A batch takes timestamps above the upper [bound](super::bounds) on the oracle's time, and takes
//! effect only when the lower bound has passed them. This *commit wait* overlaps the Raft round. So
//! every timestamp that anybody acts on is one that the oracle has passed, as if it had issued it,
//! except that two groups may take the same one.
//!
//! A task reads the oracle's clock while timestamps are in demand. Without usable bounds the caller
//! asks the oracle.

use std::sync::Arc;
use std::time::Duration;

use common::clock::Clock;
use common::error::Report;
use common::ids::Timestamp;
use common::sqlstate::SqlState;
use parking_lot::Mutex;
use rpc::catalog_api::{CatalogApi, ClockReading};
use rpc::worker_api::Answer;

use super::bounds::{Readings, Sample};
use super::timeline::duration;

/// The longest commit wait. A replica is elected no sooner than 320 ms after it has received an
/// entry, so the timestamps in a new leader's log have passed.
pub const WAIT_MAX: Duration = Duration::from_millis(100);
/// What a timer may add to a wait.
const TIMER: Duration = Duration::from_millis(1);
/// How much longer than a call a wait may be where the oracle is to be spared.
const PATIENCE: Duration = Duration::from_millis(5);
/// The task ends this long after the last demand.
const IDLE: Duration = Duration::from_secs(5);
/// Between readings, at least.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// After an answer without a reading.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// One for the workers of a process, and one for its coordinator.
pub struct LocalOracle {
    catalog: Arc<dyn CatalogApi>,
    clock: Arc<dyn Clock>,
    began: Duration,
    state: Mutex<State>,
    /// Held during a reading, since samples must not overlap.
    reading: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    readings: Readings,
    last: Timestamp,
    /// When timestamps were last asked for, while the task runs.
    used: Option<Duration>,
    /// A timestamp that the oracle has passed, and when it was asked for.
    passed: Option<(Timestamp, Duration)>,
    /// No reading is asked for until then.
    unread_until: Duration,
    /// About the offset of its clock.
    has_warned: bool,
}

/// Consecutive timestamps that the oracle may not have reached yet.
#[derive(Clone, Copy, Debug)]
pub struct Ahead {
    pub first: Timestamp,
    /// When it has passed them all, by the monotonic clock.
    pub passes: Duration,
}

impl LocalOracle {
    /// One that has read nothing.
    pub fn new(catalog: Arc<dyn CatalogApi>, clock: Arc<dyn Clock>) -> Arc<Self> {
        let (state, reading) = Default::default();
        Arc::new(Self { began: clock.monotonic(), catalog, clock, state, reading })
    }

    /// The monotonic clock.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// `count` timestamps above all that have passed, of which the caller knows `passed`. `None` if
    /// a call would do better than a wait of which the caller spends `overlap` anyway.
    pub fn ahead(
        self: &Arc<Self>,
        count: u32,
        passed: Timestamp,
        overlap: Duration,
    ) -> Option<Ahead> {
        let mut state = self.state.lock();
        let now = self.now();
        if state.used.replace(now).is_none() {
            common::tasks::spawn("oracle_clock", Arc::clone(self).keep_reading());
        }
        let bounds = state.readings.bounds(now)?;
        let above = Some(bounds.above(now)).filter(|above| *above > passed)?;
        let first = above.max(Timestamp(state.last.0 + 1));
        let last = Timestamp(first.0.saturating_add(u64::from(count.max(1)) - 1));
        let passes = (last < bounds.end()).then(|| bounds.passes(last))?;
        let wait = passes.saturating_sub(now);
        let patience = if bounds.is_crowded() { PATIENCE } else { Duration::ZERO };
        let pays =
            wait <= overlap || wait + TIMER <= overlap + bounds.round_trip() * 5 / 4 + patience;
        (pays && wait <= WAIT_MAX).then(|| {
            state.last = last;
            Ahead { first, passes }
        })
    }

    /// Waits for a moment of the monotonic clock.
    pub async fn wait_until(&self, moment: Duration) {
        while let Some(left) = moment.checked_sub(self.now()).filter(|left| !left.is_zero()) {
            tokio::time::sleep(left).await;
        }
    }

    /// A timestamp above all that have passed before this call, once it has passed too.
    pub async fn snapshot(self: &Arc<Self>) -> Answer<Timestamp> {
        let Some(Ahead { first, passes }) = self.ahead(1, Timestamp::MIN, Duration::ZERO) else {
            return self.catalog.timestamps(1).await;
        };
        self.wait_until(passes).await;
        Ok(first)
    }

    /// A timestamp that the oracle has passed, no longer ago than this. Callers share a call.
    pub async fn recent(&self, age_max: Duration) -> Answer<Timestamp> {
        let since = self.now().saturating_sub(age_max);
        let known = || self.state.lock().passed.filter(|(_, asked)| *asked >= since);
        if let Some((at, _)) = known() {
            return Ok(at);
        }
        let _reading = self.reading.lock().await;
        if known().is_none() {
            self.read_clock().await;
        }
        if let Some((at, _)) = known() {
            return Ok(at);
        }
        let (asked, at) = (self.now(), self.catalog.timestamps(1).await?);
        self.state.lock().passed = Some((at, asked));
        Ok(at)
    }

    /// Before a replica leads. Waits until the timestamps of an earlier run of this process have
    /// passed, since the only member of a group needs no election.
    pub async fn start(&self) {
        let waited = self.now().saturating_sub(self.began);
        if let Some(left) = (2 * WAIT_MAX).checked_sub(waited) {
            tokio::time::sleep(left).await;
        }
    }

    /// `count` timestamps from the oracle itself, above one that it may not have passed yet.
    pub async fn call(&self, count: u32, above: Timestamp) -> Answer<Timestamp> {
        for _ in 0..WAIT_MAX.as_millis() {
            let first = self.catalog.timestamps(count).await?;
            match above.0.checked_sub(first.0).map(duration) {
                None => return Ok(first),
                Some(left) if left > 2 * WAIT_MAX => break,
                Some(left) => tokio::time::sleep(left.max(TIMER)).await,
            }
        }
        // A commit below the rows that are there would be lost at once.
        let message = "the cluster's time is behind the newest commit of a group";
        Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Check the clock of the catalog's leader."))
    }

    async fn keep_reading(self: Arc<Self>) {
        loop {
            let reading = {
                let _reading = self.reading.lock().await;
                self.read_clock().await
            };
            // The next answer is to come before the end of this promise.
            let pause = reading.map_or(RETRY_PAUSE, |(reading, took)| {
                let lasts = duration(reading.until.0.saturating_sub(reading.at.0));
                PAUSE_MIN.max(lasts.saturating_sub(2 * took) * 2 / 3)
            });
            tokio::time::sleep(pause).await;
            // The first commit after a rest would cost a round trip to another region.
            if reading.is_some_and(|(it, took)| it.max_offset_ms > 0 && took > 2 * PATIENCE) {
                continue;
            }
            if self.state.lock().used.take_if(|used| *used + IDLE < self.now()).is_some() {
                return;
            }
        }
    }

    /// A reading, and how long it has taken.
    async fn read_clock(&self) -> Option<(ClockReading, Duration)> {
        let sent = Some(self.now()).filter(|now| *now >= self.state.lock().unread_until)?;
        let at_sent = self.clock.unix_micros();
        let answer = self.catalog.read_clock().await;
        let times_of_day = [at_sent, self.clock.unix_micros()];
        let answer = answer.inspect_err(|error| tracing::debug!(%error, "no clock was read"));
        let (received, mut state) = (self.now(), self.state.lock());
        let Ok(Some(reading)) = answer else {
            state.unread_until = received + RETRY_PAUSE / 2;
            return None;
        };
        state.passed = Some((Timestamp(reading.at.0.saturating_sub(1)), sent));
        match Sample::new(reading, sent, received).narrowed(times_of_day) {
            Some(sample) if state.readings.add(sample) => {}
            Some(_) => tracing::warn!(
                "a clock of this node or of the catalog's leader has jumped or changed its rate: \
                 commits ask the catalog for timestamps for a minute"
            ),
            None => {
                if state.readings.bounds(received).is_some() || !state.has_warned {
                    tracing::warn!(
                        "the clocks of this node and of the catalog's leader differ by more than \
                         partita.max_clock_offset: commits ask the catalog for timestamps"
                    );
                }
                state.has_warned = true;
                state.readings.distrust(received);
            }
        }
        Some((reading, received - sent))
    }
}

#[cfg(test)]
mod tests {
    use common::clock::ManualClock;

    use super::*;
    use crate::service::CatalogService;

    #[tokio::test]
    async fn a_call_never_gives_a_timestamp_below_the_newest_commit() {
        let (directory, clock) = (tempfile::tempdir().unwrap(), Arc::<ManualClock>::default());
        let catalog = CatalogService::open(directory.path(), Arc::<ManualClock>::clone(&clock));
        let oracle = LocalOracle::new(catalog.unwrap(), clock);
        let now = oracle.call(1, Timestamp::MIN).await.unwrap();
        assert!(oracle.call(1, now).await.unwrap() > now);
        let error = oracle.call(1, Timestamp(now.0 + (1 << 40))).await.unwrap_err();
        assert_eq!(error.sqlstate, SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE);
    }
}
