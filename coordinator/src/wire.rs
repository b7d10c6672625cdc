//! PostgreSQL's protocol, version 3: connections, messages, and how they drive a [`Session`].
//!
//! - [`startup`]: from a new [`socket`] to an authenticated client, or to an answered cancel
//!   request. [`tls`], [`policy`], [`authentication`], [`scram`] and [`throttle`] are its parts;
//!   [`admission`] then opens the session.
//! - [`connection`]: bytes in, bytes out, whole messages. pgwire gives the messages their form,
//!   but for those in [`frames`]. The loop is ours, because a statement runs while its connection
//!   is watched (for a client that goes, a cancel, a time limit), and rows go out as they come.
//!   [`messages`] and
//!   [`executor::transcoder`] convert texts from and to the client's encoding.
//! - [`client`]: the loop: one message after the other. [`simple`], [`extended`]: the two ways of
//!   sending statements.
//! - [`portal`]: a statement with its parameters, and its rows as far as they were sent. [`rows`]:
//!   values as DataRow.
//! - [`copy`]: the data of COPY in both directions. [`guard`]: what ends a statement before its
//!   time. [`deadline`]: what ends a transaction that lasts too long. [`retry`]: running a
//!   statement again after a failover.
//! - [`replication`]: the commands of a connection for logical replication.
//!
//! Invariants: rows are encoded into one buffer that is flushed at [`connection::FLUSH_BYTES`], so
//! a result of any size takes constant memory; a client that does not read stops its statement, and
//! nothing else; garbage ends its own connection with 08P01.

mod admission;
mod authentication;
mod client;
mod connection;
mod copy;
mod deadline;
mod extended;
mod frames;
mod guard;
mod messages;
mod policy;
mod portal;
mod replication;
mod retry;
mod rows;
mod scram;
mod simple;
mod socket;
mod startup;
mod throttle;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use common::sqlstate::SqlState;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, select_all};
use tokio::net::{TcpListener, UnixListener, UnixStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream, UnixListenerStream};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use txn::maintenance::following::follow_clients;
use txn::schema_changes;

use self::admission::Registration;
use crate::dispatcher::Dispatcher;

pub use self::authentication::{Access, set_first_password};
use self::client::Client;
use self::connection::{Connection, ConnectionError};
pub use self::policy::{Policy, Rule, superuser_has_password};
use self::socket::Socket;
use self::throttle::{Entry, Unauthenticated};
pub use self::tls::{Tls, TlsFiles};
use crate::session::Session;
use txn::advisory_locks::keep_sessions;
use txn::keep_alive::keep_transactions_alive;
use txn::peers::send_heartbeats;
use txn::schema_changes::tend_schema_changes;
use txn::schema_lease::keep_schema_lease;
use txn::snapshots::report_oldest_snapshot;

/// A client has this long to prove who it is.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(10);
/// Its session is opened within this time, though the catalog may be slow.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(60);
/// Before accepting goes on after an error, such as too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Where clients connect, and who of them gets in.
pub struct Listeners {
    pub tcp: TcpListener,
    pub unix: Vec<UnixListener>,
    pub relayed: mpsc::Receiver<Relayed>,
    pub access: Arc<Access>,
}

/// A connection that this process makes for a client of its HTTP port. The rules of authentication
/// apply to that client.
#[derive(Debug)]
pub struct Relayed {
    pub stream: UnixStream,
    /// The addresses of the client and of the server.
    pub ends: [SocketAddr; 2],
    pub is_encrypted: bool,
}

/// Serves clients until `stop`, then ends their connections and waits for them.
///
/// The future is boxed so that this crate compiles it, with every statement's path. An `async fn`
/// is compiled by its caller, at the caller's optimisation level.
#[inline(never)]
pub fn serve(
    dispatcher: Arc<Dispatcher>,
    listeners: Listeners,
    stop: CancellationToken,
) -> BoxFuture<'static, ()> {
    Box::pin(accept_clients(dispatcher, listeners, stop))
}

async fn accept_clients(
    dispatcher: Arc<Dispatcher>,
    listeners: Listeners,
    stop: CancellationToken,
) {
    let coordinator = &dispatcher.coordinator;
    let keeping = common::tasks::spawn(
        "keep_alive",
        keep_transactions_alive(Arc::clone(coordinator), stop.clone()),
    );
    let keeping_sessions =
        common::tasks::spawn("keep_sessions", keep_sessions(Arc::clone(coordinator), stop.clone()));
    let tending = common::tasks::spawn(
        "schema_changes",
        tend_schema_changes(Arc::clone(coordinator), stop.clone()),
    );
    common::tasks::spawn("schema_lease", keep_schema_lease(Arc::clone(coordinator), stop.clone()));
    common::tasks::spawn("alive", send_heartbeats(Arc::clone(coordinator), stop.clone()));
    common::tasks::spawn(
        "oldest_snapshot",
        report_oldest_snapshot(Arc::clone(coordinator), stop.clone()),
    );
    common::tasks::spawn(
        "check_indexes",
        txn::maintenance::index_check::check_indexes(Arc::clone(coordinator), stop.clone()),
    );
    common::tasks::spawn("following", follow_clients(Arc::clone(coordinator), stop.clone()));
    start_own_sessions(&dispatcher, &stop);
    common::tasks::spawn(
        "timeline",
        txn::maintenance::timeline::keep(Arc::clone(coordinator), stop.clone()),
    );
    let clients = TaskTracker::new();
    let unauthenticated = Arc::new(Unauthenticated::default());
    let mut sockets = sockets(listeners.tcp, listeners.unix, listeners.relayed);
    while let Some(Some(accepted)) = stop.run_until_cancelled(sockets.next()).await {
        match accepted {
            Ok(socket) => {
                let serving = serve_client(
                    Arc::clone(&dispatcher),
                    Arc::clone(&listeners.access),
                    socket,
                    unauthenticated.enter(),
                    stop.clone(),
                );
                common::tasks::spawn("client", clients.track_future(serving));
            }
            Err(error) => {
                tracing::warn!(%error, "a connection could not be accepted");
                tokio::time::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
    drop(sockets);
    clients.close();
    clients.wait().await;
    for task in [keeping, keeping_sessions, tending] {
        if let Err(error) = task.await {
            tracing::error!(%error, "a task of the coordinator failed");
        }
    }
}

/// Starts the background work that runs statements.
fn start_own_sessions(dispatcher: &Arc<Dispatcher>, stop: &CancellationToken) {
    use common::tasks::spawn;
    let (dispatcher, stop) = (|| Arc::clone(dispatcher), || stop.clone());
    spawn("auto_salt", crate::salting::watch(dispatcher(), stop()));
    spawn("plan_steps", crate::plan_steps::follow_plans(dispatcher(), stop()));
    spawn("subscriptions", crate::subscriber::follow_subscriptions(dispatcher(), stop()));
    spawn("upgrade", crate::upgrade::run(dispatcher(), stop()));
    spawn("views", crate::maintainer::maintain_views(dispatcher(), stop()));
    spawn("expiry", crate::expiry::run(dispatcher(), stop()));
    spawn("abandoned", crate::abandoned::run(dispatcher(), stop()));
    spawn("slots", changes::slots::sweep(Arc::clone(&dispatcher().coordinator), stop()));
}

/// The new connections of all listeners.
fn sockets(
    tcp: TcpListener,
    unix: Vec<UnixListener>,
    relayed: mpsc::Receiver<Relayed>,
) -> BoxStream<'static, io::Result<Socket>> {
    // A connection that cannot be set up was lost at once; that is no reason to pause.
    let tcp = TcpListenerStream::new(tcp).filter_map(|accepted| {
        std::future::ready(accepted.map(|stream| Socket::tcp(stream).ok()).transpose())
    });
    let unix = unix.into_iter().map(|listener| {
        UnixListenerStream::new(listener).map(|accepted| accepted.map(Socket::unix)).boxed()
    });
    let relayed = ReceiverStream::new(relayed).map(|Relayed { stream, ends, is_encrypted }| {
        Ok(Socket::relayed(stream, ends, is_encrypted))
    });
    select_all(unix.chain([tcp.boxed(), relayed.boxed()])).boxed()
}

async fn serve_client(
    dispatcher: Arc<Dispatcher>,
    access: Arc<Access>,
    socket: Socket,
    entry: Entry,
    stop: CancellationToken,
) {
    let mut connection = Connection::new(socket);
    let Some(opened) = stop
        .run_until_cancelled(Box::pin(open_session(&dispatcher, &access, &mut connection, entry)))
        .await
    else {
        return;
    };
    let (session, registration) = match opened {
        Ok(Some(opened)) => opened,
        Ok(None) => return,
        Err(ConnectionError::Io(error)) => return tracing::debug!(%error, "a client did not start"),
        Err(ConnectionError::Fatal(report)) => {
            // A wrong password is in the log already, with its reason.
            if report.sqlstate != SqlState::INVALID_PASSWORD {
                tracing::warn!(
                    client = connection.client_name(),
                    reason = report.message,
                    "login failed"
                );
            }
            return drop(connection.farewell(&report).await);
        }
    };
    let ended = Arc::clone(&registration.connected.connection);
    common::tasks::spawn("client_stop", async move {
        if ended.unless_raised(stop.cancelled()).await.is_some() {
            ended.raise();
        }
    });
    if let Err(error) =
        telemetry::tally::keep(Box::pin(Client::new(connection, session).run())).await
    {
        tracing::debug!(%error, "a client's connection ended");
    }
    changes::slots::end_session(&dispatcher.coordinator, registration.connected.pid);
    drop(registration);
    schema_changes::drop_abandoned(&dispatcher.coordinator).await;
}

/// `None` for a cancel request, and for a client that has left or had to make room.
async fn open_session(
    dispatcher: &Arc<Dispatcher>,
    access: &Access,
    connection: &mut Connection,
    entry: Entry,
) -> Result<Option<(Session, Registration)>, ConnectionError> {
    let starting = tokio::time::timeout(
        AUTHENTICATION_TIMEOUT,
        startup::start(&dispatcher.coordinator, access, connection),
    );
    let Some(started) = entry.evicted.run_until_cancelled(starting).await else { return Ok(None) };
    let Some(login) = started.map_err(io::Error::from)?? else { return Ok(None) };
    drop(entry);
    let admitting = tokio::time::timeout(
        ADMISSION_TIMEOUT,
        admission::admit(dispatcher, login, connection.socket().ends()),
    );
    Ok(Some(admitting.await.map_err(io::Error::from)??))
}
