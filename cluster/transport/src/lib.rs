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

/// The version that a node states on a connection: the highest that a node of version 5 accepts.
/// Version 1 did not state one.
pub const STATED_PROTOCOL: u32 = 6;
/// The versions that this node works with. So each version must understand the earlier ones, and
/// send nothing that they would misread. A node ignores a field that it does not know, and refuses
/// such a call ([`rpc::error::is_unknown_call`]).
const COMPATIBLE: std::ops::RangeInclusive<u32> = 3..=PROTOCOL + 1;
/// A message between replicas that is larger does not share the connection of their heartbeats.
const BULK_BYTES: usize = 256 << 10;
/// A batch's bytes cross in messages of this size at most.
const CHUNK_MAX: usize = 8 << 20;
/// What a stream may have in flight, in bytes.
pub const STREAM_WINDOW: u32 = 1 << 20;
/// The same for a stream of calls over gRPC, which all its calls share.
const CALLS_WINDOW: u32 = 4 << 20;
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

/// The service's name, and its methods' paths.
const SERVICE: &str = "partita.Node";
const CALLS_PATH: &str = "/partita.Node/Calls";
const STREAM_PATH: &str = "/partita.Node/Stream";
/// Where versions 1 and 2 send their calls, which are taken for greetings and refused.
const OLD_CALL_PATH: &str = "/partita.Node/Call";

/// Why this node does not work with one of that version. The text continues "the node at that
/// address".
fn incompatibility(theirs: u32) -> Option<String> {
    (!COMPATIBLE.contains(&theirs))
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
