//! The connections to one node: one for each [`Lane`], so that batches stand before no small answer, and nothing before a heartbeat.

use common::ids::WorkerId;
use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::error::Report;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::error::{REFUSED, RpcError};
use crate::grpc::calls::{Call, StreamCall};
use crate::grpc::envelope::Envelope;
use crate::grpc::{
    CALL_PATH, CALLS_MAX, COMPATIBLE, CONNECT_TIMEOUT, CONNECTION_WINDOW, KEPT_ERROR, MESSAGE_MAX, Membership, PING_INTERVAL, PING_TIMEOUT,
    PROTOCOL, STREAM_PATH, STREAM_WINDOW, causes, root_cause,
};
use crate::worker_api::Answer;

/// Who is meant at an address, for messages.
#[derive(Clone, Copy, Debug)]
pub(super) enum Peer<'a> {
    Worker(WorkerId),
    Catalog,
    Host,
    Coordinator(&'a str),
}

/// Which connection a call takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Lane {
    Calls,
    /// Streams, and large messages between replicas.
    Bulk,
    Raft,
}

/// Connections to one node, made when they are first used and again whenever they broke.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) address: String,
    membership: Membership,
    /// Whether the node that answered last was not the one that was meant.
    met_stranger: Arc<AtomicBool>,
    calls: Channel,
    bulk: Channel,
    raft: Channel,
}

impl Connection {
    pub(super) fn new(address: &str, membership: &Membership) -> Result<Self, RpcError> {
        let endpoint = membership
            .endpoint(address)
            .map_err(|cause| RpcError::BadAddress { address: address.to_owned(), cause })?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .buffer_size(CALLS_MAX as usize)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        Ok(Self {
            address: address.to_owned(),
            membership: membership.clone(),
            met_stranger: Arc::default(),
            calls: endpoint.connect_lazy(),
            bulk: endpoint.connect_lazy(),
            raft: endpoint.connect_lazy(),
        })
    }

    fn name(&self, peer: Peer<'_>) -> String {
        match peer {
            Peer::Worker(id) => format!("worker {id}"),
            Peer::Catalog => format!("the catalog at {}", self.address),
            Peer::Host => format!("the node at {}", self.address),
            Peer::Coordinator(name) => name.to_owned(),
        }
    }

    fn grpc(&self, lane: Lane) -> Grpc<Channel> {
        let channel = match lane {
            Lane::Calls => &self.calls,
            Lane::Bulk => &self.bulk,
            Lane::Raft => &self.raft,
        };
        Grpc::new(channel.clone()).max_decoding_message_size(MESSAGE_MAX).max_encoding_message_size(MESSAGE_MAX)
    }

    /// Carries a call out, and again when it has not left this node: a channel keeps the error of an attempt to connect whose caller has gone
    /// meanwhile, and gives it to the next one.
    async fn connected<T, F: Future<Output = Answer<T>>>(attempt: impl Fn() -> F) -> Answer<T> {
        let began = tokio::time::Instant::now();
        match attempt().await {
            Err(error) if error.retryable && began.elapsed() < KEPT_ERROR => attempt().await,
            answer => answer,
        }
    }

    pub(super) async fn call<T: DeserializeOwned>(&self, peer: Peer<'_>, lane: Lane, call: &Call) -> Answer<T> {
        let request = self.request(call)?;
        let answer = Self::connected(|| async {
            let mut grpc = self.grpc(lane);
            grpc.ready().await.map_err(|e| self.unreachable(peer, &e))?;
            let path = PathAndQuery::from_static(CALL_PATH);
            let answer = Box::pin(grpc.unary(Request::new(request.clone()), path, ProstCodec::<Envelope, Envelope>::default())).await;
            answer.map_err(|status| self.failed(peer, &status))
        });
        self.accept(peer, answer.await?.into_inner())?.open_value()
    }

    pub(super) async fn stream(&self, peer: Peer<'_>, call: &StreamCall) -> Answer<Streaming<Envelope>> {
        let request = self.request(call)?;
        let answer = Self::connected(|| async {
            let mut grpc = self.grpc(Lane::Bulk);
            grpc.ready().await.map_err(|e| self.unreachable(peer, &e))?;
            let path = PathAndQuery::from_static(STREAM_PATH);
            let codec = ProstCodec::<Envelope, Envelope>::default();
            let answer = Box::pin(grpc.server_streaming(Request::new(request.clone()), path, codec)).await;
            answer.map_err(|status| self.failed(peer, &status))
        });
        let mut envelopes = answer.await?.into_inner();
        match envelopes.message().await.map_err(|status| self.failed(peer, &status))? {
            Some(first) => self.accept(peer, first)?.open()?,
            None => return Err(RpcError::Decode("a stream without a beginning".to_owned()).into()),
        };
        Ok(envelopes)
    }

    pub(super) fn met_stranger(&self) -> bool {
        self.met_stranger.load(Ordering::Relaxed)
    }

    fn request(&self, call: &impl Serialize) -> Answer<Envelope> {
        Ok(Envelope::value(call)?.signed(self.membership.cluster()))
    }

    /// The first envelope of an answer, if it comes from the node that was meant.
    fn accept(&self, peer: Peer<'_>, answer: Envelope) -> Answer<Envelope> {
        let refusal = self.refusal(&answer);
        self.met_stranger.store(refusal.is_some(), Ordering::Relaxed);
        match refusal {
            Some(cause) => Err(RpcError::Refused { peer: self.name(peer), cause }.into()),
            None => Ok(answer),
        }
    }

    fn refusal(&self, answer: &Envelope) -> Option<String> {
        if !COMPATIBLE.contains(&answer.protocol()) {
            return Some(format!(
                "the node at {} speaks protocol version {}, this one version {PROTOCOL}",
                self.address,
                answer.protocol()
            ));
        }
        if let Some(theirs) = answer.cluster() {
            let ours = self.membership.join(theirs);
            if ours != theirs {
                return Some(format!("the node at {} belongs to cluster {theirs}, this one to cluster {ours}", self.address));
            }
        }
        answer.report().filter(|report| report.sqlstate == REFUSED).map(|report| format!("the node at {} {}", self.address, report.message))
    }

    fn unreachable(&self, peer: Peer<'_>, error: &(dyn Error + 'static)) -> Report {
        RpcError::NotConnected { peer: self.name(peer), cause: root_cause(error) }.into()
    }

    pub(super) fn failed(&self, peer: Peer<'_>, status: &Status) -> Report {
        let (peer, cause) = (self.name(peer), status_cause(status));
        match status.code() {
            Code::OutOfRange | Code::ResourceExhausted => {
                Report::new(common::sqlstate::SqlState::PROGRAM_LIMIT_EXCEEDED, format!("message between nodes is too large: {cause}"))
            }
            Code::Unavailable if causes(status).any(|e| e.is::<ConnectError>()) => RpcError::NotConnected { peer, cause }.into(),
            _ => RpcError::ConnectionLost { peer, cause }.into(),
        }
    }
}

fn status_cause(status: &Status) -> String {
    match status.source() {
        Some(source) => root_cause(source),
        None => status.message().to_owned(),
    }
}
