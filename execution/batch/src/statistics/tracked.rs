//! One table's statistics over time, and the task that keeps them current.
//!
//! The task checks the table every [`CHECK_INTERVAL`], and at once on request. It ends when the
//! table has been neither used nor written for [`QUIET_CHECKS`] checks; the next use starts it
//! again. To notice a use without a cost to statements, each check sets the bit [`UNUSED`] beside
//! the generation, and only the first reader that finds it set does more than load it.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use catalog::objects::Table;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::TableStatistics;
use super::refresh::{History, SLOW_ROWS, Urgency};
use super::store::Store;
use super::table::reads_alike;

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// While [`History::is_loading`].
const LOADING_INTERVAL: Duration = Duration::from_millis(250);
const QUIET_CHECKS: u32 = 8;
/// A table is suspected at most this often.
const SUSPICION_INTERVAL: Duration = Duration::from_secs(5);
const UNUSED: u64 = 1;
const GENERATION_STEP: u64 = 2;

/// The statistics of one definition of a table. A plan holds it, and compares
/// [`Self::generation`] at each execution.
#[derive(Debug)]
pub struct Tracked {
    pub(super) table: Arc<Table>,
    this: Weak<Self>,
    store: Weak<Store>,
    current: ArcSwapOption<TableStatistics>,
    generation: AtomicU64,
    state: Mutex<State>,
    requests: Notify,
    /// The number of the last request whose check has ended. It also signals a new generation.
    served: watch::Sender<u64>,
}

#[derive(Debug, Default)]
struct State {
    /// The task has it while it runs.
    history: Option<History>,
    /// The statistics with which this generation began.
    baseline: Option<TableStatistics>,
    requested: u64,
    urgency: Urgency,
    quiet_checks: u32,
    used: Option<Instant>,
    suspected: Option<Instant>,
    is_evicted: bool,
}

impl Tracked {
    /// `None` until the first have arrived. Read [`Self::generation`] before them.
    pub fn current(&self) -> Option<Arc<TableStatistics>> {
        self.current.load_full()
    }

    /// Changes when the statistics first arrive, change materially, or are evicted; the holder then
    /// asks [`super::Statistics::table`] again. Counts as a use of the table.
    pub fn generation(&self) -> u64 {
        let generation = self.generation.load(Ordering::Acquire);
        if generation & UNUSED != 0 {
            self.note_use();
        }
        generation / GENERATION_STEP
    }

    pub(super) fn new(
        store: Weak<Store>,
        table: &Arc<Table>,
        inherited: Option<TableStatistics>,
    ) -> Arc<Self> {
        let state = State { history: Some(History::default()), requested: 1, ..State::default() };
        Arc::new_cyclic(|this| Self {
            table: Arc::clone(table),
            this: Weak::clone(this),
            store,
            current: ArcSwapOption::new(inherited.map(Arc::new)),
            generation: AtomicU64::new(UNUSED),
            state: Mutex::new(state),
            requests: Notify::new(),
            served: watch::Sender::new(0),
        })
    }

    pub(super) fn describes(&self, table: &Arc<Table>) -> bool {
        let (own, theirs) = (&self.table.columns, &table.columns);
        Arc::ptr_eq(&self.table, table)
            || (self.table.storage == table.storage
                && own.len() == theirs.len()
                && own.iter().zip(theirs).all(|(own, theirs)| reads_alike(own, theirs)))
    }

    /// Asks for a check that begins after this call.
    pub(super) fn request(&self, urgency: Urgency) {
        {
            let mut state = self.state.lock();
            state.requested += 1;
            state.urgency = state.urgency.max(urgency);
            state.quiet_checks = 0;
            if state.history.is_none() {
                self.requests.notify_one();
            }
        }
        self.note_use();
    }

    pub(super) fn suspect(&self) {
        let mut state = self.state.lock();
        if state.suspected.is_none_or(|last| last.elapsed() >= SUSPICION_INTERVAL) {
            state.suspected = Some(Instant::now());
            drop(state);
            self.request(Urgency::Suspected);
        }
    }

    /// Waits until the checks that were requested so far have ended, well or not.
    pub async fn settled(&self) {
        self.settled_or_large(false).await;
    }

    /// The same, but if the size `suffices`, only until the table is known to be large.
    pub async fn settled_or_large(&self, suffices: bool) {
        let requested = self.state.lock().requested;
        let is_large = || self.current().is_some_and(|known| known.rows >= SLOW_ROWS as f64);
        let is_enough = |served: &u64| *served >= requested || (suffices && is_large());
        // The sender is a part of `self`, so this does not fail.
        _ = self.served.subscribe().wait_for(is_enough).await;
    }

    /// Begins a generation if the change is material, or if `replans`.
    pub(super) fn publish(&self, statistics: TableStatistics, replans: bool) {
        let (statistics, mut state) = (Arc::new(statistics), self.state.lock());
        if state.is_evicted {
            return;
        }
        self.current.store(Some(Arc::clone(&statistics)));
        if replans || state.baseline.as_ref().is_none_or(|old| statistics.differs_from(old)) {
            state.baseline = Some(statistics.without_sample());
            self.generation.fetch_add(GENERATION_STEP, Ordering::Release);
            self.served.send_modify(|_| {});
        }
    }

    /// Returns the bytes that it has freed.
    pub(super) fn drop_sample(&self) -> usize {
        let _excludes_publish = self.state.lock();
        let Some(whole) = self.current() else { return 0 };
        let rest = whole.without_sample();
        let freed = whole.bytes() - rest.bytes();
        self.current.store(Some(Arc::new(rest)));
        freed
    }

    pub(super) fn evict(&self) {
        let mut state = self.state.lock();
        (state.is_evicted, state.baseline) = (true, None);
        self.current.store(None);
        self.generation.fetch_add(GENERATION_STEP, Ordering::Release);
        self.served.send_replace(u64::MAX);
    }

    pub(super) fn is_evicted(&self) -> bool {
        self.state.lock().is_evicted
    }

    pub(super) fn last_use(&self) -> Option<Instant> {
        self.state.lock().used
    }

    #[cold]
    fn note_use(&self) {
        let (Some(this), Ok(_)) = (self.this.upgrade(), Handle::try_current()) else { return };
        let mut state = self.state.lock();
        self.generation.fetch_and(!UNUSED, Ordering::Relaxed);
        (state.used, state.quiet_checks) = (Some(Instant::now()), 0);
        if let Some(history) = state.history.take() {
            drop(state);
            common::tasks::spawn("statistics", this.keep(history));
        }
    }

    async fn keep(self: Arc<Self>, mut history: History) {
        while let Some((request, urgency)) = self.begin_check(history) {
            // Not held between checks, so that a node that stops is freed.
            let Some(store) = self.store.upgrade() else { return self.evict() };
            if history.check(&self, &store, urgency).await == Some(true) {
                self.state.lock().quiet_checks = 0;
            }
            drop(store);
            self.served.send_modify(|served| *served = request.max(*served));
            let interval = if history.is_loading { LOADING_INTERVAL } else { CHECK_INTERVAL };
            _ = tokio::time::timeout(interval, self.requests.notified()).await;
        }
    }

    /// The request that the next check serves; `None` ends the task.
    fn begin_check(&self, history: History) -> Option<(u64, Urgency)> {
        let mut state = self.state.lock();
        if state.is_evicted {
            return None;
        }
        self.generation.fetch_or(UNUSED, Ordering::Relaxed);
        if state.quiet_checks >= QUIET_CHECKS {
            state.history = Some(history);
            return None;
        }
        state.quiet_checks += 1;
        Some((state.requested, std::mem::take(&mut state.urgency)))
    }
}
