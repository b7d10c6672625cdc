//! Lanes: runtimes of one thread each, for tasks that mostly wait for a socket of their own.
//!
//! The threads of a shared runtime take turns at one `epoll`, and wake each other to share what it
//! reports. That costs as much as a short statement. A lane polls its own sockets, so a request is
//! read, run and answered by the thread that its arrival wakes.
//!
//! Only the task itself runs in the lane. Its timers, and the tasks that it starts, belong to the
//! shared runtime, and long work [releases](super::release_thread) the lane's thread like any
//! other.
//!
//! Lanes do not steal work. Instead a busy task compares its lane with another one after each
//! [`PERIOD`], and moves there if that evens their load.

use std::cell::Cell;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::{Handle, Runtime};
use tokio::time::Instant;

/// The time over which loads are compared.
const PERIOD: Duration = Duration::from_millis(100);
/// A task reads the clock once in so many polls.
const POLLS_PER_LOOK: u64 = 16;
/// Loads that differ by less than this part of the time are even.
const TOLERANCE_PART: u32 = 4;

thread_local! {
    /// The lane of the task that is being polled.
    static CURRENT: Cell<Option<Arc<Lane>>> = const { Cell::new(None) };
}

/// The runtime whose thread polls the running task, if that is a lane.
pub(super) fn current() -> Option<Handle> {
    let lane = CURRENT.take();
    let runtime = lane.as_ref().map(|lane| lane.runtime.clone());
    CURRENT.set(lane);
    runtime
}

/// One lane for each thread of the shared runtime. Their tasks end when this is dropped.
#[derive(Debug)]
pub struct Lanes {
    runtimes: Vec<Runtime>,
    lanes: Arc<[Arc<Lane>]>,
}

/// Aligned so that two lanes share no cache line.
#[derive(Debug)]
#[repr(align(128))]
struct Lane {
    runtime: Handle,
    tasks: AtomicUsize,
    polls: AtomicU64,
    /// How many tasks have moved in or out.
    moves: AtomicU64,
}

/// A lane's counters at one moment.
#[derive(Clone, Copy)]
struct Counts {
    busy: Duration,
    polls: u64,
    moves: u64,
}

impl Lane {
    fn counts(&self) -> Counts {
        Counts {
            busy: self.runtime.metrics().worker_total_busy_duration(0),
            polls: self.polls.load(Relaxed),
            moves: self.moves.load(Relaxed),
        }
    }
}

impl Lanes {
    /// Starts them, beside the current runtime.
    pub fn start() -> io::Result<Self> {
        let count = Handle::current().metrics().num_workers();
        let mut started = Self { runtimes: Vec::with_capacity(count), lanes: Arc::default() };
        for _ in 0..count {
            started.runtimes.push(super::runtime("lane").worker_threads(1).enable_io().build()?);
        }
        let lane = |runtime: &Runtime| {
            let (tasks, polls, moves) = Default::default();
            Arc::new(Lane { runtime: runtime.handle().clone(), tasks, polls, moves })
        };
        started.lanes = started.runtimes.iter().map(lane).collect();
        Ok(started)
    }

    /// Starts a task in the lane that has the fewest. `register` is called within each lane that
    /// the task enters, to register its socket there.
    pub fn spawn(
        &self,
        future: impl Future<Output = ()> + Send + 'static,
        register: impl FnMut() + Send + 'static,
    ) {
        let fewest = (0..self.lanes.len()).min_by_key(|at| self.lanes[*at].tasks.load(Relaxed));
        let work = Work {
            future: Box::pin(future),
            register: Box::new(register),
            shared: Handle::current(),
            lanes: Arc::clone(&self.lanes),
        };
        work.enter(fewest.unwrap_or(0));
    }
}

impl Drop for Lanes {
    fn drop(&mut self) {
        self.runtimes.drain(..).for_each(Runtime::shutdown_background);
    }
}

/// What moves from lane to lane.
struct Work {
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    register: Box<dyn FnMut() + Send>,
    shared: Handle,
    lanes: Arc<[Arc<Lane>]>,
}

impl Work {
    fn enter(mut self, number: usize) {
        let lane = Arc::clone(&self.lanes[number]);
        let _entered = lane.runtime.enter();
        (self.register)();
        lane.tasks.fetch_add(1, Relaxed);
        let period = Period::begin(&self.lanes, number, number, Instant::now());
        lane.runtime.spawn(Task { work: Some(self), lane: Arc::clone(&lane), number, period });
    }
}

/// Work in one lane.
struct Task {
    /// `None` once it has moved.
    work: Option<Work>,
    lane: Arc<Lane>,
    number: usize,
    period: Period,
}

impl Future for Task {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let Self { work: slot, lane, number, period } = self.get_mut();
        let Some(work) = slot else { return Poll::Ready(()) };
        let entered = work.shared.enter();
        CURRENT.set(Some(Arc::clone(lane)));
        let polled = work.future.as_mut().poll(context);
        CURRENT.set(None);
        drop(entered);
        lane.polls.fetch_add(1, Relaxed);
        period.polls += 1;
        if polled.is_ready() || !period.polls.is_multiple_of(POLLS_PER_LOOK) {
            return polled;
        }
        let now = Instant::now();
        if now < period.began + PERIOD {
            return Poll::Pending;
        }
        let (other, moves) = (period.other, period.should_move(&work.lanes, *number, now));
        *period = Period::begin(&work.lanes, *number, other, now);
        slot.take_if(|_| moves).map_or(Poll::Pending, |work| {
            work.enter(other);
            Poll::Ready(())
        })
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.lane.tasks.fetch_sub(1, Relaxed);
        CURRENT.set(None);
        // The future's destructors may start tasks.
        if let Some(Work { future, shared, .. }) = self.work.take() {
            let _entered = shared.enter();
            drop(future);
        }
    }
}

/// A comparison of a task's lane with another one.
struct Period {
    began: Instant,
    other: usize,
    /// Of both lanes, when it began.
    before: [Counts; 2],
    /// The task's own. They stand for its share of the lane's time.
    polls: u64,
}

impl Period {
    /// With the lane that follows `last`.
    fn begin(lanes: &[Arc<Lane>], own: usize, last: usize, began: Instant) -> Self {
        let next = |at: usize| (at + 1) % lanes.len();
        let other = if next(last) == own { next(own) } else { next(last) };
        Self { began, other, before: [own, other].map(|at| lanes[at].counts()), polls: 0 }
    }

    /// Whether the task moves. A move ends the comparisons of others that concern its two lanes, so
    /// that they do not all follow.
    fn should_move(&self, lanes: &[Arc<Lane>], own: usize, now: Instant) -> bool {
        let both = [(&lanes[own], self.before[0]), (&lanes[self.other], self.before[1])];
        let [here, there] =
            both.map(|(lane, before)| lane.counts().busy.saturating_sub(before.busy));
        let polls = self.polls.max(lanes[own].polls.load(Relaxed) - self.before[0].polls);
        let share = here.mul_f64(self.polls as f64 / polls as f64);
        evens_load(here.saturating_sub(there), share, now - self.began)
            && both.iter().all(|(lane, Counts { moves, .. })| {
                lane.moves.compare_exchange(*moves, moves + 1, Relaxed, Relaxed).is_ok()
            })
    }
}

/// Whether a task with `own` of the load should leave a lane that has `excess` more than another.
/// The move changes that by twice its own, and must reduce it clearly.
fn evens_load(excess: Duration, own: Duration, elapsed: Duration) -> bool {
    excess > elapsed / TOLERANCE_PART && excess > own + own / 2
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::atomic::AtomicBool;

    use tokio::sync::{mpsc, oneshot};

    use super::*;
    use crate::tasks::interrupt;

    const LIMIT: Duration = Duration::from_secs(30);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn busy_tasks_of_one_lane_spread() {
        let (lanes, stop) = (Lanes::start().unwrap(), Arc::new(AtomicBool::new(false)));
        let (entered, mut entries) = mpsc::unbounded_channel();
        for task in 0..4 {
            let (stop, entered) = (Arc::clone(&stop), entered.clone());
            let work = async move {
                while task % 2 == 0 && !stop.load(Relaxed) {
                    std::thread::sleep(interrupt::SLICE / 2);
                    tokio::task::yield_now().await;
                }
                std::future::pending::<()>().await;
            };
            lanes.spawn(work, move || _ = entered.send((task, Handle::current().id())));
        }
        let mut first = Vec::new();
        entries.recv_many(&mut first, 4).await;
        assert_eq!(first[0].1, first[2].1);
        let (task, lane) = tokio::time::timeout(LIMIT, entries.recv()).await.unwrap().unwrap();
        stop.store(true, Relaxed);
        assert_eq!((task % 2, lane), (0, first[1].1));
    }

    #[test]
    fn an_even_load_stays() {
        let part = |percent: u32| PERIOD * percent / 100;
        assert!(!evens_load(part(100), part(100), PERIOD), "a task that is alone");
        assert!(!evens_load(part(33), part(33), PERIOD), "two tasks against one");
        assert!(!evens_load(part(10), part(1), PERIOD), "a small difference");
        assert!(evens_load(part(100), part(50), PERIOD));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn long_work_keeps_no_other_task_of_its_lane_waiting() {
        let (lanes, stop) = (Lanes::start().unwrap(), Arc::new(AtomicBool::new(false)));
        let ((begun, has_begun), (ended, has_ended)) = (oneshot::channel(), oneshot::channel());
        let signal = Arc::clone(&stop);
        let long = async move {
            begun.send(()).unwrap();
            let endless = || (0..u64::MAX).for_each(|_| interrupt::check());
            ended.send(interrupt::run(signal, endless)).unwrap();
        };
        lanes.spawn(long, || ());
        has_begun.await.unwrap();
        lanes.spawn(async move { stop.store(true, Relaxed) }, || ());
        assert!(tokio::time::timeout(LIMIT, has_ended).await.unwrap().unwrap().is_err());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn what_a_task_starts_runs_in_the_shared_runtime() {
        let (lanes, (sender, mut receiver)) = (Lanes::start().unwrap(), mpsc::channel(2));
        for sender in [sender.clone(), sender] {
            let report = async move { sender.send(Handle::current().id()).await.unwrap() };
            lanes.spawn(async { drop(crate::tasks::spawn("report", report)) }, || ());
        }
        let seen = HashSet::from([receiver.recv().await, receiver.recv().await]);
        assert_eq!(seen, HashSet::from([Some(Handle::current().id())]));
    }
}
