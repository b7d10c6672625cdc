//! Accepts HTTP connections. The first byte shows whether one uses TLS.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::{Extension, Router};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio_util::either::Either;
use tokio_util::sync::CancellationToken;

use crate::routes::{self, Console};
use crate::sessions::Sessions;
use crate::{Node, Peer};

/// Connections at once; further ones wait to be accepted.
const CONNECTIONS_MAX: usize = 512;
/// A client has this long for its handshake, and for the head of each request.
const HEAD_TIME: Duration = Duration::from_secs(10);
/// No connection lasts longer, so that one which does not read its answers cannot hold a slot for
/// ever.
const CONNECTION_TIME: Duration = Duration::from_secs(3_600);
/// After an error of accepting, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Between two looks for sessions that have expired.
const EXPIRY_PAUSE: Duration = Duration::from_secs(30);
/// What a TLS handshake begins with.
const HANDSHAKE: u8 = 0x16;

/// Serves until `stop`. `hosts` are the names under which the port may be reached, beside
/// `localhost` and addresses.
pub async fn serve(
    listener: TcpListener,
    hosts: Vec<String>,
    node: Arc<dyn Node>,
    stop: CancellationToken,
) {
    let console =
        Arc::new(Console { node: Arc::clone(&node), hosts, sessions: Sessions::default() });
    let (router, positions) =
        (routes::router(Arc::clone(&console)), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let accepting = async {
        while let Ok(position) = Arc::clone(&positions).acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let served = tokio::time::timeout(
                CONNECTION_TIME,
                connection(stream, Arc::clone(&node), router.clone()),
            );
            let served = stop.clone().run_until_cancelled_owned(served);
            common::tasks::spawn("http", async move {
                if let Some(Ok(Err(error))) = served.await {
                    tracing::debug!(%error, "an HTTP connection has ended");
                }
                drop(position);
            });
        }
    };
    let expiring = async {
        loop {
            tokio::time::sleep(EXPIRY_PAUSE).await;
            console.sessions.expire();
        }
    };
    stop.run_until_cancelled(async {
        tokio::select! { () = accepting => {}, () = expiring => {} }
    })
    .await;
}

async fn connection(stream: TcpStream, node: Arc<dyn Node>, router: Router) -> io::Result<()> {
    let (ends, mut first) = ([stream.peer_addr()?, stream.local_addr()?], [0]);
    stream.set_nodelay(true)?;
    tokio::time::timeout(HEAD_TIME, stream.peek(&mut first)).await??;
    let stream = match node.tls().filter(|_| first == [HANDSHAKE]) {
        Some(acceptor) => Either::Right(Box::new(
            tokio::time::timeout(HEAD_TIME, acceptor.accept(stream)).await??,
        )),
        None => Either::Left(stream),
    };
    let service = TowerToHyperService::new(
        router.layer(Extension(Peer { ends, is_encrypted: matches!(stream, Either::Right(_)) })),
    );
    let mut http = hyper::server::conn::http1::Builder::new();
    let served = http
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIME)
        .serve_connection(TokioIo::new(stream), service);
    served.await.map_err(io::Error::other)
}
