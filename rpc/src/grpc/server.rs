//! The gRPC server.

use std::convert::Infallible;
use std::future::{Future, Ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use common::error::Report;
use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, ServerStreamingService, StreamingService};
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::error::RpcError;
use crate::grpc::callee::Answers;
use crate::grpc::envelope::Envelope;
use crate::grpc::frames::{PACKET_MAX, Packet, PacketCodec};
use crate::grpc::node::{EnvelopeStream, Node, Served};
use crate::grpc::{
    CALLS_MAX, CALLS_PATH, CALLS_WINDOW, CANCELLED_MAX, CONNECTION_WINDOW, MESSAGE_MAX, Membership,
    OLD_CALL_PATH, PING_INTERVAL, PING_TIMEOUT, SERVICE, STOP_CLOSE, STOP_GRACE, STREAM_PATH,
};

/// Serves calls of other nodes until `stop`; then no new ones are taken, watches end, and running
/// calls have a short time to end. A call to a part that this node does not have is an error of
/// class 08.
///
/// The future is boxed so that this crate compiles it, and not each caller.
#[inline(never)]
pub fn serve(
    listener: TcpListener,
    served: Served,
    membership: Membership,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Report>> {
    Box::pin(accept_calls(listener, served, membership, stop))
}

async fn accept_calls(
    listener: TcpListener,
    served: Served,
    membership: Membership,
    stop: CancellationToken,
) -> Result<(), Report> {
    let closed = CancellationToken::new();
    let server = membership.server().map_err(|e| RpcError::Serve(e.to_string()))?;
    let node = NodeService(Arc::new(Node {
        served,
        membership,
        stop: stop.clone(),
        closed: closed.clone(),
    }));
    let server = server
        .max_concurrent_streams(CALLS_MAX)
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_MAX))
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(CALLS_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .serve_with_incoming_shutdown(
            node,
            TcpIncoming::from(listener).with_nodelay(Some(true)),
            stop.clone().cancelled_owned(),
        );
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
        match request.uri().path() {
            CALLS_PATH | OLD_CALL_PATH => {
                let mut grpc =
                    Grpc::new(PacketCodec::default()).max_decoding_message_size(PACKET_MAX);
                Box::pin(async move { Ok(grpc.streaming(CallsHandler(node), request).await) })
            }
            STREAM_PATH => {
                let mut grpc = Grpc::new(ProstCodec::<Envelope, Envelope>::default())
                    .max_decoding_message_size(MESSAGE_MAX)
                    .max_encoding_message_size(MESSAGE_MAX);
                Box::pin(
                    async move { Ok(grpc.server_streaming(StreamHandler(node), request).await) },
                )
            }
            path => {
                let status = Status::unimplemented(format!("{SERVICE} has no method {path}"));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        }
    }
}

struct CallsHandler(Arc<Node>);

impl StreamingService<Packet> for CallsHandler {
    type Response = Packet;
    type ResponseStream = Answers;
    type Future = Ready<Result<Response<Answers>, Status>>;

    fn call(&mut self, request: Request<Streaming<Packet>>) -> Self::Future {
        std::future::ready(Ok(Response::new(Answers::new(
            Arc::clone(&self.0),
            request.into_inner(),
        ))))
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
