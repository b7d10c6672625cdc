//! The gRPC server. Its only method, `Stream`, is one request with many answers.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use common::error::Report;
use futures::StreamExt;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::server::{Grpc, NamedService, ServerStreamingService};
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::envelope::Envelope;
use crate::node::{EnvelopeStream, Node};
use crate::{
    CALLS_MAX, CANCELLED_MAX, CONNECTION_WINDOW, MESSAGE_MAX, PING_INTERVAL, PING_TIMEOUT,
    PROTOCOL, REQUEST_WINDOW, SERVICE, STREAM_PATH,
};
use rpc::error::RpcError;

/// Serves the connections that it is given, until the node stops.
pub(crate) async fn serve<S>(node: Arc<Node>, connections: mpsc::Receiver<S>) -> Result<(), Report>
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
{
    let stop = node.stop.clone().cancelled_owned();
    let connections = ReceiverStream::new(connections).map(Ok::<_, !>);
    Server::builder()
        .max_concurrent_streams(CALLS_MAX)
        .http2_max_pending_accept_reset_streams(Some(CANCELLED_MAX))
        // The pings of a caller that lives make these needless.
        .http2_keepalive_interval(Some(PING_INTERVAL * 5 / 4))
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
        .initial_stream_window_size(REQUEST_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .serve_with_incoming_shutdown(NodeService(node), connections, stop)
        .await
        .map_err(|error| RpcError::Serve(error.to_string()).into())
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
    type Error = !;
    type Future = Handled<Result<Self::Response, !>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), !>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let node = Arc::clone(&self.0);
        match request.uri().path() {
            STREAM_PATH => {
                let mut grpc = Grpc::new(ProstCodec::<Envelope, Envelope>::default())
                    .max_decoding_message_size(MESSAGE_MAX)
                    .max_encoding_message_size(MESSAGE_MAX);
                Box::pin(
                    async move { Ok(grpc.server_streaming(StreamHandler(node), request).await) },
                )
            }
            // Nodes before protocol 10 send their calls to other methods. They show this message,
            // but would replace that of the code `Unimplemented`.
            _ => {
                let status = Status::failed_precondition(format!(
                    "the called node speaks protocol version {PROTOCOL}, and none before {}",
                    PROTOCOL - 1
                ));
                Box::pin(std::future::ready(Ok(status.into_http())))
            }
        }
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
