//! Runs queries and DML for a session.
//!
//! A statement runs in one of three ways: on the point path (a cached template and one call to the
//! row's owner), as a plan with one fragment for each worker, or at the coordinator over the
//! batches that those fragments return.
//!
//! - [`session`]: a client's state. [`prepared`]: a bound statement. [`execute`]: runs one; start
//!   here. [`result`]: what it returns.
//! - `point`: statements by key, without a plan. [`read`] and `write`: queries and DML through a
//!   plan. [`locks`]: row and table locks.
//! - [`constraints`] and [`triggers`]: what follows from the rows that a statement writes.
//! - [`copy`], [`cursors`], `explain` and [`transaction_control`]: the statements of those names.
//! - [`hosts`]: the traits through which this crate calls the crates above it. [`routine_calls`]:
//!   calls of user-defined functions from plans.
//!   [`inner_queries`]: queries that the server runs for itself.
//! - [`read_only`], `redaction`, `stale_map`, [`transcoder`] and [`volatility`]: one rule or
//!   conversion each.
//!
//! Statements, constraints and triggers call each other, and the session holds prepared statements,
//! so imports form a cycle across these folders.
//!
//! Invariants:
//!
//! - A statement as a whole sees one snapshot. If a row has changed before it is locked, the
//!   statement is undone, keeps its locks and runs again at a new snapshot, or fails with 40001 if
//!   its transaction keeps one snapshot (`execute::attempt`).
//! - A statement and its functions never overwrite each other's rows (`write::unsent`).
//! - A statement that fires triggers or involves foreign keys runs in a transaction block, which is
//!   opened for it if there is none.
//! - What the server runs for itself is bound without privilege checks; the functions that it calls
//!   run with the caller's privileges ([`session::definer`]).
//! - A function or trigger starts with an empty `StatementState`, and the caller's is restored when
//!   it returns.

pub mod constraints;
pub mod copy;
pub mod cursors;
pub mod execute;
mod explain;
pub mod footprint;
pub mod hosts;
pub mod inner_queries;
pub mod literals;
pub mod locks;
mod point;
pub mod prepared;
pub mod read;
pub mod read_only;
mod redaction;
pub mod result;
pub mod routine_calls;
pub mod session;
mod stale_map;
pub mod transaction_control;
pub mod transcoder;
pub mod triggers;
pub mod usage;
pub mod volatility;
mod write;
