//! The calling end of a stream of calls.
//!
//! A call puts its request into the outbox, from which the connection takes whatever is ready. One
//! task for each stream opens it and hands out the answers. A stream that has ended is replaced by
//! the next call.
//!
//! No request is taken before the called node has answered the greeting, and requests are taken
//! under the lock that ends the stream. So when it ends, a request that is still in the outbox has
//! not been carried out and never will be. Any other may have been, unless the node says otherwise.

use std::collections::HashMap;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};

use crate::error::RpcError;
use crate::grpc::envelope::Envelope;
use crate::grpc::frames::{Inbox, Kind, Message, Outbox, PACKET_MAX, Packet, PacketCodec};
use crate::grpc::{
    CALLS_MAX, CALLS_PATH, Membership, PROTOCOL, STATED_PROTOCOL, incompatibility, root_cause,
    status_cause,
};
use crate::identity::ClusterId;

/// Why a call has no answer.
#[derive(Clone, Debug)]
pub(super) enum Unanswered {
    NotCarriedOut(String),
    /// It may have been carried out.
    Lost(String),
    /// Nothing was sent, because the node speaks another protocol. The text continues "the node at
    /// that address".
    Refused(String),
}

/// An answer, and the cluster of the node that gave it.
type Outcome = Result<(Message, Option<ClusterId>), Unanswered>;

/// Carries calls over one connection. Dropping it ends the stream.
#[derive(Debug)]
pub(super) struct Multiplexer {
    channel: Channel,
    membership: Membership,
    link: Mutex<Option<Arc<Link>>>,
}

impl Multiplexer {
    pub(super) fn new(channel: Channel, membership: Membership) -> Self {
        Self { channel, membership, link: Mutex::default() }
    }

    pub(super) fn channel(&self) -> &Channel {
        &self.channel
    }

    /// Sends a request and waits for its answer. Dropping the future cancels the call.
    pub(super) async fn call(&self, request: Bytes) -> Outcome {
        let (sender, answer) = oneshot::channel();
        let link = self.link();
        let id = link.send(request, sender)?;
        let mut pending = PendingCall { link: &link, id: Some(id) };
        let outcome = answer.await;
        pending.id = None;
        outcome.unwrap_or_else(|_| Err(Unanswered::Lost(CLOSED.to_owned())))
    }

    fn link(&self) -> Arc<Link> {
        let mut current = self.link.lock();
        if let Some(link) = current.as_ref().filter(|link| link.0.lock().phase != Phase::Ended) {
            return Arc::clone(link);
        }
        let link = Arc::clone(current.insert(Arc::default()));
        let driver = Driver(Arc::clone(&link));
        common::tasks::spawn("calls", driver.run(self.channel.clone(), self.membership.clone()));
        link
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        if let Some(link) = self.link.get_mut() {
            link.end(&Unanswered::Lost(CLOSED.to_owned()));
        }
    }
}

const CLOSED: &str = "connection closed";

fn stopping() -> Unanswered {
    Unanswered::NotCarriedOut(RpcError::Stopping.to_string())
}

/// Cancels its call when it is dropped with an id.
struct PendingCall<'a> {
    link: &'a Link,
    id: Option<u64>,
}

impl Drop for PendingCall<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.link.cancel(id);
        }
    }
}

/// What the callers, the connection and the driver of one stream share.
#[derive(Debug, Default)]
struct Link(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    last_id: u64,
    calls: HashMap<u64, oneshot::Sender<Outcome>>,
    outbox: Outbox,
    /// The connection's, while it waits for requests.
    writer: Option<Waker>,
    /// Whether the writer has let other tasks run since its last packet.
    has_yielded: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Phase {
    #[default]
    Greeting,
    Open,
    Ended,
}

impl Link {
    /// Changes the state, and then wakes the writer.
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut state = self.0.lock();
        let (result, writer) = (change(&mut state), state.writer.take());
        drop(state);
        if let Some(writer) = writer {
            writer.wake();
        }
        result
    }

    fn send(&self, request: Bytes, answer: oneshot::Sender<Outcome>) -> Result<u64, Unanswered> {
        self.change(|state| {
            if state.phase == Phase::Ended {
                return Err(Unanswered::NotCarriedOut(CLOSED.to_owned()));
            }
            if state.calls.len() >= CALLS_MAX as usize {
                return Err(Unanswered::NotCarriedOut(format!(
                    "{CALLS_MAX} calls are running already"
                )));
            }
            state.last_id += 1;
            state.calls.insert(state.last_id, answer);
            state.outbox.push(state.last_id, Kind::Body, request);
            Ok(state.last_id)
        })
    }

    fn cancel(&self, id: u64) {
        self.change(|state| {
            if state.calls.remove(&id).is_some() && !state.outbox.withdraw(id) {
                state.outbox.push(id, Kind::Cancel, Bytes::new());
            }
        });
    }

    fn answer(&self, id: u64, outcome: Outcome) {
        let call = self.0.lock().calls.remove(&id);
        if let Some(call) = call {
            _ = call.send(outcome);
        }
    }

    /// Fails all calls: those that have left this node for that reason.
    fn end(&self, reason: &Unanswered) {
        let (calls, mut outbox) = self.change(|state| {
            state.phase = Phase::Ended;
            (std::mem::take(&mut state.calls), std::mem::take(&mut state.outbox))
        });
        for (id, call) in calls {
            _ = call.send(Err(match reason {
                Unanswered::Lost(cause) if outbox.withdraw(id) => {
                    Unanswered::NotCarriedOut(cause.clone())
                }
                reason => reason.clone(),
            }));
        }
    }

    fn poll_packet(&self, context: &Context<'_>, membership: &Membership) -> Poll<Option<Packet>> {
        let mut state = self.0.lock();
        if state.phase == Phase::Ended {
            return Poll::Ready(None);
        }
        if state.phase == Phase::Greeting || state.outbox.is_empty() {
            state.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        // The runtime runs a task that was just woken first. With several callers at work, those
        // that are ready may add to this write.
        state.has_yielded = !state.has_yielded && state.calls.len() > state.outbox.len();
        if state.has_yielded {
            drop(state);
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        Poll::Ready(Some(state.outbox.take(membership.cluster())))
    }
}

/// Opens a stream and reads its answers. No call is left waiting when it is dropped.
struct Driver(Arc<Link>);

impl Driver {
    async fn run(self, channel: Channel, membership: Membership) {
        let reason = match Box::pin(self.open(channel, membership)).await {
            Ok(packets) => self.read(packets).await,
            Err(reason) => reason,
        };
        self.0.end(&reason);
    }

    async fn open(
        &self,
        channel: Channel,
        membership: Membership,
    ) -> Result<Streaming<Packet>, Unanswered> {
        let failed = |status: Status| match status.code() {
            Code::Unimplemented => Unanswered::Refused(format!(
                "speaks protocol version 2 or older, this one version {PROTOCOL}"
            )),
            _ => Unanswered::NotCarriedOut(status_cause(&status)),
        };
        let mut grpc = Grpc::new(channel).max_decoding_message_size(PACKET_MAX);
        grpc.ready().await.map_err(|error| Unanswered::NotCarriedOut(root_cause(&error)))?;
        let link = Arc::clone(&self.0);
        let requests =
            futures::stream::poll_fn(move |context| link.poll_packet(context, &membership));
        let requests = futures::stream::iter([Packet::greeting(STATED_PROTOCOL, Bytes::new())])
            .chain(requests);
        let opened = grpc
            .streaming(
                Request::new(requests),
                PathAndQuery::from_static(CALLS_PATH),
                PacketCodec::default(),
            )
            .await;
        let mut packets = opened.map_err(failed)?.into_inner();
        let greeting = packets
            .message()
            .await
            .map_err(failed)?
            .ok_or_else(|| Unanswered::NotCarriedOut(CLOSED.to_owned()))?;
        let refusal = || {
            Envelope::raw_error(greeting.refusal)
                .report()
                .map(|report| format!("refuses this one: {}", report.message))
        };
        if let Some(cause) = incompatibility(greeting.protocol).or_else(refusal) {
            return Err(Unanswered::Refused(cause));
        }
        self.0.change(|state| {
            if state.phase == Phase::Greeting {
                state.phase = Phase::Open;
            }
        });
        Ok(packets)
    }

    /// Hands out answers; returns why there will be no more.
    async fn read(&self, mut packets: Streaming<Packet>) -> Unanswered {
        let (mut inbox, mut cluster) = (Inbox::default(), None);
        loop {
            let packet = match packets.message().await {
                Ok(Some(packet)) => packet,
                Ok(None) => return Unanswered::Lost(CLOSED.to_owned()),
                Err(status) => return Unanswered::Lost(status_cause(&status)),
            };
            cluster = cluster.or(packet.cluster());
            for frame in packet.frames {
                match inbox.receive(frame) {
                    Ok(Some(message)) => match message.kind {
                        Kind::Body | Kind::Failure => {
                            self.0.answer(message.id, Ok((message, cluster)))
                        }
                        Kind::Declined => self.0.answer(message.id, Err(stopping())),
                        Kind::End => return stopping(),
                        Kind::Part | Kind::Cancel => {}
                    },
                    Ok(None) => {}
                    Err(error) => return Unanswered::Lost(error.to_string()),
                }
            }
        }
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.end(&Unanswered::Lost(CLOSED.to_owned()));
    }
}
