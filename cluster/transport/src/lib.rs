//! Carries the calls of `rpc` over the network.
//!
//! Calls with one answer share a long-lived *stream of calls*: `frames` has its format, and
//! `caller` and `callee` are its ends. It has a connection of its own (`socket`). A request with
//! many answers is a call of gRPC (`grpc`), on the same port (`server`). Requests are the enums in
//! `calls`, answers are `envelope`s: a body, or the [`Report`](common::error::Report) of an error.
//! A fragment's batches cross as an Arrow IPC stream (`batches`).
//!
//! Invariants:
//! - A call is carried out only if its protocol version is compatible with that of the node that
//!   receives it, and its cluster and addressee are that node's.
//! - A call that fails with a retryable error of the connection has not been carried out, and never
//!   will be.
//! - The windows of TCP and HTTP/2 are the only backpressure. Each stream of gRPC has its own small
//!   window and the connection's is as good as unlimited, so that a reader who stops reading holds
//!   up no other call of its connection, and holds [`STREAM_WINDOW`] bytes at most.
//! - Dropping a client's future or stream drops the server's.
//! - No call has a deadline, since a wait for a lock may be long. A peer that is gone is found by
//!   pings on the connection.

use std::error::Error;
use std::time::Duration;

use rpc::{MESSAGE_MAX, PROTOCOL};

mod batches;
mod callee;
mod caller;
mod calls;
mod client;
mod connection;
mod credentials;
mod envelope;
mod frames;
#[doc(hidden)]
pub mod fuzzing;
mod grpc;
mod node;
mod server;
mod socket;

pub use client::NetworkTransport;
pub use credentials::Credentials;
pub use node::Served;
pub use server::serve;

/// Nodes of protocols 6 to 16 all state this version. Those before 16 refuse this node themselves,
/// because they accept nothing above the version after their own.
const LEGACY_STATED: u32 = 6;
/// A message between replicas that is larger does not share the connection of their heartbeats.
const BULK_BYTES: usize = 256 << 10;
/// A batch's bytes cross in messages of this size at most.
const CHUNK_MAX: usize = 8 << 20;
/// What a stream may have in flight, in bytes.
pub const STREAM_WINDOW: u32 = 1 << 20;
/// What the request that opens a stream may have in flight, in bytes.
const REQUEST_WINDOW: u32 = 4 << 20;
/// HTTP/2's largest window.
const CONNECTION_WINDOW: u32 = (1 << 31) - 1;
/// Calls, and streams, in flight on one connection. Waits for locks are among them, and the commit
/// that ends these must find a free slot.
const CALLS_MAX: u32 = 1 << 16;
/// Cancelled streams that a server has not looked at yet; more of them close the connection.
const CANCELLED_MAX: usize = 1 << 14;
/// How long a connection may take to come about.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// An error of connecting that comes sooner may be one that the channel has kept.
const KEPT_ERROR: Duration = Duration::from_millis(50);
/// A connection is pinged this often, and closed when a ping is not answered in time.
const PING_INTERVAL: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_secs(10);
/// When a server stops, running calls have this long to end by themselves, and then this long to be
/// rejected.
const STOP_GRACE: Duration = Duration::from_secs(2);
const STOP_CLOSE: Duration = Duration::from_secs(1);

/// The service's name, and its method's path.
const SERVICE: &str = "partita.Node";
const STREAM_PATH: &str = "/partita.Node/Stream";

/// Whether this node works with one that states this version: that of the last release, its own, or
/// the next. A node ignores a field that it does not know, and refuses such a call
/// ([`rpc::error::is_unknown_call`]).
fn is_compatible(stated: u32) -> bool {
    stated == LEGACY_STATED || stated.abs_diff(PROTOCOL) <= 1
}

/// Why this node does not work with one of that version. The text continues "the node at that
/// address".
fn incompatibility(theirs: u32) -> Option<String> {
    (!is_compatible(theirs))
        .then(|| format!("speaks protocol version {theirs}, this one version {PROTOCOL}"))
}

fn status_cause(status: &tonic::Status) -> String {
    status.source().map_or_else(|| status.message().to_owned(), root_cause)
}

fn causes<'a>(error: &'a (dyn Error + 'static)) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |e: &&'a (dyn Error + 'static)| (*e).source())
}

/// The last of the chain says what happened, without the operating system's number; what stands
/// above it says `transport error`.
fn root_cause(error: &(dyn Error + 'static)) -> String {
    let text = causes(error).last().unwrap_or(error).to_string().to_lowercase();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
