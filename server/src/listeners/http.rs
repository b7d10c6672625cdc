//! The HTTP port of this process. The port answers from before the node has joined, so that a
//! probe can distinguish a starting node from a hung one.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use console::{MetricsFormat, Node, Peer};
use coordinator::wire::{Access, Policy, Relayed, superuser_has_password};
use tokio::net::UnixStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::clients::Clients;
pub(crate) use super::metrics::Parts;
use crate::config::HttpSettings;
use crate::error::{ServerError, plain};

/// A node that takes longer to get a timestamp is not ready.
const READY_WAIT: Duration = Duration::from_secs(2);

/// When the console lets other machines in although no client is authenticated.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RemoteTrust {
    Never,
    /// With `--auth trust`.
    IfConfigured,
    Always,
}

/// The port of a process, if it has one. It closes when this is dropped.
pub(crate) struct Http(Option<OpenPort>);

struct OpenPort {
    url: String,
    address: SocketAddr,
    process: Arc<Process>,
    _closes: DropGuard,
}

struct Process {
    data: Option<std::path::PathBuf>,
    clients: Option<(Arc<Access>, mpsc::Sender<Relayed>)>,
    remote_trust: RemoteTrust,
    /// Once it has started.
    parts: OnceLock<Parts>,
    stop: CancellationToken,
}

impl Http {
    pub(crate) async fn open(
        settings: Option<&HttpSettings>,
        clients: Option<&Clients>,
        remote_trust: RemoteTrust,
        data: Option<&Path>,
        stop: &CancellationToken,
    ) -> Result<Self, ServerError> {
        let Some(HttpSettings { listen, hosts }) = settings else { return Ok(Self(None)) };
        let (bound, closed) = (super::bind(listen).await?, CancellationToken::new());
        let process = Arc::new(Process {
            data: data.map(Path::to_owned),
            clients: clients.map(Clients::for_console),
            remote_trust,
            parts: OnceLock::new(),
            stop: stop.clone(),
        });
        let scheme = if process.tls().is_some() { "https" } else { "http" };
        if process.tls().is_none()
            && clients.is_some()
            && !bound.address.ip().to_canonical().is_loopback()
        {
            tracing::warn!(
                "passwords for the console at {} cross the network in the clear: give this node \
                 --tls-cert and --tls-key",
                bound.address
            );
        }
        common::tasks::spawn(
            "http",
            console::serve(
                bound.listener,
                hosts.clone(),
                Arc::clone(&process) as Arc<dyn Node>,
                closed.clone(),
            ),
        );
        Ok(Self(Some(OpenPort {
            url: format!("{scheme}://{}/", super::reachable(bound.address)),
            address: bound.address,
            process,
            _closes: closed.drop_guard(),
        })))
    }

    /// The node has started: prints its line, and then where its port is.
    pub(crate) fn say_ready(&self, line: &str, parts: Parts) {
        let Some(OpenPort { url, address, process, .. }) = &self.0 else {
            return super::say_ready(line);
        };
        let what = if parts.coordinator.is_some() {
            format!("console: {url}")
        } else {
            format!("metrics: {url}metrics")
        };
        _ = process.parts.set(parts);
        if let Some(reason) = process.refusal_at(*address) {
            tracing::warn!(%address, "{reason}");
        }
        super::say_ready(&format!("{line}\n{what}"));
    }
}

impl Process {
    /// Why logins are refused if one end of the connection has this address.
    fn refusal_at(&self, address: SocketAddr) -> Option<&'static str> {
        if address.ip().to_canonical().is_loopback() || self.remote_trust == RemoteTrust::Always {
            return None;
        }
        let has_password =
            self.parts.get().is_some_and(|parts| superuser_has_password(&parts.cache.current()));
        let policy = self.clients.as_ref()?.0.policy.load_full();
        match *policy {
            Policy::Automatic if !has_password => Some(
                "The console takes no logins without a password from other machines: give the \
                 superuser one, with PARTITA_PASSWORD or ALTER ROLE.",
            ),
            Policy::Trust if self.remote_trust == RemoteTrust::Never => Some(
                "The console takes no logins without a password from other machines: start the \
                 node with --auth password, or with --insecure.",
            ),
            _ => None,
        }
    }
}

#[async_trait]
impl Node for Process {
    async fn metrics(&self, format: MetricsFormat) -> String {
        super::metrics::text(self.parts.get(), self.data.as_deref(), format).await
    }

    async fn readiness(&self) -> Result<(), String> {
        let parts = self.parts.get().ok_or("the node is starting")?;
        if self.stop.is_cancelled() {
            return Err("the node is stopping".to_owned());
        }
        if parts.cache.current().restore().is_some() {
            return Err("the cluster is being restored".to_owned());
        }
        let has_answered = matches!(
            tokio::time::timeout(READY_WAIT, parts.catalog.timestamps(1)).await,
            Ok(Ok(_))
        );
        if has_answered { Ok(()) } else { Err("the catalog does not answer this node".to_owned()) }
    }

    fn tls(&self) -> Option<TlsAcceptor> {
        Some(self.clients.as_ref()?.0.tls.load().as_ref()?.acceptor())
    }

    fn login_refusal(&self, peer: Peer) -> Option<&'static str> {
        let reason = self.refusal_at(peer.ends[0])?;
        Some(if self.parts.get().is_some() { reason } else { "The node is starting." })
    }

    async fn connect(&self, Peer { ends, is_encrypted }: Peer) -> Result<UnixStream, String> {
        let (_, relay) = self
            .clients
            .as_ref()
            .ok_or("This node serves no clients: open the console of one that does.")?;
        self.parts.get().ok_or("The node is starting.")?;
        let (stream, other) = UnixStream::pair().map_err(|error| plain(&error))?;
        relay
            .send(Relayed { stream, ends, is_encrypted })
            .await
            .map(|()| other)
            .map_err(|_| "The node is stopping.".to_owned())
    }
}
