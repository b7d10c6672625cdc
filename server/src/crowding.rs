//! Rests the runtime's spare threads while the machine has no processors for them.
//!
//! The runtime wakes a second thread whenever two tasks are ready. If that thread must queue for a
//! processor, it does the work no sooner, and the wake-up and the cold caches cost a sixth of a
//! short transaction. So threads that the process's CPU time does not need then *rest*: each runs a
//! task that sleeps, since the runtime has no way to change their number.
//!
//! A CPU quota that runs out is a different shortage, which `common::tasks::pacing` handles.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::time::Duration;

use common::clock::{Clock, SystemClock};
use common::tasks;
use tokio::runtime::Handle;

/// Between a thread's looks at its times, if it has woken so often meanwhile. One that wakes
/// seldom is idle or saturated, and gains nothing.
const LOOK: Duration = Duration::from_millis(50);
const WAKES_MIN: u32 = 25;
/// A thread queues if it waits for a processor for this part of its running time.
const WAITING_PART: u32 = 4;
/// The share of a processor that each remaining thread may have to use.
const LOAD_MAX: f64 = 0.9;
/// A rest ends after so many looks, or after one at a higher load. It also ends after a watch in
/// which no other thread has run out of work.
const LOOKS_MAX: u32 = 40;
const WATCH: Duration = Duration::from_millis(10);

thread_local! {
    /// When this thread has last looked, what it saw, and how often it has woken since.
    static LOOKED: Cell<(Duration, Option<Times>, u32)> = Cell::default();
}

/// How long a thread has run and has waited for a processor, and how long its process has run.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    running: Duration,
    waiting: Duration,
    process: Duration,
}

impl Times {
    fn own() -> Option<Self> {
        let text = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
        let mut times = text.split(' ').map(|it| it.parse().ok().map(Duration::from_nanos));
        let process = cpu_time::ProcessTime::try_now().ok()?.as_duration();
        Some(Self { running: times.next()??, waiting: times.next()??, process })
    }

    /// How many threads the process's load needs.
    fn needed(self, before: Self, elapsed: Duration) -> usize {
        let load = self.process.saturating_sub(before.process).div_duration_f64(elapsed);
        (load / LOAD_MAX).ceil() as usize
    }

    /// How many of the threads should rest: half of them at most.
    fn spare(self, before: Self, elapsed: Duration, threads: usize) -> usize {
        let has_queued = self.waiting.saturating_sub(before.waiting) * WAITING_PART
            > self.running.saturating_sub(before.running);
        if has_queued {
            threads.saturating_sub(self.needed(before, elapsed)).min(threads / 2)
        } else {
            0
        }
    }
}

/// One for the threads of a runtime.
#[derive(Debug, Default)]
pub(crate) struct Crowding {
    clock: SystemClock,
    resting: AtomicUsize,
    /// Counted while threads rest.
    wakes: AtomicU64,
}

impl Crowding {
    /// For a thread that had run out of work, and has some again. Rests begin only after a look
    /// during which all threads have worked, since fewer can hide a higher load.
    pub(crate) fn note_wake(self: &Arc<Self>) {
        if self.resting.load(Relaxed) > 0 {
            self.wakes.fetch_add(1, Relaxed);
            return LOOKED.set((Duration::ZERO, None, WAKES_MIN));
        }
        let ((looked, before, wakes), now) = (LOOKED.get(), self.clock.monotonic());
        if wakes < WAKES_MIN || (before.is_some() && now < looked + LOOK) {
            return LOOKED.set((looked, before, wakes.saturating_add(1)));
        }
        let times = Times::own();
        LOOKED.set((now, times, 0));
        if let Some((times, before)) = times.zip(before).filter(|_| now < looked + 2 * LOOK) {
            let threads = Handle::current().metrics().num_workers();
            self.begin_rests(times.spare(before, now - looked, threads));
        }
    }

    fn begin_rests(self: &Arc<Self>, count: usize) {
        if self.resting.compare_exchange(0, count, Relaxed, Relaxed).is_err() {
            return;
        }
        for crowding in std::iter::repeat_n(self, count).map(Arc::clone) {
            tasks::spawn("rest", async move {
                crowding.rest();
                crowding.resting.fetch_sub(1, Relaxed);
            });
        }
    }

    /// Keeps the calling task's thread from other work.
    fn rest(&self) {
        // No other thread can take a task that has yielded here, or the one that is to run next.
        // This puts them into the queue, and the second task below wakes a thread to take them.
        tasks::block_here(|| ());
        // That task stays behind. If it runs, another thread has taken this one's place.
        let is_replaced = Arc::new(AtomicBool::new(false));
        let mark = Arc::clone(&is_replaced);
        tasks::spawn("rest", async {});
        tasks::spawn("rest", async move { mark.store(true, Relaxed) });
        let threads = Handle::current().metrics().num_workers();
        for _ in 0..LOOKS_MAX {
            let (began, before) = (self.clock.monotonic(), Times::own().unwrap_or_default());
            while self.clock.monotonic() < began + LOOK {
                let wakes = self.wakes.load(Relaxed);
                std::thread::sleep(WATCH);
                if is_replaced.load(Relaxed) || self.wakes.load(Relaxed) == wakes {
                    return;
                }
            }
            let needed = |now: Times| now.needed(before, self.clock.monotonic() - began);
            if Times::own().is_none_or(|now| needed(now) + self.resting.load(Relaxed) > threads) {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_threads_that_queue_and_that_the_load_does_not_need_are_spare() {
        let spare = |waiting: u32, process: u32, threads| {
            let [running, waiting, process] = [40, waiting, process].map(|it| LOOK * it / 100);
            Times { running, waiting, process }.spare(Times::default(), LOOK, threads)
        };
        assert_eq!([spare(30, 70, 2), spare(5, 70, 2), spare(30, 130, 2)], [1, 0, 0]);
        assert_eq!([spare(30, 10, 1), spare(30, 70, 16), spare(30, 1_100, 16)], [0, 8, 3]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_task_that_has_yielded_runs_while_its_thread_rests() {
        for _ in 0..50 {
            let (crowding, has_run) = (Arc::<Crowding>::default(), Arc::<AtomicBool>::default());
            let (own, mark) = (Arc::clone(&crowding), Arc::clone(&has_run));
            let rest = tasks::spawn("yields", async move {
                let seen = Arc::clone(&mark);
                let rest = tasks::spawn("rest", async move {
                    own.rest();
                    seen.load(Relaxed)
                });
                tokio::task::yield_now().await;
                mark.store(true, Relaxed);
                (rest,)
            });
            // As the other threads would, which keeps the rest from ending.
            while !has_run.load(Relaxed) {
                crowding.wakes.fetch_add(1, Relaxed);
                std::thread::yield_now();
            }
            assert!(rest.await.unwrap().0.await.unwrap());
        }
    }
}
