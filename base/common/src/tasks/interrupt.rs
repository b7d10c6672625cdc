//! Cooperative interruption of work that computes for long without reaching an `await`.
//!
//! Work runs under a [`Signal`] ([`run`], [`Task`]), and its long loops call [`check`], [`tick`] or
//! [`Pace::step`]. A check does three things:
//!
//! - If the signal is raised, it unwinds to the innermost [`run`], which returns [`Interrupted`].
//!   It unwinds instead of returning an error because checks also occur in callbacks of libraries,
//!   and because no error handler (constant folding, `EXCEPTION WHEN OTHERS`, a cache of failures)
//!   may swallow an interrupt. No panic hook runs.
//! - If the work has held its thread for [`SLICE`], the runtime's other tasks, its timers and its
//!   I/O move to another thread.
//! - If the work has held it for longer, and has used up the [`headroom`] of the process, it
//!   unwinds likewise.
//!
//! A long step that can have no check inside is [`detached`]: it runs on another thread, and an
//! interrupted statement does not wait for it.
//!
//! Invariant: a check occurs only where dropping the caller's locals leaves shared state intact.
//! The initialiser of a `LazyLock`, which unwinding would poison, uses [`uninterrupted`] if it can
//! reach a check. Outside [`run`] a check does nothing.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use crate::error::Report;
use crate::machine::headroom;
use crate::sqlstate::SqlState;
use crate::tasks;

/// How long work may keep the other tasks of its thread waiting, and how often it looks at its
/// signals.
pub const SLICE: Duration = Duration::from_millis(1);
/// Releasing a thread can fail unnoticed, so it is repeated, at intervals that double up to this
/// one.
const RELEASE_INTERVAL_MAX: Duration = Duration::from_millis(64);
/// Calls of [`tick`] for one check.
const TICKS_PER_CHECK: usize = 1_024;
const BYTES_PER_TICK: usize = 64;
/// Steps of a [`Pace`] for one check, at most.
const STRIDE_MAX: u32 = 32;
/// A [`Pace`] whose checks are closer than this makes fewer.
const STRIDE_TIME: Duration = Duration::from_micros(100);

/// Says whether work must end. Once raised, it stays raised.
pub trait Signal: Any + Send + Sync {
    /// Called about once per [`SLICE`] by each thread that works under the signal.
    fn is_raised(&self) -> bool;

    /// Whether the work is at a point where it may be ended for want of memory or stack.
    fn may_end(&self) -> bool {
        true
    }
}

impl Signal for AtomicBool {
    fn is_raised(&self) -> bool {
        self.load(Ordering::Relaxed)
    }
}

/// Why work was ended by unwinding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupted {
    /// Its signal was raised.
    Cancelled,
    /// It has used up the [`headroom`] of the process.
    OutOfMemory,
    /// A value would be larger than any may be.
    TooLarge,
    /// It has used up its [stack](super::stack).
    TooDeep,
}

impl From<Interrupted> for Report {
    fn from(cause: Interrupted) -> Self {
        match cause {
            Interrupted::Cancelled => {
                Self::new(SqlState::QUERY_CANCELED, "canceling statement due to user request")
            }
            Interrupted::OutOfMemory => Self::new(SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail("The values or the plan of the statement take more than is left."),
            Interrupted::TooLarge => Self::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "out of memory")
                .with_detail("Cannot enlarge string buffer to more than 1073741823 bytes."),
            Interrupted::TooDeep => {
                Self::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
            }
        }
    }
}

/// When the work on this thread is next due to look at its signals and to release the thread.
#[derive(Clone, Copy)]
struct Schedule {
    began: Instant,
    look_at: Instant,
    release_at: Instant,
    release_interval: Duration,
}

impl Schedule {
    fn new(now: Instant) -> Self {
        Self { began: now, look_at: now + SLICE, release_at: now + SLICE, release_interval: SLICE }
    }
}

thread_local! {
    /// The signals of the calls of [`run`] on this thread's stack, outermost first.
    static SIGNALS: RefCell<Vec<Arc<dyn Signal>>> = const { RefCell::new(Vec::new()) };
    /// Set by the first check, so that work without checks reads no clock.
    static SCHEDULE: Cell<Option<Schedule>> = const { Cell::new(None) };
    static TICKS_LEFT: Cell<usize> = const { Cell::new(TICKS_PER_CHECK) };
}

/// Runs `work` until it ends, or until a check finds `signal` or that of an enclosing call raised.
pub fn run<T>(signal: Arc<dyn Signal>, work: impl FnOnce() -> T) -> Result<T, Interrupted> {
    SIGNALS.with_borrow_mut(|signals| {
        if signals.is_empty() {
            SCHEDULE.set(None);
        }
        signals.push(signal);
    });
    let result = catch_unwind(AssertUnwindSafe(work));
    drop(SIGNALS.with_borrow_mut(Vec::pop));
    result.map_err(|payload| match payload.downcast::<Interrupted>() {
        Ok(cause) => *cause,
        Err(panic) => resume_unwind(panic),
    })
}

/// A future that runs under a signal, and lets the runtime poll its I/O and timers after each
/// [`SLICE`] of its own time.
///
/// The runtime polls them only when it is idle or has polled dozens of tasks, which is too rare
/// when each poll computes a batch.
pub struct Task<F> {
    signal: Arc<dyn Signal>,
    future: F,
    /// The time that its polls have taken.
    used: Duration,
    yields_at: Duration,
}

impl<F> Task<F> {
    /// `future` under `signal`.
    pub fn new(signal: Arc<dyn Signal>, future: F) -> Self {
        Self { signal, future, used: Duration::ZERO, yields_at: SLICE }
    }

    /// The time that its polls have taken so far.
    pub fn used(&self) -> Duration {
        self.used
    }

    /// The future, or stream.
    pub fn into_inner(self) -> F {
        self.future
    }

    /// One poll of the future, or stream. After [`Interrupted`] it must not be polled again.
    pub fn poll_with<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: impl FnOnce(&mut F, &mut Context<'_>) -> Poll<T>,
    ) -> Poll<Result<T, Interrupted>> {
        if self.used >= self.yields_at {
            self.yields_at = self.used + SLICE;
            return if self.signal.is_raised() {
                Poll::Ready(Err(Interrupted::Cancelled))
            } else {
                defer(context)
            };
        }
        let began = Instant::now();
        let polled = run(Arc::clone(&self.signal), || poll(&mut self.future, context));
        self.used += began.elapsed();
        polled.map_or_else(|interrupted| Poll::Ready(Err(interrupted)), |polled| polled.map(Ok))
    }
}

impl<F: Future + Unpin> Future for Task<F> {
    type Output = Result<F::Output, Interrupted>;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        self.get_mut().poll_with(context, |future, context| Pin::new(future).poll(context))
    }
}

/// `Pending`, with a wake-up after the runtime has run its other tasks and polled its I/O and
/// timers.
pub fn defer<T>(context: &mut Context<'_>) -> Poll<T> {
    let _pending = pin!(tokio::task::yield_now()).poll(context);
    Poll::Pending
}

/// Whether the running poll should return soon: yielding is cheaper than the release of the thread
/// that a later check would make.
pub fn should_yield() -> bool {
    SCHEDULE
        .get()
        .is_some_and(|schedule| is_under_signal() && schedule.began.elapsed() >= SLICE / 2)
}

/// Runs `work` with no signal installed.
pub fn uninterrupted<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(Vec<Arc<dyn Signal>>);
    impl Drop for Restore {
        fn drop(&mut self) {
            SIGNALS.set(std::mem::take(&mut self.0));
        }
    }
    let _restore = Restore(SIGNALS.take());
    work()
}

/// The innermost signal of the running work, for the tasks that it starts.
pub fn current() -> Option<Arc<dyn Signal>> {
    SIGNALS.with_borrow(|signals| signals.last().map(Arc::clone))
}

/// Ends the running work as a check does.
pub fn unwind() -> ! {
    end(Interrupted::Cancelled)
}

/// The same for any cause. Outside [`run`] it ends the work as a panic does.
pub fn end(cause: Interrupted) -> ! {
    resume_unwind(Box::new(cause))
}

/// Ends the running work, unless it has no signal or is at a point where it must go on.
pub(super) fn end_if_possible(cause: Interrupted) {
    if !std::thread::panicking() && current().is_some_and(|signal| signal.may_end()) {
        end(cause);
    }
}

/// An interruption point. It reads the clock: call it between steps of a microsecond or more.
pub fn check() {
    if is_under_signal() {
        check_at(Instant::now());
    }
}

/// An interruption point for inner loops whose steps take well under a microsecond.
#[inline]
pub fn tick() {
    ticks(1);
}

/// As so many calls of [`tick`].
#[inline]
pub fn ticks(count: usize) {
    match TICKS_LEFT.get().checked_sub(count) {
        Some(left) => TICKS_LEFT.set(left),
        None => {
            TICKS_LEFT.set(TICKS_PER_CHECK);
            check();
        }
    }
}

/// As the calls of [`tick`] in the time that it takes to copy or search so many bytes.
#[inline]
pub fn copying(bytes: usize) {
    ticks(bytes / BYTES_PER_TICK);
}

/// An interruption point that looks at the signals now, however short the running poll is.
pub fn check_now() {
    if !std::thread::panicking()
        && SIGNALS.with_borrow(|signals| signals.iter().any(|signal| signal.is_raised()))
    {
        unwind();
    }
}

/// An interruption point before a long step that has none inside: the thread is released in
/// advance.
pub fn check_before_long_step() {
    if !is_under_signal() {
        return;
    }
    let now = Instant::now();
    let schedule = SCHEDULE.get().unwrap_or_else(|| Schedule::new(now));
    if schedule.release_interval == SLICE {
        SCHEDULE.set(Some(Schedule { look_at: now, release_at: now, ..schedule }));
    }
    check_at(now);
}

/// Runs a step of milliseconds or more on another thread, and is an interruption point for as long
/// as that takes.
///
/// An interrupted caller abandons the step, which goes on to its next check or its end. So the step
/// must have no effect but its result, and must not depend on the caller's thread-local state.
pub fn detached<T: Send + 'static>(step: impl FnOnce() -> T + Send + 'static) -> T {
    if !is_under_signal() || !tasks::may_block_here() {
        return step();
    }
    check_now();
    let (abandoned, (sender, receiver)) = (Arc::new(AtomicBool::new(false)), sync_channel(1));
    let signal = Arc::clone(&abandoned) as Arc<dyn Signal>;
    tasks::spawn_blocking(move || {
        drop(sender.send(catch_unwind(AssertUnwindSafe(|| run(signal, step)))))
    });
    let signals = SIGNALS.with_borrow(Vec::clone);
    let ended = tasks::block_here(|| {
        loop {
            match receiver.recv_timeout(SLICE) {
                Err(RecvTimeoutError::Timeout)
                    if !signals.iter().any(|signal| signal.is_raised()) => {}
                ended => break ended,
            }
        }
    });
    match ended {
        Ok(Ok(Ok(value))) => value,
        Ok(Err(panic)) => resume_unwind(panic),
        Ok(Ok(Err(cause))) => end(cause),
        Err(_) => {
            abandoned.store(true, Ordering::Relaxed);
            unwind()
        }
    }
}

/// Interruption points for a loop whose steps may take any time: slow steps are each checked, fast
/// ones in groups.
#[derive(Debug, Default)]
pub struct Pace {
    stride: u32,
    left: u32,
    checked_at: Option<Instant>,
}

impl Pace {
    /// Call before each step.
    #[inline]
    pub fn step(&mut self) {
        match self.left.checked_sub(1) {
            Some(left) => self.left = left,
            None => self.check(),
        }
    }

    fn check(&mut self) {
        if !is_under_signal() {
            self.left = u32::MAX;
            return;
        }
        let now = Instant::now();
        let is_fast = self.checked_at.replace(now).is_some_and(|before| now - before < STRIDE_TIME);
        self.stride = if is_fast { STRIDE_MAX.min(2 * self.stride) } else { 1 };
        self.left = self.stride - 1;
        check_at(now);
    }
}

fn is_under_signal() -> bool {
    SIGNALS.with_borrow(|signals| !signals.is_empty())
}

fn check_at(now: Instant) {
    let Some(mut schedule) = SCHEDULE.get() else {
        SCHEDULE.set(Some(Schedule::new(now)));
        return;
    };
    if now < schedule.look_at {
        return;
    }
    check_now();
    schedule.look_at = now + SLICE;
    if now >= schedule.release_at {
        if schedule.release_interval > SLICE && headroom::is_overrun() {
            end_if_possible(Interrupted::OutOfMemory);
        }
        tasks::release_thread();
        schedule.release_interval = RELEASE_INTERVAL_MAX.min(2 * schedule.release_interval);
        schedule.release_at = Instant::now() + schedule.release_interval;
    }
    SCHEDULE.set(Some(schedule));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flag(is_raised: bool) -> Arc<AtomicBool> {
        Arc::new(AtomicBool::new(is_raised))
    }

    fn spin() {
        loop {
            tick();
        }
    }

    #[test]
    fn any_raised_signal_ends_the_innermost_work() {
        assert_eq!(run(flag(false), || run(flag(true), spin)), Ok(Err(Interrupted::Cancelled)));
        assert_eq!(run(flag(true), || run(flag(false), spin)), Ok(Err(Interrupted::Cancelled)));
        assert_eq!(run(flag(true), || uninterrupted(check_before_long_step)), Ok(()));
        assert!(current().is_none());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_beside_work_that_never_yields() {
        let signal = flag(false);
        let raised = Arc::clone(&signal);
        let work = tasks::spawn("work", async move {
            tasks::spawn("raise", async move { raised.store(true, Ordering::Relaxed) });
            run(signal, spin)
        });
        assert_eq!(work.await.unwrap(), Err(Interrupted::Cancelled));
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn an_interrupted_caller_abandons_a_detached_step() {
        assert_eq!(run(flag(false), || detached(|| 7)), Ok(7));
        assert!(
            catch_unwind(|| run(flag(false), || detached::<()>(|| panic!("a fault")))).is_err()
        );

        let (signal, (resume, resumed), (running, ended)) =
            (flag(false), sync_channel::<()>(1), sync_channel::<()>(1));
        let raised = Arc::clone(&signal);
        let step = move || {
            let _running = running;
            raised.store(true, Ordering::Relaxed);
            resumed.recv().unwrap();
            spin();
        };
        assert_eq!(run(signal, || detached(step)), Err(Interrupted::Cancelled));
        resume.send(()).unwrap();
        assert_eq!(
            ended.recv_timeout(Duration::from_secs(60)),
            Err(RecvTimeoutError::Disconnected)
        );
    }
}
