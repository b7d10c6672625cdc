//! The signal of a running plan, which the tasks that its operators start inherit.
//!
//! It is raised when the plan's stream is dropped, or when a statement is interrupted while it waits for a batch. It is not simply the statement's signal,
//! because a cursor's plan outlives statements, and a worker knows of a statement's end only by the dropped stream.

use std::any::Any;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::array::RecordBatch;
use common::error::Report;
use common::interrupt::{self, Interrupted, Signal, Task};
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use rpc::worker_api::{Answer, BatchStream};
use tokio::task::{JoinError, JoinHandle};

/// A plan that has computed for so long in its caller's task continues in tasks of its own. Its caller then need not wait for a step that has no
/// interruption point, or for its memory to be freed.
const IN_PLACE_TIME_MAX: Duration = Duration::from_millis(20);

/// Where a plan computes its first batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Polled {
    /// In the caller's task, whose signal it obeys.
    InPlace,
    /// In a task of its own: for a caller without a signal, which has to stay free to drop the stream.
    InTask,
}

/// Starts a plan by `open`, and returns its batches. No batch is computed before it is asked for, unless an operator reads ahead.
pub(crate) fn start(polled: Polled, open: impl FnOnce() -> Answer<BatchStream>) -> Answer<BatchStream> {
    let _set_before = set_join_set_tracer(&InheritSignal);
    let signal = Arc::new(PlanSignal::default());
    let mut running = Running { signal: Arc::clone(&signal), polled, state: State::Ended };
    let batches = interrupt::run(Arc::clone(&signal) as Arc<dyn Signal>, open)??;
    running.state = State::InPlace(Task::new(signal, batches));
    Ok(running.boxed())
}

#[derive(Default)]
struct PlanSignal {
    is_raised: AtomicBool,
    /// The signal of the statement that waits for a batch.
    waiting: Mutex<Option<Arc<dyn Signal>>>,
}

impl Signal for PlanSignal {
    fn is_raised(&self) -> bool {
        if self.waiting.lock().as_ref().is_some_and(|waiting| waiting.is_raised()) {
            self.is_raised.store(true, Ordering::Relaxed);
        }
        self.is_raised.load(Ordering::Relaxed)
    }
}

type Next = Option<Answer<RecordBatch>>;

enum State {
    InPlace(Task<BatchStream>),
    /// A task computes the next batch, and returns the stream with it.
    InTask(JoinHandle<Result<(Next, BatchStream), Interrupted>>),
    Ended,
}

struct Running {
    signal: Arc<PlanSignal>,
    polled: Polled,
    state: State,
}

impl Running {
    fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Answer<Next>> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::InPlace(task) if self.polled == Polled::InTask || task.used() >= IN_PLACE_TIME_MAX => {
                self.polled = Polled::InTask;
                let next = Task::new(self.shared_signal(), task.into_inner().into_future());
                self.state = State::InTask(common::tasks::spawn("plan", next));
                self.poll_batch(context)
            }
            State::InPlace(mut task) => {
                let polled = task.poll_with(context, StreamExt::poll_next_unpin)?;
                self.state = State::InPlace(task);
                polled.map(Ok)
            }
            State::InTask(mut task) => {
                let Poll::Ready(joined) = task.poll_unpin(context) else {
                    self.state = State::InTask(task);
                    return Poll::Pending;
                };
                let (next, batches) = joined.map_err(task_failure)??;
                self.state = State::InPlace(Task::new(self.shared_signal(), batches));
                Poll::Ready(Ok(next))
            }
            State::Ended => Poll::Ready(Err(Interrupted.into())),
        }
    }

    fn shared_signal(&self) -> Arc<dyn Signal> {
        Arc::clone(&self.signal) as Arc<dyn Signal>
    }
}

impl Stream for Running {
    type Item = Answer<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Next> {
        *self.signal.waiting.lock() = interrupt::current();
        let next = std::task::ready!(self.poll_batch(context));
        if next.is_err() {
            self.signal.is_raised.store(true, Ordering::Relaxed);
        }
        *self.signal.waiting.lock() = None;
        Poll::Ready(next.unwrap_or_else(|report| Some(Err(report))))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.signal.is_raised.store(true, Ordering::Relaxed);
        if let State::InTask(task) = &self.state {
            task.abort();
        }
    }
}

fn task_failure(error: JoinError) -> Report {
    if error.is_cancelled() { Interrupted.into() } else { Report::internal(format!("a plan failed: {error}")) }
}

/// Runs each task that DataFusion starts under the signal of the work that starts it.
struct InheritSignal;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for InheritSignal {
    fn trace_future(&self, future: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        match interrupt::current() {
            // Such a task has no way to return an error: whoever joins it continues the unwinding.
            Some(signal) => Task::new(signal, future).map(|ended| ended.unwrap_or_else(|_| interrupt::unwind())).boxed(),
            None => future,
        }
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Output + Send>) -> Box<dyn FnOnce() -> Output + Send> {
        work
    }
}
