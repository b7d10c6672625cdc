//! The signal of a running plan, which the tasks that its operators start inherit.
//!
//! It is raised when the plan's stream is dropped, or when a statement is interrupted while it
//! waits for a batch. It is not simply the statement's signal, because a cursor's plan outlives
//! statements, and a worker knows of a statement's end only by the dropped stream.

use std::any::Any;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::time::Duration;

use arrow::array::RecordBatch;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt::{self, Interrupted, Signal, Task};
use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::future::BoxFuture;
use futures::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use rpc::worker_api::{Answer, BatchStream};
use tokio::task::{JoinError, JoinHandle};

use super::tasks::{PlanTask, Starts};
use crate::memory;

/// A plan that has computed for so long in its caller's task continues in tasks of its own. Its
/// caller then need not wait for a step that has no interruption point, or for its memory to be
/// freed.
const IN_PLACE_TIME_MAX: Duration = Duration::from_millis(20);

/// Where a plan computes its first batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Polled {
    /// In the caller's task, whose signal it obeys.
    InPlace,
    /// In a task of its own: for a caller without a signal, which has to stay free to drop the
    /// stream.
    InTask,
}

/// Starts a plan by `open`, and returns its batches. No batch is computed before it is asked for,
/// unless an operator reads ahead.
pub(crate) fn start(
    polled: Polled,
    open: impl FnOnce() -> Answer<BatchStream>,
) -> Answer<BatchStream> {
    let _set_before = set_join_set_tracer(&InheritSignal);
    let signal = Arc::new(PlanSignal::default());
    let mut running = PlanStream {
        signal: Arc::clone(&signal),
        polled,
        has_grown_large: false,
        state: State::Ended,
    };
    let batches = interrupt::run(Arc::clone(&signal) as Arc<dyn Signal>, open)??;
    running.state = State::InPlace(Task::new(signal, batches));
    Ok(running.boxed())
}

#[derive(Default)]
struct PlanSignal {
    is_raised: AtomicBool,
    /// The signal of the statement that waits for a batch.
    waiting: Mutex<Option<Arc<dyn Signal>>>,
    starts: Starts,
    /// Why the first of its operators' tasks was ended. Some operators report that as a panic.
    cause: OnceLock<Interrupted>,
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

struct PlanStream {
    signal: Arc<PlanSignal>,
    polled: Polled,
    /// An operator has got a large state while the plan was polled in place.
    has_grown_large: bool,
    state: State,
}

impl PlanStream {
    fn poll_batch(&mut self, context: &mut Context<'_>) -> Poll<Answer<Next>> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::InPlace(task)
                if self.polled == Polled::InTask
                    || self.has_grown_large
                    || task.used() >= IN_PLACE_TIME_MAX =>
            {
                self.polled = Polled::InTask;
                let next = Task::new(self.shared_signal(), task.into_inner().into_future());
                let next = PlanTask::new(next, std::mem::take(&mut self.has_grown_large));
                self.state = State::InTask(common::tasks::spawn("plan", next));
                self.poll_batch(context)
            }
            State::InPlace(mut task) => {
                let (polled, has_grown_large) =
                    memory::watching_growth(|| task.poll_with(context, StreamExt::poll_next_unpin));
                let polled = polled?;
                (self.state, self.has_grown_large) = (State::InPlace(task), has_grown_large);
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
            State::Ended => Poll::Ready(Err(Interrupted::Cancelled.into())),
        }
    }

    fn shared_signal(&self) -> Arc<dyn Signal> {
        Arc::clone(&self.signal) as Arc<dyn Signal>
    }
}

impl Stream for PlanStream {
    type Item = Answer<RecordBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Next> {
        *self.signal.waiting.lock() = interrupt::current();
        let next = std::task::ready!(self.poll_batch(context));
        if next.is_err() {
            self.signal.is_raised.store(true, Ordering::Relaxed);
        }
        *self.signal.waiting.lock() = None;
        let explain = |report: Report| match self.signal.cause.get() {
            Some(cause) if report.sqlstate == SqlState::INTERNAL_ERROR => (*cause).into(),
            _ => report,
        };
        let next = next.unwrap_or_else(|report| Some(Err(report)));
        Poll::Ready(next.map(|batch| batch.map_err(explain)))
    }
}

impl Drop for PlanStream {
    fn drop(&mut self) {
        self.signal.is_raised.store(true, Ordering::Relaxed);
        if let State::InTask(task) = &self.state {
            task.abort();
        }
    }
}

fn task_failure(error: JoinError) -> Report {
    if error.is_cancelled() {
        Interrupted::Cancelled.into()
    } else {
        Report::internal(format!("a plan failed: {error}"))
    }
}

/// Runs each task that DataFusion starts under the signal of the work that starts it.
struct InheritSignal;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for InheritSignal {
    fn trace_future(&self, future: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        let Some(signal) = interrupt::current() else { return future };
        let plan =
            (Arc::clone(&signal) as Arc<dyn Any + Send + Sync>).downcast::<PlanSignal>().ok();
        let turn = plan.as_ref().map(|plan| plan.starts.turn());
        Box::pin(async move {
            if let Some(turn) = turn {
                turn.await;
            }
            let ended = PlanTask::new(Task::new(signal, future), false).await;
            // Such a task has no way to return an error: whoever joins it continues the unwinding.
            ended.unwrap_or_else(|cause| {
                plan.inspect(|plan| _ = plan.cause.set(cause));
                interrupt::end(cause)
            })
        })
    }

    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> Box<dyn FnOnce() -> Output + Send> {
        work
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use datafusion::common::runtime::JoinSet;
    use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};

    use super::*;

    /// Runs `work` as a plan without batches.
    async fn run_as_plan(work: impl Future<Output = ()> + Send + 'static) {
        let batches = futures::stream::once(work).filter_map(|()| std::future::ready(None));
        assert!(start(Polled::InTask, || Ok(batches.boxed())).unwrap().next().await.is_none());
    }

    fn reservation() -> MemoryReservation {
        MemoryConsumer::new("operator").register(&memory::runtime().memory_pool)
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_do_not_wait_for_all_tasks_of_a_plan() {
        run_as_plan(async {
            let (started, mut tasks) = (Arc::new(AtomicUsize::new(0)), JoinSet::new());
            for _ in 0..200 {
                let started = Arc::clone(&started);
                tasks.spawn(async move { started.fetch_add(1, Ordering::Relaxed) });
            }
            let other =
                common::tasks::spawn("other", async move { started.load(Ordering::Relaxed) });
            // The task that was started last is polled first.
            common::tasks::spawn("last", async {});
            assert!(other.await.unwrap() < 100);
            assert_eq!(tasks.join_all().await.len(), 200);
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_during_a_step_of_an_operator_with_a_large_state() {
        run_as_plan(async {
            let state = reservation();
            state.try_grow(16 << 20).unwrap();
            tokio::task::yield_now().await;
            let (sender, receiver) = std::sync::mpsc::channel();
            common::tasks::spawn("other", async move { sender.send(()) });
            receiver.recv_timeout(Duration::from_secs(60)).unwrap();
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_cause_that_ends_an_operators_task_is_the_plans_error() {
        let joined = async {
            let mut tasks = JoinSet::<()>::new();
            tasks.spawn(async { interrupt::end(Interrupted::OutOfMemory) });
            Err(Report::internal(tasks.join_next().await.unwrap().unwrap_err().to_string()))
        };
        let mut plan = start(Polled::InTask, || Ok(futures::stream::once(joined).boxed())).unwrap();
        assert_eq!(plan.next().await.unwrap().unwrap_err().sqlstate, SqlState::OUT_OF_MEMORY);
    }

    #[test]
    fn an_operator_is_interrupted_where_it_reserves_memory() {
        let (state, began) = (reservation(), tokio::time::Instant::now());
        let merge = || {
            while began.elapsed() < Duration::from_secs(60) {
                state.try_grow(1).unwrap();
                state.free();
            }
        };
        assert_eq!(
            interrupt::run(Arc::new(AtomicBool::new(true)), merge),
            Err(Interrupted::Cancelled)
        );
    }
}
