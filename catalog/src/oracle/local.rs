//! Commit timestamps without a call to the oracle.
//!
//! A batch takes timestamps above the upper [bound](super::bounds) on the oracle's time, and takes
//! effect only when the lower bound has passed them. This *commit wait* overlaps the Raft round. So
//! every timestamp that anybody acts on is one that the oracle has passed, as if it had issued it,
//! except that two groups may take the same one.
//!
//! A task reads the oracle's clock: often while there are commits, and otherwise enough to know
//! its rate. Without usable bounds the caller asks the oracle.

use std::sync::Arc;
use std::time::Duration;

use common::clock::Clock;
use common::ids::Timestamp;
use parking_lot::Mutex;
use rpc::catalog_api::CatalogApi;
use rpc::worker_api::Answer;
use tokio::sync::Notify;

use super::bounds::{Readings, Sample};
use super::timeline::duration;

/// The longest commit wait. A replica is elected no sooner than 320 ms after it has received an
/// entry, so the timestamps in a new leader's log have passed.
pub const WAIT_MAX: Duration = Duration::from_millis(100);
/// What a timer may add to a wait.
const TIMER: Duration = Duration::from_millis(1);
/// This long after the last commit, readings are this far apart.
const IDLE: Duration = Duration::from_secs(5);
/// Between readings, at least.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// After an answer without a reading.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// One for each process.
pub struct LocalOracle {
    catalog: Arc<dyn CatalogApi>,
    clock: Arc<dyn Clock>,
    began: Duration,
    state: Mutex<State>,
    busy: Notify,
}

#[derive(Default)]
struct State {
    readings: Readings,
    last: Timestamp,
    has_task: bool,
    /// When timestamps were last asked for, unless the task is idle.
    used: Option<Duration>,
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
        let (state, busy) = Default::default();
        Arc::new(Self { began: clock.monotonic(), catalog, clock, state, busy })
    }

    /// The monotonic clock.
    pub fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    /// `count` timestamps above all that have passed, of which the caller knows `passed`. `None` if
    /// a call would do better than a wait of which the caller spends `overlap` anyway.
    pub fn ahead(&self, count: u32, passed: Timestamp, overlap: Duration) -> Option<Ahead> {
        let mut state = self.state.lock();
        let now = self.now();
        if state.used.replace(now).is_none() {
            self.busy.notify_one();
        }
        let bounds = state.readings.bounds(now)?;
        let above = Some(bounds.above(now)).filter(|above| *above > passed)?;
        let first = above.max(Timestamp(state.last.0 + 1));
        let last = Timestamp(first.0.saturating_add(u64::from(count.max(1)) - 1));
        let passes = (last < bounds.end()).then(|| bounds.passes(last))?;
        let wait = passes.saturating_sub(now);
        let pays = wait <= overlap || wait + TIMER <= overlap + bounds.round_trip() * 5 / 4;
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

    /// Before a replica leads. Waits until the timestamps of an earlier run of this process have
    /// passed, since the only member of a group needs no election.
    pub async fn start(self: &Arc<Self>) {
        if !std::mem::replace(&mut self.state.lock().has_task, true) {
            common::tasks::spawn("oracle_clock", Arc::clone(self).keep_reading());
        }
        let waited = self.now().saturating_sub(self.began);
        if let Some(left) = (2 * WAIT_MAX).checked_sub(waited) {
            tokio::time::sleep(left).await;
        }
    }

    /// `count` timestamps from the oracle itself, above one that it may not have passed yet.
    pub async fn call(&self, count: u32, above: Timestamp) -> Answer<Timestamp> {
        let mut first = self.catalog.timestamps(count).await?;
        for _ in 0..WAIT_MAX.as_millis() {
            let left = above.0.checked_sub(first.0).map(duration);
            let Some(left) = left.filter(|left| *left <= 2 * WAIT_MAX) else { break };
            tokio::time::sleep(left.max(TIMER)).await;
            first = self.catalog.timestamps(count).await?;
        }
        Ok(first)
    }

    async fn keep_reading(self: Arc<Self>) {
        while Arc::strong_count(&self) > 1 {
            let pause = self.read_clock().await;
            let is_idle = {
                let used = &mut self.state.lock().used;
                used.take_if(|used| *used + IDLE < self.now());
                used.is_none()
            };
            if is_idle {
                _ = tokio::time::timeout(IDLE, self.busy.notified()).await;
            } else {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// Returns the pause before the next reading.
    async fn read_clock(&self) -> Duration {
        let sent = self.now();
        let Ok(Some(reading)) = self.catalog.read_clock().await else { return RETRY_PAUSE };
        let received = self.now();
        if !self.state.lock().readings.add(Sample { reading, sent, received }) {
            tracing::warn!(
                "the monotonic clock of this node or of the catalog's leader has jumped or changed \
                 its rate: commits ask the catalog for timestamps for a minute"
            );
        }
        // The next answer is to come well before the end of this promise.
        let lasts = duration(reading.until.0.saturating_sub(reading.at.0));
        let spare = lasts.saturating_sub(2 * (received - sent));
        PAUSE_MIN.max(spare / 2)
    }
}
