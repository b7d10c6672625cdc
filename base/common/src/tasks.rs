//! Task spawning. All tasks start here, so that none runs unnamed and unseen.
//!
//! [`interrupt`] ends the long computations of a task, a [`Flag`] ends its waits, and [`stack`]
//! guards its recursion.

mod flag;
pub mod interrupt;
pub mod stack;

use std::any::Any;
use std::future::Future;
use std::pin::Pin;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::task::{JoinError, JoinHandle};
use tracing::Instrument;

pub use self::flag::Flag;
use crate::simulation;

/// Threads that a process's runtime may have besides its workers. Each long computation and each
/// kernel that waits for another node occupies one.
pub const BLOCKING_THREADS_MAX: usize = 10_000;
/// A spare thread ends this soon. While it idles, the allocator keeps its pages, also those that
/// other threads have freed.
const IDLE_THREAD_TIME: Duration = Duration::from_millis(20);
/// How long [`release_thread`] waits for another thread to take over.
const RELEASE_WAIT: Duration = Duration::from_millis(2);

static THREADS: OnceLock<usize> = OnceLock::new();

/// Sets [`threads`] to a positive number, before the runtime is built. Only the first call counts.
pub fn set_threads(count: usize) {
    THREADS.get_or_init(|| count);
}

/// How many threads this process divides its work among: by default, one for each core.
pub fn threads() -> usize {
    // Statements ask for this, and counting the cores reads the control group's files.
    static CORES: OnceLock<usize> = OnceLock::new();
    let cores = || std::thread::available_parallelism().map_or(1, usize::from);
    *THREADS.get().unwrap_or_else(|| CORES.get_or_init(cores))
}

/// One of some slots, and always the same for this thread. Threads get them in turn, so a lock or a
/// connection in each slot has few users at a time.
pub fn own_slot<T>(slots: &[T]) -> &T {
    static THREADS_SEEN: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = THREADS_SEEN.fetch_add(1, Ordering::Relaxed);
    }
    &slots[NUMBER.with(|number| number % slots.len())]
}

/// The settings of a runtime that statements can run on; `name` is that of its threads.
pub fn runtime(name: &str) -> Builder {
    stack::configure_libraries();
    let mut builder = Builder::new_multi_thread();
    if let Some(count) = THREADS.get() {
        builder.worker_threads(*count);
    }
    builder
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_keep_alive(IDLE_THREAD_TIME)
        .thread_name(name)
        .thread_stack_size(stack::THREAD_BYTES);
    builder
}

/// Starts `future` on the current runtime under a span of that name. Dropping the handle does not
/// stop the task.
pub fn spawn<F>(name: &'static str, future: F) -> JoinHandle<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    spawn_boxed(name, Box::pin(future))
}

/// Tokio's code for a task is compiled again for each type of future. The box leaves one type for
/// each type of result.
type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

#[allow(clippy::disallowed_methods, reason = "this is the spawner that everybody else uses")]
fn spawn_boxed<T: Send + 'static>(name: &'static str, future: Task<T>) -> JoinHandle<T> {
    let span = tracing::debug_span!("task", name);
    if !simulation::is_active() {
        return tokio::spawn(future.instrument(span));
    }
    let node = simulation::current_node();
    let future: Task<T> = Box::pin(simulation::in_node(node, future));
    let task = tokio::spawn(future.instrument(span));
    simulation::note_started(node, task.abort_handle());
    task
}

/// Starts work that blocks, away from the runtime's threads. It is done whether or not anybody
/// waits for it.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    spawn_blocking_boxed(Box::new(work))
}

fn spawn_blocking_boxed<T: Send + 'static>(work: Box<dyn FnOnce() -> T + Send>) -> JoinHandle<T> {
    if !simulation::is_active() {
        return tokio::task::spawn_blocking(work);
    }
    spawn("blocking", async move {
        simulation::blocking_time().await;
        work()
    })
}

/// Whether [`block_here`] can be called: on a runtime whose other tasks go on meanwhile.
pub fn may_block_here() -> bool {
    !simulation::is_active()
        && Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Does work that blocks on the task's own thread, whose other tasks move to another one: for short
/// work that is waited for. The work may serve other sessions too, so the caller's statement cannot
/// interrupt it.
pub fn block_here<T>(work: impl FnOnce() -> T) -> T {
    tokio::task::block_in_place(|| interrupt::uninterrupted(work))
}

/// Does work that blocks away from the runtime's threads, and waits for it.
pub async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let result = spawn_blocking_erased(Box::new(|| Box::new(work()))).await?;
    Ok(*result.downcast().expect("the work returns a value of this type"))
}

/// With the type of the result erased, one kind of task serves all callers of [`blocking`].
type Erased = Box<dyn Any + Send>;

#[inline(never)]
fn spawn_blocking_erased(work: Box<dyn FnOnce() -> Erased + Send>) -> JoinHandle<Erased> {
    spawn_blocking_boxed(work)
}

/// Moves the runtime's other tasks to another thread for the rest of the current poll.
///
/// `block_in_place` offers the worker's queue to another thread, and takes it back at its end only
/// if none has accepted. A task at the end of that queue shows when one has. If an idle worker
/// steals that task instead, this thread may keep the queue, but then the runtime is not starved.
pub(crate) fn release_thread() {
    if !may_block_here() {
        return;
    }
    let (sender, receiver) = std::sync::mpsc::sync_channel::<()>(0);
    Handle::current().spawn(async move { drop(sender) });
    let _taken_over_or_not = block_here(|| receiver.recv_timeout(RELEASE_WAIT));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_has_the_threads_that_were_set() {
        let count = threads() + 1;
        set_threads(count);
        assert_eq!(threads(), count);
        assert_eq!(runtime("test").build().unwrap().metrics().num_workers(), count);
    }
}
