//! The node that clients connect to: PostgreSQL's wire protocol, sessions, and the dispatcher that
//! connects the coordinator's other crates.
//!
//! ```text
//! schema <- txn <- executor <- {ddl, pg_catalog, routines} <- coordinator
//! ```
//!
//! - [`wire`]: listeners, logins and messages. Start at [`wire::serve`].
//! - [`session`]: one client's state, together with the dispatcher.
//! - [`dispatcher`]: the steps that every statement goes through, and the choice of the crate that
//!   runs it.
//! - `statement_cache`: parsed and bound statements by text, shared by all sessions.
//! - `own_session`: internal sessions. In them `salting` salts keys, `plan_steps` changes keys,
//!   `subscriber` applies a publisher's changes, [`maintainer`] maintains incremental views,
//!   `expiry` deletes expired rows, `abandoned` drops the temporary objects of lost sessions, and
//!   `upgrade` converts what earlier releases have stored.
//! - `utility`: SET, SHOW, PREPARE, DISCARD, LISTEN and the other statements that are neither
//!   queries nor DML.
//!
//! Invariants:
//!
//! - A coordinator keeps no durable state. Nothing here survives a restart, and nothing that was
//!   acknowledged needs to.
//! - A cached statement holds no catalog state. Binding logs the names that it looks up; after a
//!   catalog change, a fingerprint of their definitions decides whether the binding still holds
//!   (`catalog::dependencies`).
//! - Text is UTF-8 everywhere except at the socket.
//! - Cancelling a statement unwinds from the next `common::tasks::interrupt::check` to
//!   `wire::guard`. State that is changed around binding or evaluation must therefore be restored
//!   by `Drop`, or before the next statement.

mod abandoned;
pub mod dispatcher;
mod expiry;
pub mod maintainer;
mod own_session;
mod plan_steps;
mod salting;
pub mod session;
mod statement_cache;
mod subscriber;
mod upgrade;
mod utility;
pub mod wire;
