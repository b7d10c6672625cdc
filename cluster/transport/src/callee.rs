//! The called end of a stream of calls.
//!
//! The stream of answers reads the requests itself, so that a short read is answered without a
//! change of task. Every other call, and a short read that has to wait, gets a task of its own. A
//! short read can turn out slow, when its pages are on disk: then the next ones get tasks too.
//!
//! Requests are not read while the caller takes no answers. A caller has at most [`CALLS_MAX`]
//! calls, which bounds the tasks and the outbox.

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt::defer;
use futures::{FutureExt, Stream, StreamExt};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::Instant;
use tokio_util::sync::WaitForCancellationFutureOwned;

use crate::calls::Call;
use crate::envelope::{Envelope, decode};
use crate::frames::{Inbox, Kind, Message, Outbox, Packet};
use crate::node::Node;
use crate::{CALLS_MAX, PROTOCOL};
use rpc::error::RpcError;
use rpc::identity::ClusterId;

/// A short read that takes longer has held up the other calls.
const INLINE_TIME_MAX: Duration = Duration::from_micros(250);
/// After that, short reads get tasks for this many times as long as it took.
const INLINE_PAUSE_FACTOR: u32 = 50;
/// Answers that wait to be put into the outbox; further tasks wait with theirs.
const FINISHED_MAX: usize = 1_024;

/// The answers to the requests of one stream. Dropping it cancels the running calls.
pub(crate) struct Answers<R> {
    node: Arc<Node>,
    requests: R,
    /// The caller's.
    cluster: Option<ClusterId>,
    phase: Phase,
    inbox: Inbox,
    outbox: Outbox,
    running: Running,
    finish: mpsc::Sender<(u64, Envelope)>,
    finished: mpsc::Receiver<(u64, Envelope)>,
    stop: Pin<Box<WaitForCancellationFutureOwned>>,
    /// When short reads may run in this task again.
    inline_from: Instant,
    /// Whether other tasks have been let run since the last packet.
    has_yielded: bool,
    has_heard: bool,
}

/// The tasks of calls, which end when this is dropped.
#[derive(Default)]
struct Running(HashMap<u64, AbortHandle>);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.values().for_each(AbortHandle::abort);
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Greeting,
    Open,
    /// New calls are declined.
    Stopping,
    Ended,
}

impl<R> Answers<R> {
    pub(crate) fn new(node: Arc<Node>, requests: R) -> Self {
        let (finish, finished) = mpsc::channel(FINISHED_MAX);
        Self {
            stop: Box::pin(node.stop.clone().cancelled_owned()),
            node,
            requests,
            cluster: None,
            phase: Phase::Greeting,
            inbox: Inbox::default(),
            outbox: Outbox::default(),
            running: Running::default(),
            finish,
            finished,
            inline_from: Instant::now(),
            has_yielded: false,
            has_heard: false,
        }
    }

    /// Whether a packet has come since this was last asked.
    pub(crate) fn take_heard(&mut self) -> bool {
        std::mem::take(&mut self.has_heard)
    }

    pub(crate) fn has_calls(&self) -> bool {
        !self.running.0.is_empty()
    }

    pub(crate) fn into_requests(self) -> R {
        self.requests
    }

    fn greet(&mut self, greeting: &Packet) -> Packet {
        let refusal = Node::require_protocol(greeting.protocol)
            .err()
            .map(|report| Envelope::error(&report).error);
        self.phase = if refusal.is_some() { Phase::Ended } else { Phase::Open };
        Packet::greeting(PROTOCOL, refusal.unwrap_or_default())
    }

    fn receive(&mut self, packet: Packet) -> Result<(), RpcError> {
        (self.cluster, self.has_heard) = (self.cluster.or(packet.cluster()), true);
        for frame in packet.frames {
            let Some(message) = self.inbox.receive(frame)? else { continue };
            // Calls that were cancelled may still be here beside their successors.
            let is_allowed = self.running.0.len() + self.outbox.len() < 2 * CALLS_MAX as usize
                && !self.running.0.contains_key(&message.id);
            match message.kind {
                Kind::Cancel => match self.running.0.remove(&message.id) {
                    Some(task) => task.abort(),
                    None => _ = self.outbox.withdraw(message.id),
                },
                Kind::Ping => self.outbox.push(0, Kind::Ping, Bytes::new()),
                Kind::Body if is_allowed && self.phase == Phase::Stopping => {
                    self.outbox.push(message.id, Kind::Declined, Bytes::new())
                }
                Kind::Body if is_allowed => self.begin(message),
                kind => {
                    return Err(RpcError::Decode(format!("an unexpected frame of kind {kind:?}")));
                }
            }
        }
        Ok(())
    }

    fn begin(&mut self, request: Message) {
        let (id, node, cluster) = (request.id, Arc::clone(&self.node), self.cluster);
        let began = Instant::now();
        let Some(call) = request.small().map(decode::<Call>) else {
            return self.spawn(
                id,
                caught(
                    async move { node.call(cluster, request.into_envelope().open_value()).await },
                ),
            );
        };
        let is_inline = began >= self.inline_from && call.as_ref().is_ok_and(Call::is_short);
        let mut answer = Box::pin(caught(async move { node.call(cluster, call).await }));
        if !is_inline {
            return self.spawn(id, answer);
        }
        // A call that has to wait is polled again by its task, and takes that one's waker.
        match answer.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(answer) => self.outbox.push_answer(id, answer),
            Poll::Pending => self.spawn(id, answer),
        }
        let took = began.elapsed();
        if took > INLINE_TIME_MAX {
            self.inline_from = began + took * INLINE_PAUSE_FACTOR;
        }
    }

    fn spawn(&mut self, id: u64, answer: impl Future<Output = Envelope> + Send + 'static) {
        let (node, finish) = (Arc::clone(&self.node), self.finish.clone());
        let task = common::tasks::spawn("call", async move {
            let answer = node.closed.run_until_cancelled(answer).await;
            _ = finish
                .send((id, answer.unwrap_or_else(|| Envelope::error(&RpcError::Stopping.into()))))
                .await;
        });
        self.running.0.insert(id, task.abort_handle());
    }

    /// Moves the answers of tasks to the outbox.
    fn collect(&mut self, context: &mut Context<'_>) {
        while let Poll::Ready(Some((id, answer))) = self.finished.poll_recv(context) {
            if self.running.0.remove(&id).is_some() {
                self.outbox.push_answer(id, answer);
            }
        }
    }
}

impl<R: Stream<Item = Result<Packet, E>> + Unpin, E> Stream for Answers<R> {
    type Item = Packet;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        while this.phase != Phase::Ended {
            if this.phase == Phase::Open && this.stop.as_mut().poll(context).is_ready() {
                this.phase = Phase::Stopping;
            }
            let has_read = match this.requests.poll_next_unpin(context) {
                Poll::Ready(Some(Ok(packet))) if this.phase == Phase::Greeting => {
                    return Poll::Ready(Some(this.greet(&packet)));
                }
                Poll::Ready(Some(Ok(packet))) => match this.receive(packet) {
                    Ok(()) => true,
                    Err(error) => {
                        tracing::debug!(%error, "another node has sent an invalid packet");
                        break;
                    }
                },
                // The caller is gone.
                Poll::Ready(Some(Err(_)) | None) => break,
                Poll::Pending => false,
            };
            let had_answers = !this.outbox.is_empty();
            this.collect(context);
            // Calls often end together, as those of one commit batch do, and the first wakes this
            // task ahead of the others.
            this.has_yielded = !(this.has_yielded
                || had_answers
                || this.outbox.is_empty()
                || this.running.0.is_empty());
            if this.has_yielded {
                return defer(context);
            }
            if this.phase == Phase::Stopping && this.running.0.is_empty() && this.outbox.is_empty()
            {
                this.phase = Phase::Ended;
                this.outbox.push(0, Kind::End, Bytes::new());
            }
            if !this.outbox.is_empty() {
                return Poll::Ready(Some(this.outbox.take(this.node.credentials.cluster())));
            }
            if !has_read {
                return Poll::Pending;
            }
        }
        this.phase = Phase::Ended;
        Poll::Ready(None)
    }
}

/// The answer of a call, even if it panics or is interrupted. Such a call may have taken effect, so
/// its answer counts as lost.
fn caught(answer: impl Future<Output = Envelope>) -> impl Future<Output = Envelope> {
    let failed = |_| {
        Envelope::error(&Report::new(
            SqlState::CONNECTION_FAILURE,
            "a call ended unexpectedly at the called node",
        ))
    };
    AssertUnwindSafe(answer).catch_unwind().map(move |answer| answer.unwrap_or_else(failed))
}
