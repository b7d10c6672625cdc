//! How the tasks of a plan share the runtime with other sessions.
//!
//! Checkpoints between operators cannot bound what an operator does inside, so two cases are
//! handled here:
//!
//! - An operator with a large state takes steps in proportion to it: it grows a hash table, sorts
//!   and writes a run, frees it all. A task that has such an operator is *heavy*, and hands the
//!   runtime's other tasks to another thread before it computes ([`PlanTask`]).
//! - A sort starts a task for each of its batches, thousands at once. The runtime would poll them
//!   all before any task that is woken later, so they start in turns ([`Starts`]).

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::Thread;
use std::time::Duration;

use common::tasks::interrupt::{Interrupted, Task};
use common::tasks::{block_here, may_block_here};
use futures::FutureExt;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::memory;

/// A poll that takes so long makes its task heavy, whatever memory it holds.
const LONG_POLL: Duration = Duration::from_millis(10);
/// How long a heavy task keeps its thread before it returns to the runtime, which only then can
/// abort it; and how long it waits there for a wake-up.
const HEAVY_POLL_TIME_MAX: Duration = Duration::from_millis(200);
const HEAVY_WAIT_MAX: Duration = Duration::from_millis(10);
/// So many tasks of a plan may wait in the runtime's queues for their first poll. More take turns.
const UNSTARTED_MAX: usize = 8;

/// A part of a plan as a task of the runtime.
pub(super) struct PlanTask<F> {
    /// `None` after its end.
    task: Option<Task<F>>,
    /// The waker of a heavy task.
    relay: Option<Arc<Relay>>,
}

impl<F> PlanTask<F> {
    pub(super) fn new(task: Task<F>, is_heavy: bool) -> Self {
        Self { task: Some(task), relay: if is_heavy { Relay::new() } else { None } }
    }
}

impl<F: Future + Unpin> Future for PlanTask<F> {
    type Output = Result<F::Output, Interrupted>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { task: slot, relay } = self.get_mut();
        let Some(task) = slot.as_mut() else { return Poll::Ready(Err(Interrupted::Cancelled)) };
        let polled = match relay.as_ref() {
            Some(relay) => block_here(|| relay.poll(task, context)),
            None => {
                let before = task.used();
                let (polled, has_grown_large) =
                    memory::watching_growth(|| task.poll_unpin(context));
                if has_grown_large || task.used() >= before + LONG_POLL {
                    *relay = Relay::new();
                }
                polled
            }
        };
        // An interrupted task may still hold its state.
        if matches!(polled, Poll::Ready(Ok(_))) {
            *slot = None;
        }
        polled
    }
}

impl<F> Drop for PlanTask<F> {
    fn drop(&mut self) {
        if self.task.is_some() && self.relay.is_some() && may_block_here() {
            block_here(|| self.task = None);
        }
    }
}

/// A waker that keeps a heavy task on its thread when the task yields or waits briefly. Nothing
/// else needs that thread, and a change of threads costs memory: the allocator keeps the pages of
/// the thread that was left until that thread allocates again.
struct Relay {
    state: AtomicU8,
    runtime: AtomicWaker,
    /// The thread that polls the task.
    thread: Mutex<Option<Thread>>,
}

impl Relay {
    const POLLING: u8 = 0;
    const WOKEN: u8 = 1;
    const WAITING: u8 = 2;

    /// `None` on a runtime with only one thread.
    fn new() -> Option<Arc<Self>> {
        may_block_here().then(|| {
            Arc::new(Self {
                state: AtomicU8::new(Self::WOKEN),
                runtime: AtomicWaker::new(),
                thread: Mutex::default(),
            })
        })
    }

    /// Polls the task until it ends, has to wait, or has had its time.
    fn poll<F: Future + Unpin>(
        self: &Arc<Self>,
        task: &mut Task<F>,
        context: &Context<'_>,
    ) -> Poll<Result<F::Output, Interrupted>> {
        self.runtime.register(context.waker());
        *self.thread.lock() = Some(std::thread::current());
        let (waker, until) = (Waker::from(Arc::clone(self)), Instant::now() + HEAVY_POLL_TIME_MAX);
        while Instant::now() < until {
            self.state.swap(Self::POLLING, Ordering::AcqRel);
            let polled = task.poll_unpin(&mut Context::from_waker(&waker));
            if polled.is_ready() || !self.await_wake() {
                return polled;
            }
        }
        context.waker().wake_by_ref();
        Poll::Pending
    }

    /// Whether the task is woken in time. If not, a later wake-up goes to the runtime.
    fn await_wake(&self) -> bool {
        let until = Instant::now() + HEAVY_WAIT_MAX;
        while self.state.load(Ordering::Acquire) == Self::POLLING && Instant::now() < until {
            std::thread::park_timeout(until.saturating_duration_since(Instant::now()));
        }
        self.state
            .compare_exchange(Self::POLLING, Self::WAITING, Ordering::AcqRel, Ordering::Acquire)
            .is_err()
    }
}

impl Wake for Relay {
    fn wake(self: Arc<Self>) {
        match self.state.swap(Self::WOKEN, Ordering::AcqRel) {
            Self::WAITING => self.runtime.wake(),
            Self::POLLING => self.thread.lock().iter().for_each(Thread::unpark),
            _ => {}
        }
    }
}

/// The turns in which the tasks of one plan start. Each task holds a reference until it has
/// started.
pub(super) struct Starts(Arc<Semaphore>);

impl Default for Starts {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(
            Handle::try_current().map_or(1, |runtime| runtime.metrics().num_workers()),
        )))
    }
}

impl Starts {
    /// What a new task awaits first. A turn ends before the task's work begins, so no task waits
    /// for another one's progress.
    pub(super) fn turn(&self) -> impl Future<Output = ()> + Send + use<> {
        let takes_turn = Arc::strong_count(&self.0) > UNSTARTED_MAX;
        let turns = Arc::clone(&self.0);
        async move {
            if takes_turn {
                let _turn = turns.acquire().await;
                tokio::task::yield_now().await;
            }
        }
    }
}
