//! The connections to one node: separate ones for each [`Lane`] and for streams, so that batches
//! delay no small answer, and nothing before a heartbeat. One task reads each connection, so a
//! large machine has several for calls and for streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use common::error::Report;
use common::ids::WorkerId;
use common::tasks;
use serde::de::DeserializeOwned;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::caller::{Destination, Multiplexer, Unanswered};
use crate::calls::{Call, StreamCall};
use crate::envelope::Envelope;
use crate::{
    CALLS_MAX, CONNECT_TIMEOUT, CONNECTION_WINDOW, Credentials, KEPT_ERROR, MESSAGE_MAX,
    PING_INTERVAL, PING_TIMEOUT, STREAM_PATH, STREAM_WINDOW, causes, incompatibility, root_cause,
    status_cause,
};
use rpc::error::{REFUSED, RpcError};
use rpc::identity::ClusterId;
use rpc::worker_api::Answer;

/// So many threads share a connection for calls, and one for streams.
const THREADS_PER_CONNECTION: usize = 4;

/// Who is meant at an address, for messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Peer<'a> {
    Worker(WorkerId),
    Catalog,
    Host,
    Coordinator(&'a str),
}

/// Which connection a call takes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lane {
    Calls,
    /// Large messages between replicas.
    Bulk,
    Raft,
}

/// Connections to one node, made when they are first used and again whenever they broke.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) address: String,
    credentials: Credentials,
    /// Whether the node that answered last was not the one that was meant.
    met_stranger: Arc<AtomicBool>,
    calls: Arc<[Multiplexer]>,
    bulk: Arc<Multiplexer>,
    raft: Arc<Multiplexer>,
    streams: Arc<[Channel]>,
}

impl Connection {
    pub(crate) fn new(address: &str, credentials: &Credentials) -> Result<Self, RpcError> {
        let endpoint = credentials
            .endpoint(address)
            .map_err(|cause| RpcError::BadAddress { address: address.to_owned(), cause })?
            .connect_timeout(CONNECT_TIMEOUT)
            .tcp_nodelay(true)
            .buffer_size(CALLS_MAX as usize)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true)
            // An answer to a request that was dropped counts as such an error, and hedges drop
            // many.
            .http2_max_local_error_reset_streams(None)
            .initial_connection_window_size(CONNECTION_WINDOW);
        let endpoint = endpoint.initial_stream_window_size(STREAM_WINDOW);
        let slots = || 0..tasks::threads().div_ceil(THREADS_PER_CONNECTION);
        let destination =
            Destination { address: address.to_owned(), credentials: credentials.clone() };
        let destination = Arc::new(destination);
        let lane = || Multiplexer::new(&destination);
        Ok(Self {
            address: address.to_owned(),
            credentials: credentials.clone(),
            met_stranger: Arc::default(),
            calls: slots().map(|_| lane()).collect(),
            bulk: Arc::new(lane()),
            raft: Arc::new(lane()),
            streams: slots().map(|_| endpoint.connect_lazy()).collect(),
        })
    }

    /// The same connections, for calls to another part of the node.
    pub(crate) fn shared(&self) -> Self {
        Self { met_stranger: Arc::default(), ..self.clone() }
    }

    fn name(&self, peer: Peer<'_>) -> String {
        match peer {
            Peer::Worker(id) => format!("worker {id}"),
            Peer::Catalog => format!("the catalog at {}", self.address),
            Peer::Host => format!("the node at {}", self.address),
            Peer::Coordinator(name) => name.to_owned(),
        }
    }

    /// Carries a call out, and again when it has not left this node: a channel keeps the error of
    /// an attempt to connect whose caller has gone meanwhile, and gives it to the next one.
    async fn connected<T, F: Future<Output = Answer<T>>>(attempt: impl Fn() -> F) -> Answer<T> {
        let began = tokio::time::Instant::now();
        match attempt().await {
            Err(error) if error.retryable && began.elapsed() < KEPT_ERROR => attempt().await,
            answer => answer,
        }
    }

    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        peer: Peer<'_>,
        lane: Lane,
        call: &Call,
    ) -> Answer<T> {
        let request = Envelope::value(call)?.body;
        let lane = match lane {
            Lane::Calls => tasks::own_slot(&self.calls),
            Lane::Bulk => &self.bulk,
            Lane::Raft => &self.raft,
        };
        let answer = Self::connected(|| async {
            lane.call(request.clone(), call.is_periodic())
                .await
                .map_err(|why| self.unanswered(peer, why))
        });
        let (answer, cluster) = answer.await?;
        self.accept(peer, cluster, answer.into_envelope())?.open_value()
    }

    pub(crate) async fn stream(
        &self,
        peer: Peer<'_>,
        call: &StreamCall,
    ) -> Answer<Streaming<Envelope>> {
        let request = Envelope::value(call)?.signed(self.credentials.cluster());
        let channel = tasks::own_slot(&self.streams);
        let answer = Self::connected(|| async {
            let mut grpc = Grpc::new(channel.clone())
                .max_decoding_message_size(MESSAGE_MAX)
                .max_encoding_message_size(MESSAGE_MAX);
            grpc.ready().await.map_err(|error| {
                self.unanswered(peer, Unanswered::NotCarriedOut(root_cause(&error)))
            })?;
            let path = PathAndQuery::from_static(STREAM_PATH);
            let codec = ProstCodec::<Envelope, Envelope>::default();
            let answer =
                Box::pin(grpc.server_streaming(Request::new(request.clone()), path, codec)).await;
            answer.map_err(|status| self.failed(peer, &status))
        });
        let mut envelopes = answer.await?.into_inner();
        let first = envelopes.message().await.map_err(|status| self.failed(peer, &status))?;
        let first =
            first.ok_or_else(|| RpcError::Decode("a stream without a beginning".to_owned()))?;
        if let Some(cause) = incompatibility(first.protocol()) {
            return Err(self.unanswered(peer, Unanswered::Refused(cause)));
        }
        self.accept(peer, first.cluster(), first)?.open()?;
        Ok(envelopes)
    }

    pub(crate) fn met_stranger(&self) -> bool {
        self.met_stranger.load(Ordering::Relaxed)
    }

    /// The answer of a node of that cluster, if it is the node that was meant.
    fn accept(
        &self,
        peer: Peer<'_>,
        cluster: Option<ClusterId>,
        answer: Envelope,
    ) -> Answer<Envelope> {
        let refusal = match cluster.map(|theirs| (theirs, self.credentials.membership.join(theirs)))
        {
            Some((theirs, ours)) if theirs != ours => {
                Some(format!("belongs to cluster {theirs}, this one to cluster {ours}"))
            }
            _ => answer
                .report()
                .filter(|report| report.sqlstate == REFUSED)
                .map(|report| report.into_fields().message),
        };
        if let Some(cause) = refusal {
            return Err(self.unanswered(peer, Unanswered::Refused(cause)));
        }
        self.met_stranger.store(false, Ordering::Relaxed);
        Ok(answer)
    }

    fn unanswered(&self, peer: Peer<'_>, why: Unanswered) -> Report {
        let peer = self.name(peer);
        match why {
            Unanswered::NotCarriedOut(cause) => RpcError::NotConnected { peer, cause }.into(),
            Unanswered::Lost(cause) => RpcError::ConnectionLost { peer, cause }.into(),
            Unanswered::Refused(cause) => {
                self.met_stranger.store(true, Ordering::Relaxed);
                RpcError::Refused { peer, cause: format!("the node at {} {cause}", self.address) }
                    .into()
            }
        }
    }

    pub(crate) fn failed(&self, peer: Peer<'_>, status: &Status) -> Report {
        let (peer, cause) = (self.name(peer), status_cause(status));
        match status.code() {
            Code::OutOfRange | Code::ResourceExhausted => Report::new(
                common::sqlstate::SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("message between nodes is too large: {cause}"),
            ),
            Code::Unavailable if causes(status).any(|e| e.is::<ConnectError>()) => {
                RpcError::NotConnected { peer, cause }.into()
            }
            _ if was_not_processed(status) => RpcError::NotConnected { peer, cause }.into(),
            _ => RpcError::ConnectionLost { peer, cause }.into(),
        }
    }
}

/// A node that closes a connection names the last request that it has processed. Only later
/// requests fail with its GOAWAY.
fn was_not_processed(status: &Status) -> bool {
    causes(status)
        .filter_map(|cause| cause.downcast_ref::<h2::Error>())
        .any(|error| error.is_go_away() && error.is_remote())
}
