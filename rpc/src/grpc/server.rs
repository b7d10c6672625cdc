//! The called side.

use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use common::error::Report;
use common::ids::GroupId;
use futures::{Stream, StreamExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, ServerStreamingService, UnaryService};
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::coordinator_api::CoordinatorApi;
use crate::error::RpcError;
use crate::grpc::calls::{Call, CoordinatorCall, StreamCall};
use crate::grpc::envelope::Envelope;
use crate::grpc::{
    CALL_PATH, CALLS_MAX, CANCELLED_MAX, COMPATIBLE, CONNECTION_WINDOW, MESSAGE_MAX, Membership, PING_INTERVAL, PING_TIMEOUT, PROTOCOL,
    SERVICE, STOP_CLOSE, STOP_GRACE, STREAM_PATH, STREAM_WINDOW, batches,
};
use crate::host_api::HostApi;
use crate::worker_api::Answer;

/// The parts of a node that others may call.
#[derive(Clone, Default)]
pub struct Served {
    pub host: Option<Arc<dyn HostApi>>,
    /// With the name that calls must be addressed to. It may start after the host.
    pub coordinator: Arc<OnceLock<(String, Arc<dyn CoordinatorApi>)>>,
}

/// Serves calls of other nodes until `stop`; then no new ones are taken, watches end, and running calls have a short time to end.
/// A call to a part that this node does not have is an error of class 08.
pub async fn serve(listener: TcpListener, served: Served, membership: Membership, stop: CancellationToken) -> Result<(), Report> {
    let closed = CancellationToken::new();
    let server = membership.server().map_err(|e| RpcError::Serve(e.to_string()))?;
    let node = NodeService(Arc::new(Node { served, membership, stop: stop.clone(), closed: closed.clone() }));
    let server = server
        .max_concurrent_streams(CALLS_MAX)
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_MAX))
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .serve_with_incoming_shutdown(node, TcpIncoming::from(listener).with_nodelay(Some(true)), stop.clone().cancelled_owned());
    let deadline = async {
        stop.cancelled().await;
        tokio::time::sleep(STOP_GRACE).await;
        closed.cancel();
        tokio::time::sleep(STOP_CLOSE).await;
    };
    let mut server = Box::pin(server);
    tokio::select! {
        served = &mut server => served.map_err(|e| RpcError::Serve(e.to_string()))?,
        () = deadline => tracing::debug!("connections of other nodes were still open"),
    }
    closed.cancel();
    Ok(())
}

struct Node {
    served: Served,
    membership: Membership,
    /// No new calls.
    stop: CancellationToken,
    /// No calls at all.
    closed: CancellationToken,
}

type EnvelopeStream = Pin<Box<dyn Stream<Item = Result<Envelope, Status>> + Send>>;

impl Node {
    /// The request, if it comes from a node of a compatible version and of this cluster. One that has no cluster yet may look for the catalog.
    fn admit<T: DeserializeOwned>(&self, request: Envelope, is_for_catalog: impl FnOnce(&T) -> bool) -> Answer<T> {
        if !COMPATIBLE.contains(&request.protocol()) {
            let message = format!("the called node speaks protocol version {PROTOCOL}, not version {}", request.protocol());
            return Err(RpcError::Misaddressed(message).into());
        }
        let stranger = || RpcError::Misaddressed("is not a node of the caller's cluster".to_owned()).into();
        match request.cluster() {
            cluster if cluster == self.membership.cluster() => request.open_value(),
            Some(_) => Err(stranger()),
            None => request.open_value().ok().filter(is_for_catalog).ok_or_else(stranger),
        }
    }

    fn misaddressed(&self, meant: impl std::fmt::Display) -> Report {
        let own = self.served.coordinator.get().map_or("without a coordinator", |(name, _)| name);
        RpcError::Misaddressed(format!("is {own}, not {meant}")).into()
    }

    fn host(&self, meant: impl std::fmt::Display) -> Answer<&dyn HostApi> {
        self.served.host.as_deref().ok_or_else(|| self.misaddressed(meant))
    }

    fn coordinator(&self, to: &str) -> Answer<&dyn CoordinatorApi> {
        let coordinator = self.served.coordinator.get().filter(|(name, _)| name == to);
        coordinator.map(|(_, coordinator)| coordinator.as_ref()).ok_or_else(|| self.misaddressed(to))
    }

    async fn call(&self, request: Envelope) -> Envelope {
        let carried_out = async {
            Ok(match self.admit(request, |call| matches!(call, Call::Catalog { .. } | Call::AwaitLeader(GroupId::CATALOG)))? {
                Call::Worker { to, call } => {
                    let host = self.host(format_args!("worker {}", to.worker))?;
                    answered(host.call(to, call).await)
                }
                Call::Catalog { context, call } => answered(self.host("the catalog")?.call_catalog(context, call).await),
                Call::AwaitLeader(group) => answered(self.host("a worker")?.await_leader(group).await),
                Call::Replicas(worker) => answered(self.host("a worker")?.replicas(worker).await),
                Call::Deliver(message) => answered(self.host("a worker")?.deliver(message).await),
                Call::Coordinator { to, call } => call_coordinator(self.coordinator(&to)?, call).await,
            })
        };
        let answer = self.closed.run_until_cancelled(Box::pin(carried_out)).await;
        let answer = answer.unwrap_or_else(|| Err(RpcError::Stopping.into())).unwrap_or_else(|report: Report| Envelope::error(&report));
        answer.signed(self.membership.cluster())
    }

    async fn stream(&self, request: Envelope) -> EnvelopeStream {
        let opened = self.closed.run_until_cancelled(Box::pin(self.open_stream(request))).await;
        let stream = opened.unwrap_or_else(|| Err(RpcError::Stopping.into()));
        let stream = stream.unwrap_or_else(|report| futures::stream::iter([Ok(Envelope::error(&report))]).boxed());
        let cluster = self.membership.cluster();
        stream.enumerate().map(move |(index, item)| if index == 0 { item.map(|first| first.signed(cluster)) } else { item }).boxed()
    }

    async fn open_stream(&self, request: Envelope) -> Answer<EnvelopeStream> {
        match self.admit(request, |call| matches!(call, StreamCall::Watch(_)))? {
            StreamCall::Fragment { to, fragment } => {
                let host = self.host(format_args!("worker {}", to.worker))?;
                let batches = host.fragment(to, fragment.into_request()).await?;
                Ok(until(batches::encode(batches), self.closed.clone()))
            }
            StreamCall::Watch(context) => {
                let updates = self.host("the catalog")?.watch_catalog(context).await?.map(answered);
                Ok(until(futures::stream::iter([Envelope::default()]).chain(updates), self.stop.clone()))
            }
        }
    }
}

/// The stream, cut off by an error when the token is cancelled.
fn until(stream: impl Stream<Item = Envelope> + Send + 'static, token: CancellationToken) -> EnvelopeStream {
    let cut = token.clone();
    let told = futures::stream::once(async move { cut.is_cancelled().then(|| Envelope::error(&RpcError::Stopping.into())) });
    stream.take_until(token.cancelled_owned()).chain(told.filter_map(std::future::ready)).map(Ok).boxed()
}

fn answered<T: Serialize>(answer: Answer<T>) -> Envelope {
    Envelope::answer(answer)
}

async fn call_coordinator(coordinator: &dyn CoordinatorApi, call: CoordinatorCall) -> Envelope {
    match call {
        CoordinatorCall::Sessions => answered(coordinator.sessions().await),
        CoordinatorCall::SessionsAt(version) => answered(coordinator.sessions_at(version).await),
        CoordinatorCall::Notify(from, notified) => answered(coordinator.notify(from, notified).await),
        CoordinatorCall::EndSession(pid, end) => answered(coordinator.end_session(pid, end).await),
        CoordinatorCall::AdvisoryLocks => answered(coordinator.advisory_locks().await),
        CoordinatorCall::Cancel(pid, secret) => answered(coordinator.cancel(pid, secret).await),
    }
}

/// What tonic's code generator would write for the service.
#[derive(Clone)]
struct NodeService(Arc<Node>);

impl NamedService for NodeService {
    const NAME: &'static str = SERVICE;
}

type Handled<T> = Pin<Box<dyn Future<Output = T> + Send>>;

impl Service<http::Request<Body>> for NodeService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Handled<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let node = Arc::clone(&self.0);
        let mut grpc = Grpc::new(ProstCodec::<Envelope, Envelope>::default())
            .max_decoding_message_size(MESSAGE_MAX)
            .max_encoding_message_size(MESSAGE_MAX);
        match request.uri().path() {
            CALL_PATH => Box::pin(async move { Ok(grpc.unary(CallHandler(node), request).await) }),
            STREAM_PATH => Box::pin(async move { Ok(grpc.server_streaming(StreamHandler(node), request).await) }),
            path => {
                let status = Status::unimplemented(format!("{SERVICE} has no method {path}"));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        }
    }
}

struct CallHandler(Arc<Node>);

impl UnaryService<Envelope> for CallHandler {
    type Response = Envelope;
    type Future = Handled<Result<Response<Envelope>, Status>>;

    fn call(&mut self, request: Request<Envelope>) -> Self::Future {
        let node = Arc::clone(&self.0);
        Box::pin(async move { Ok(Response::new(node.call(request.into_inner()).await)) })
    }
}

struct StreamHandler(Arc<Node>);

impl ServerStreamingService<Envelope> for StreamHandler {
    type Response = Envelope;
    type ResponseStream = EnvelopeStream;
    type Future = Handled<Result<Response<EnvelopeStream>, Status>>;

    fn call(&mut self, request: Request<Envelope>) -> Self::Future {
        let node = Arc::clone(&self.0);
        Box::pin(async move { Ok(Response::new(node.stream(request.into_inner()).await)) })
    }
}
