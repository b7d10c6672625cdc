//! Two connections to one node (calls, streams), so that batches do not stand before a small answer.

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
    CALL_PATH, CALLS_MAX, CONNECT_TIMEOUT, CONNECTION_WINDOW, KEPT_ERROR, MESSAGE_MAX, Membership, PING_INTERVAL, PING_TIMEOUT, PROTOCOL,
    STREAM_PATH, STREAM_WINDOW, causes, root_cause,
};
use crate::worker_api::Answer;

/// Connections to one node, made when they are first used and again whenever they broke.
#[derive(Clone, Debug)]
pub(super) struct Connection {
    pub(super) peer: String,
    pub(super) address: String,
    membership: Membership,
    /// Whether the node that answered last was not the one that was meant.
    met_stranger: Arc<AtomicBool>,
    calls: Channel,
    streams: Channel,
}

impl Connection {
    pub(super) fn new(peer: String, address: &str, membership: &Membership) -> Result<Self, RpcError> {
        let endpoint = membership
            .endpoint(address)
            .map_err(|cause| RpcError::BadAddress { peer: peer.clone(), address: address.to_owned(), cause })?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .buffer_size(CALLS_MAX as usize)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW);
        Ok(Self {
            peer,
            address: address.to_owned(),
            membership: membership.clone(),
            met_stranger: Arc::default(),
            calls: endpoint.connect_lazy(),
            streams: endpoint.connect_lazy(),
        })
    }

    fn grpc(channel: &Channel) -> Grpc<Channel> {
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

    pub(super) async fn call<T: DeserializeOwned>(&self, call: &Call) -> Answer<T> {
        let request = self.request(call)?;
        let answer = Self::connected(|| async {
            let mut grpc = Self::grpc(&self.calls);
            grpc.ready().await.map_err(|e| self.unreachable(&e))?;
            let path = PathAndQuery::from_static(CALL_PATH);
            let answer = Box::pin(grpc.unary(Request::new(request.clone()), path, ProstCodec::<Envelope, Envelope>::default())).await;
            answer.map_err(|status| self.failed(&status))
        });
        self.accept(answer.await?.into_inner())?.open_value()
    }

    pub(super) async fn stream(&self, call: &StreamCall) -> Answer<Streaming<Envelope>> {
        let request = self.request(call)?;
        let answer = Self::connected(|| async {
            let mut grpc = Self::grpc(&self.streams);
            grpc.ready().await.map_err(|e| self.unreachable(&e))?;
            let path = PathAndQuery::from_static(STREAM_PATH);
            let codec = ProstCodec::<Envelope, Envelope>::default();
            let answer = Box::pin(grpc.server_streaming(Request::new(request.clone()), path, codec)).await;
            answer.map_err(|status| self.failed(&status))
        });
        let mut envelopes = answer.await?.into_inner();
        match envelopes.message().await.map_err(|status| self.failed(&status))? {
            Some(first) => self.accept(first)?.open()?,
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
    fn accept(&self, answer: Envelope) -> Answer<Envelope> {
        let refusal = self.refusal(&answer);
        self.met_stranger.store(refusal.is_some(), Ordering::Relaxed);
        match refusal {
            Some(cause) => Err(RpcError::Refused { peer: self.peer.clone(), cause }.into()),
            None => Ok(answer),
        }
    }

    fn refusal(&self, answer: &Envelope) -> Option<String> {
        if answer.protocol() != PROTOCOL {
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

    fn unreachable(&self, error: &(dyn Error + 'static)) -> Report {
        RpcError::NotConnected { peer: self.peer.clone(), cause: root_cause(error) }.into()
    }

    pub(super) fn failed(&self, status: &Status) -> Report {
        let (peer, cause) = (self.peer.clone(), status_cause(status));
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
