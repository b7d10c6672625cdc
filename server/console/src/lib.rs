//! A node's HTTP port: `/metrics`, `/health`, `/ready`, and the console.
//!
//! - `port`: connections, with or without TLS. `routes`: what each path answers, and which requests
//!   are refused.
//! - `sessions`: who is logged in. `queries`: the statements that the page may ask for.
//! - `page/` beside `src/`: the page itself, which is compiled in as it is.
//!
//! Invariants:
//!
//! - The console has no privileges of its own. A login opens a SQL session, under the rules of
//!   authentication for the browser's address, and every figure is read through it. The page names
//!   one of the fixed queries; it never sends SQL.
//! - The session's token travels in a header and not in a cookie, so no other page can use it.
//! - The page builds its elements with `textContent`, and its content security policy allows no
//!   inline script and no other origin.

mod port;
mod queries;
mod routes;
mod sessions;

use std::net::SocketAddr;

use async_trait::async_trait;
pub use port::serve;
use tokio::net::UnixStream;
use tokio_rustls::TlsAcceptor;

/// One HTTP connection.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// The addresses of the client and of the server.
    pub ends: [SocketAddr; 2],
    pub is_encrypted: bool,
}

/// The text formats of metrics. They have the same series.
#[derive(Clone, Copy, Debug)]
pub enum MetricsFormat {
    Prometheus,
    OpenMetrics,
}

/// The process that the port serves.
#[async_trait]
pub trait Node: Send + Sync {
    /// The text of `/metrics`.
    async fn metrics(&self, format: MetricsFormat) -> String;

    /// Why it cannot do its work now, if so.
    async fn readiness(&self) -> Result<(), String>;

    /// With the certificate that is in force now.
    fn tls(&self) -> Option<TlsAcceptor>;

    /// Why that peer may not log in as any role, if so.
    fn login_refusal(&self, peer: Peer) -> Option<&'static str>;

    /// A connection that speaks PostgreSQL's protocol, on behalf of that peer.
    async fn connect(&self, peer: Peer) -> Result<UnixStream, String>;
}
