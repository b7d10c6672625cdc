//! The port of a node. A connection is served as a [socket](crate::socket) or over
//! [gRPC](crate::grpc), by its first byte or by the protocol that TLS has negotiated.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use common::error::Report;
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::transport::server::Connected;

use crate::callee::Answers;
use crate::credentials::{Credentials, SOCKET_PROTOCOL};
use crate::node::{Node, Served};
use crate::socket::{self, MAGIC, Socket, Watchdog};
use crate::{PING_INTERVAL, PING_TIMEOUT, STOP_CLOSE, STOP_GRACE, grpc};

/// After a connection could not be accepted, as when the process has no file descriptor left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Connections that gRPC's server has not taken yet.
const HANDED_OVER_MAX: usize = 64;

/// Serves calls of other nodes until `stop`; then no new ones are taken, watches end, and running
/// calls have a short time to end. A call to a part that this node does not have is an error of
/// class 08.
///
/// The future is boxed so that this crate compiles it, and not each caller.
#[inline(never)]
pub fn serve(
    listener: TcpListener,
    served: Served,
    credentials: Credentials,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Report>> {
    let acceptor = credentials.acceptor();
    let node = Arc::new(Node { served, credentials, stop, closed: CancellationToken::new() });
    match acceptor {
        None => Box::pin(accept(listener, node, open_plain)),
        Some(tls) => Box::pin(accept(listener, node, move |it| open_encrypted(tls.clone(), it))),
    }
}

enum Opened<S> {
    Socket(Socket),
    Grpc(S),
}

async fn open_plain(stream: TcpStream) -> io::Result<Opened<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(match first == MAGIC[..1] {
        true => Opened::Socket(Socket::plain(stream).await?),
        false => Opened::Grpc(stream),
    })
}

async fn open_encrypted(
    tls: TlsAcceptor,
    stream: TcpStream,
) -> io::Result<Opened<TlsStream<TcpStream>>> {
    let stream = tls.accept(stream).await?;
    Ok(match stream.get_ref().1.alpn_protocol() {
        Some(SOCKET_PROTOCOL) => Opened::Socket(Socket::encrypted(stream).await?),
        _ => Opened::Grpc(stream),
    })
}

async fn accept<S, F>(
    listener: TcpListener,
    node: Arc<Node>,
    open: impl Fn(TcpStream) -> F,
) -> Result<(), Report>
where
    S: AsyncRead + AsyncWrite + Connected + Unpin + Send + 'static,
    F: Future<Output = io::Result<Opened<S>>> + Send + 'static,
{
    let ((hand_over, handed_over), sockets) = (mpsc::channel(HANDED_OVER_MAX), TaskTracker::new());
    let ended = CancellationToken::new();
    let _ends = [&node.closed, &ended].map(|token| token.clone().drop_guard());
    let accepting = async {
        while let Some(accepted) = node.stop.run_until_cancelled(listener.accept()).await {
            let Ok((stream, _)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            _ = socket::configure(&stream);
            let work =
                serve_connection(Arc::clone(&node), Box::pin(open(stream)), hand_over.clone());
            let work = ended.clone().run_until_cancelled_owned(work);
            common::tasks::spawn("connection", sockets.track_future(work));
        }
        drop(listener);
        sockets.close();
        sockets.wait().await;
        Ok(())
    };
    let deadline = async {
        node.stop.cancelled().await;
        tokio::time::sleep(STOP_GRACE).await;
        node.closed.cancel();
        tokio::time::sleep(STOP_CLOSE).await;
    };
    let grpc = Box::pin(grpc::serve(Arc::clone(&node), handed_over));
    tokio::select! {
        served = futures::future::try_join(accepting, grpc) => served.map(drop),
        () = deadline => {
            tracing::debug!("connections of other nodes were still open");
            Ok(())
        }
    }
}

async fn serve_connection<S>(
    node: Arc<Node>,
    opening: impl Future<Output = io::Result<Opened<S>>>,
    grpc: mpsc::Sender<S>,
) {
    let opened = node.stop.run_until_cancelled(timeout(PING_TIMEOUT, opening)).await;
    let served = match opened.map(|opened| opened?) {
        Some(Ok(Opened::Socket(socket))) => answer(node, socket).await,
        Some(Ok(Opened::Grpc(stream))) => return drop(grpc.send(stream).await),
        Some(Err(error)) => Err(error),
        None => Ok(()),
    };
    if let Err(error) = served {
        tracing::debug!(%error, "a connection of another node has ended");
    }
}

async fn answer(node: Arc<Node>, Socket { reader, mut writer }: Socket) -> io::Result<()> {
    let (mut answers, mut watchdog) = (Answers::new(node, reader), Watchdog::new(PING_INTERVAL));
    poll_fn(|context| {
        if let Poll::Ready(sent) = writer.poll_send(&mut answers, context) {
            return Poll::Ready(sent);
        }
        let is_stuck = writer.is_stuck();
        watchdog
            .poll(context, || !answers.take_heard() && (is_stuck || answers.has_calls()))
            .map(Err)
    })
    .await?;
    // Closing a connection with unread requests would reset it, and lose the last answers.
    let unread = answers.into_requests().take_while(|packet| std::future::ready(packet.is_ok()));
    let closing = async {
        writer.half.shutdown().await?;
        unread.count().await;
        Ok(())
    };
    timeout(STOP_CLOSE / 4, closing).await?
}
