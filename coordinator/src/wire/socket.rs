//! A client's socket below TLS: TCP or Unix, with the options that the session's settings ask for.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use parking_lot::Mutex;
use schema::settings::Keepalive;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::Instant;
use tokio_util::either::Either;

/// A client may send its messages and close its end at once. Their short statements still run; only
/// one that computes this much longer is ended.
const HANGUP_GRACE: Duration = Duration::from_millis(100);

type Stream = Either<TcpStream, UnixStream>;

/// A socket. Its clones are the same socket: TLS takes one, and the connection keeps one to set
/// options.
#[derive(Clone, Debug)]
pub(super) struct Socket {
    stream: Arc<Mutex<Stream>>,
    /// The addresses of the client and of the server; `None` for a Unix socket.
    ends: Option<[SocketAddr; 2]>,
    /// The operating system's idle time, interval and count, read before they are first changed.
    keepalive_defaults: Option<(Duration, Duration, u32)>,
    /// It stands for a connection that is encrypted elsewhere in this process.
    pub(super) is_encrypted: bool,
}

/// Lets any thread check whether the client has closed its end. It does not keep the socket open.
#[derive(Clone, Debug)]
pub(super) struct Hangup {
    stream: Weak<Mutex<Stream>>,
    first_seen: OnceLock<Instant>,
}

impl Hangup {
    /// For the next statement.
    pub(super) fn renew(&mut self) {
        self.first_seen.take();
    }

    /// Does not block, and reads nothing.
    pub(super) fn has_happened(&self) -> bool {
        let Some(stream) = self.stream.upgrade() else { return true };
        let ready = match &*stream.lock() {
            Either::Left(tcp) => {
                tokio::task::unconstrained(tcp.ready(Interest::READABLE)).now_or_never()
            }
            Either::Right(unix) => {
                tokio::task::unconstrained(unix.ready(Interest::READABLE)).now_or_never()
            }
        };
        ready.is_some_and(|ready| ready.map_or(true, |ready| ready.is_read_closed()))
            && *self.first_seen.get_or_init(Instant::now) + HANGUP_GRACE <= Instant::now()
    }
}

impl Socket {
    /// Switches keepalive on: without it a client that vanishes would keep its transaction and its
    /// locks for ever.
    pub(super) fn tcp(stream: TcpStream) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        SockRef::from(&stream).set_keepalive(true)?;
        let ends = Some([stream.peer_addr()?, stream.local_addr()?]);
        Ok(Self {
            stream: Arc::new(Mutex::new(Either::Left(stream))),
            ends,
            keepalive_defaults: None,
            is_encrypted: false,
        })
    }

    pub(super) fn unix(stream: UnixStream) -> Self {
        Self {
            stream: Arc::new(Mutex::new(Either::Right(stream))),
            ends: None,
            keepalive_defaults: None,
            is_encrypted: false,
        }
    }

    /// See [`super::Relayed`].
    pub(super) fn relayed(stream: UnixStream, ends: [SocketAddr; 2], is_encrypted: bool) -> Self {
        Self { ends: Some(ends), is_encrypted, ..Self::unix(stream) }
    }

    /// The client's address, an IPv4 address also where it came to an IPv6 socket; `None` for a
    /// Unix socket.
    pub(super) fn client(&self) -> Option<IpAddr> {
        self.ends.map(|[client, _]| client.ip().to_canonical())
    }

    /// Waits for the client's first byte, and says whether it begins a TLS handshake.
    pub(super) async fn begins_with_tls(&self) -> io::Result<bool> {
        const HANDSHAKE: u8 = 0x16;
        let mut first = [0];
        std::future::poll_fn(|cx| match &*self.stream.lock() {
            Either::Left(tcp) => tcp.poll_peek(cx, &mut ReadBuf::new(&mut first)),
            Either::Right(_) => Poll::Ready(Ok(0)),
        })
        .await?;
        Ok(first == [HANDSHAKE])
    }

    /// The addresses of the client and of the server as texts; empty for a Unix socket.
    pub(super) fn ends(&self) -> [String; 2] {
        self.ends.map(|ends| ends.map(|end| end.to_string())).unwrap_or_default()
    }

    pub(super) fn hangup(&self) -> Hangup {
        Hangup { stream: Arc::downgrade(&self.stream), first_seen: OnceLock::new() }
    }

    /// Applies the session's settings; a Unix socket has no use for them.
    pub(super) fn set_keepalive(&mut self, wanted: Keepalive) -> io::Result<()> {
        let stream = self.stream.lock();
        let Either::Left(tcp) = &*stream else { return Ok(()) };
        let socket = SockRef::from(tcp);
        let (idle, interval, count) = match self.keepalive_defaults {
            Some(defaults) => defaults,
            None => (
                socket.tcp_keepalive_time()?,
                socket.tcp_keepalive_interval()?,
                socket.tcp_keepalive_retries()?,
            ),
        };
        self.keepalive_defaults = Some((idle, interval, count));
        #[cfg(target_os = "linux")]
        socket.set_tcp_user_timeout(wanted.user_timeout)?;
        let keepalive = TcpKeepalive::new()
            .with_time(wanted.idle.unwrap_or(idle))
            .with_interval(wanted.interval.unwrap_or(interval));
        socket.set_tcp_keepalive(&keepalive.with_retries(wanted.count.unwrap_or(count)))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.stream.lock()).poll_write(context, bytes)
    }

    /// A socket buffers nothing in this process.
    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.stream.lock()).poll_shutdown(context)
    }
}
