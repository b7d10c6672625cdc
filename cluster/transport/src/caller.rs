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
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use common::tasks::interrupt::defer;
use futures::{Stream, StreamExt, TryStreamExt};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::envelope::Envelope;
use crate::frames::{Inbox, Kind, Message, Outbox, Packet};
use crate::socket::{Socket, Watchdog};
use crate::{CALLS_MAX, Credentials, PING_INTERVAL, PROTOCOL, incompatibility, root_cause};
use rpc::error::RpcError;
use rpc::identity::ClusterId;

/// Why a call has no answer.
#[derive(Clone, Debug)]
pub(crate) enum Unanswered {
    NotCarriedOut(String),
    /// It may have been carried out.
    Lost(String),
    /// Nothing was sent, because the node speaks another protocol. The text continues "the node at
    /// that address".
    Refused(String),
}

/// An answer, and the cluster of the node that gave it.
type Outcome = Result<(Message, Option<ClusterId>), Unanswered>;

/// Where a stream leads.
#[derive(Debug)]
pub(crate) struct Destination {
    pub(crate) address: String,
    pub(crate) credentials: Credentials,
}

/// Carries calls over one connection. Dropping it ends the stream.
#[derive(Debug)]
pub(crate) struct Multiplexer {
    destination: Arc<Destination>,
    link: Mutex<Option<Arc<Link>>>,
}

impl Multiplexer {
    pub(crate) fn new(destination: &Arc<Destination>) -> Self {
        Self { destination: Arc::clone(destination), link: Mutex::default() }
    }

    /// Sends a request and waits for its answer. Dropping the future cancels the call. One that
    /// `has_company` lets the tasks that are ready add theirs to its packet.
    pub(crate) async fn call(&self, request: Bytes, has_company: bool) -> Outcome {
        let (sender, answer) = oneshot::channel();
        let link = self.link();
        let id = link.send(request, has_company, sender)?;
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
        common::tasks::spawn("calls", driver.run(Arc::clone(&self.destination)));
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
    has_company: bool,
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

    fn send(
        &self,
        request: Bytes,
        has_company: bool,
        answer: oneshot::Sender<Outcome>,
    ) -> Result<u64, Unanswered> {
        self.change(|state| {
            if state.phase == Phase::Ended {
                return Err(Unanswered::NotCarriedOut(CLOSED.to_owned()));
            }
            if state.calls.len() >= CALLS_MAX as usize {
                return Err(Unanswered::NotCarriedOut(format!(
                    "{CALLS_MAX} calls are running already"
                )));
            }
            state.has_company |= has_company;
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

    /// Sends a ping if it has calls, and says whether it has.
    fn ping(&self) -> bool {
        self.change(|state| {
            let has_calls = !state.calls.is_empty();
            if has_calls {
                state.outbox.push(0, Kind::Ping, Bytes::new());
            }
            has_calls
        })
    }

    fn poll_packet(
        &self,
        context: &mut Context<'_>,
        credentials: &Credentials,
    ) -> Poll<Option<Packet>> {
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
        let has_company = std::mem::take(&mut state.has_company);
        state.has_yielded =
            !state.has_yielded && (has_company || state.calls.len() > state.outbox.len());
        if state.has_yielded {
            drop(state);
            return defer(context);
        }
        Poll::Ready(Some(state.outbox.take(credentials.cluster())))
    }
}

/// Opens a stream and reads its answers. No call is left waiting when it is dropped.
struct Driver(Arc<Link>);

impl Driver {
    async fn run(self, to: Arc<Destination>) {
        let reason = match Socket::connect(&to.address, &to.credentials).await {
            Ok(socket) => self.over_socket(socket, &to).await,
            Err(error) => Unanswered::NotCarriedOut(root_cause(&error)),
        };
        self.0.end(&reason);
    }

    /// The greeting, and then the requests as they come.
    fn requests(&self, to: &Destination) -> impl Stream<Item = Packet> + use<> {
        let (link, credentials) = (Arc::clone(&self.0), to.credentials.clone());
        let requests =
            futures::stream::poll_fn(move |context| link.poll_packet(context, &credentials));
        futures::stream::iter([Packet::greeting(PROTOCOL, Bytes::new())]).chain(requests)
    }

    async fn over_socket(&self, socket: Socket, to: &Destination) -> Unanswered {
        let Socket { reader, mut writer } = socket;
        let (has_heard, mut watchdog) = (AtomicBool::new(false), Watchdog::new(PING_INTERVAL));
        let packets = reader.inspect(|_| has_heard.store(true, Ordering::Relaxed));
        let mut reading = pin!(self.read(packets.map_err(|error| root_cause(&error))));
        let mut requests = Some(self.requests(to));
        poll_fn(|context| {
            if let Poll::Ready(reason) = reading.as_mut().poll(context) {
                return Poll::Ready(reason);
            }
            // After a write has failed, answers may still be there to read.
            match requests.as_mut().map(|requests| writer.poll_send(requests, context)) {
                Some(Poll::Ready(Ok(()))) => return Poll::Ready(Unanswered::Lost(CLOSED.into())),
                Some(Poll::Ready(Err(_))) => requests = None,
                Some(Poll::Pending) | None => {}
            }
            let was_silent = || self.0.ping() & !has_heard.swap(false, Ordering::Relaxed);
            watchdog.poll(context, was_silent).map(|error| Unanswered::Lost(root_cause(&error)))
        })
        .await
    }

    /// Lets requests out, unless the answer to the greeting is a refusal.
    fn open(&self, greeting: Option<Result<Packet, String>>) -> Result<(), Unanswered> {
        let greeting = greeting.unwrap_or_else(|| Err(CLOSED.to_owned()));
        let greeting = greeting.map_err(Unanswered::NotCarriedOut)?;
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
        Ok(())
    }

    /// Hands out answers; returns why there will be no more.
    async fn read(
        &self,
        mut packets: impl Stream<Item = Result<Packet, String>> + Unpin,
    ) -> Unanswered {
        if let Err(reason) = self.open(packets.next().await) {
            return reason;
        }
        let (mut inbox, mut cluster) = (Inbox::default(), None);
        loop {
            let packet = match packets.next().await {
                Some(Ok(packet)) => packet,
                Some(Err(cause)) => return Unanswered::Lost(cause),
                None => return Unanswered::Lost(CLOSED.to_owned()),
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
                        Kind::Part | Kind::Cancel | Kind::Ping => {}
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
