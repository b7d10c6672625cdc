//! Concurrent requests for timestamps share one call to a remote catalog.
//!
//! A caller that is alone makes its own call. Any other joins a queue, which a task serves with one
//! call for everybody in it, again and again until it is empty. So a request is always sent after
//! all its callers have asked, and their timestamps are above all that were issued before that. No
//! caller works for another one, so any may be dropped.

use std::sync::Arc;

use common::ids::Timestamp;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::error::RpcError;
use crate::worker_api::Answer;

/// A caller that finds this many in the queue, or asks for more timestamps than [`COUNT_MAX`],
/// makes its own call. The product fits into a `u32`.
const WAITING_MAX: usize = 1 << 14;
const COUNT_MAX: u32 = 1 << 16;

/// The requests for timestamps of one route.
#[derive(Debug, Default)]
pub(super) struct SharedOracle(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Callers whose own call is in flight.
    direct: usize,
    has_task: bool,
    waiting: Vec<Waiter>,
}

#[derive(Debug)]
struct Waiter {
    count: u32,
    first: oneshot::Sender<Answer<Timestamp>>,
}

enum Turn {
    Direct,
    Queued { first: oneshot::Receiver<Answer<Timestamp>>, needs_task: bool },
}

impl SharedOracle {
    /// The first of `count` consecutive timestamps; `ask` makes one call.
    pub(super) async fn timestamps<F>(
        self: &Arc<Self>,
        count: u32,
        ask: impl Fn(u32) -> F + Send + Sync + 'static,
    ) -> Answer<Timestamp>
    where
        F: Future<Output = Answer<Timestamp>> + Send + 'static,
    {
        match self.turn(count) {
            Turn::Direct => {
                let _in_flight = InFlight(self);
                ask(count).await
            }
            Turn::Queued { first, needs_task } => {
                if needs_task {
                    common::tasks::spawn("timestamps", Server(Some(Arc::clone(self))).serve(ask));
                }
                first.await.unwrap_or_else(|_| Err(RpcError::Stopping.into()))
            }
        }
    }

    fn turn(&self, count: u32) -> Turn {
        let mut state = self.0.lock();
        if (state.direct == 0 && !state.has_task)
            || count > COUNT_MAX
            || state.waiting.len() >= WAITING_MAX
        {
            state.direct += 1;
            return Turn::Direct;
        }
        let (sender, first) = oneshot::channel();
        state.waiting.push(Waiter { count: count.max(1), first: sender });
        Turn::Queued { first, needs_task: !std::mem::replace(&mut state.has_task, true) }
    }
}

struct InFlight<'a>(&'a SharedOracle);

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.0.lock().direct -= 1;
    }
}

/// Serves the queue, and has the oracle until it is empty. If its task is ended before that, the
/// callers fail.
struct Server(Option<Arc<SharedOracle>>);

impl Server {
    async fn serve<F: Future<Output = Answer<Timestamp>>>(mut self, ask: impl Fn(u32) -> F) {
        while let Some(waiters) = self.next_batch() {
            let mut next = ask(waiters.iter().map(|waiter| waiter.count).sum()).await;
            for Waiter { count, first } in waiters {
                _ = first.send(next.clone());
                next = next.map(|first| Timestamp(first.0.saturating_add(count.into())));
            }
        }
    }

    fn next_batch(&mut self) -> Option<Vec<Waiter>> {
        let mut state = self.0.as_ref()?.0.lock();
        state.waiting.retain(|waiter| !waiter.first.is_closed());
        if !state.waiting.is_empty() {
            return Some(std::mem::take(&mut state.waiting));
        }
        state.has_task = false;
        drop(state);
        self.0 = None;
        None
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if let Some(oracle) = &self.0 {
            let mut state = oracle.0.lock();
            state.has_task = false;
            state.waiting.clear();
        }
    }
}
