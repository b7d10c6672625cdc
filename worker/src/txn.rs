//! Transactions at this worker.
//!
//! A transaction that writes at one worker commits with one message. One that writes at several
//! takes one round of prepares: it is committed once all prepares are durable, and its commit
//! timestamp is the largest prepare timestamp. A worker remembers a commit until every other
//! participant has reported, through the catalog, that its prepares up to that timestamp are
//! decided.
//!
//! State:
//! - [`participants`]: the open transactions, with their phases and locks.
//! - [`plan`]: the changes that one write request amounts to.
//! - [`targets`]: what writers need of the catalog, kept for each of its states.
//! - [`programs`]: the compiled statements of [`row_change`].
//! - [`explicit_locks`]: the locks that a prepare saves because its writes do not imply them.
//! - [`hidden_rows`]: the rows of a transaction's snapshot that its own writes hide.
//! - [`validator`]: the read and write sets of serializable transactions that are committing.
//!
//! Operations:
//! - [`row_locks`]: locks rows by key.
//! - [`protocol`]: write, undo, commit, prepare and decide.
//! - [`row_change`]: locks, changes and commits one row in one call.
//! - [`dependencies`]: early lock release.
//! - [`resolution`]: resolves a transaction without its coordinator.
//! - [`writes`]: checks a request's preconditions and adds its local index entries.
//! - [`reused_keys`]: refuses the reads that would miss one of the [`hidden_rows`].
//! - [`validation`]: the commit check of serializable transactions.
//! - [`recovery`]: transactions that were undecided at a restart.
//! - [`closing`]: refuses prepares in a group that is to be dropped.
//! - [`gone_coordinators`]: finds the sessions whose coordinator has died.
//! - [`legacy`]: admits the writes that coordinators of protocol 16 send under a lease.

pub(crate) mod closing;
mod dependencies;
pub(crate) mod explicit_locks;
pub(crate) mod gone_coordinators;
pub(crate) mod hidden_rows;
mod legacy;
pub(crate) mod participants;
pub(crate) mod plan;
pub(crate) mod programs;
pub(crate) mod protocol;
pub(crate) mod recovery;
mod resolution;
mod reused_keys;
mod row_change;
pub(crate) mod row_locks;
pub(crate) mod targets;
pub(crate) mod validation;
pub(crate) mod validator;
pub(crate) mod writes;
