//! The versioned truth about schemas, tables, indexes, partitions, placements and workers.
//!
//! - [`objects`]: what a schema consists of, as plain values.
//! - [`changes`]: [`changes::Change`], what a proposal consists of.
//! - [`state`]: [`state::CatalogState`], an immutable snapshot of everything, and `apply`, the pure function from a state and a list of
//!   changes to the next state.
//! - [`delta`]: the difference between two states, as it is stored and sent.
//! - [`store`]: the catalog node's disk (redb): every change durable before it is visible.
//! - [`service`]: [`service::CatalogService`], what a catalog node does: propose, watch, hand out timestamps and ids, register workers.
//! - [`oracle`]: the timestamp oracle.
//! - [`client`]: [`client::CatalogCache`], the newest state at any other node.
//! - [`roles`], [`privileges`]: roles, owners, and who may use what; [`policies`]: which rows.
//! - [`sequences`]: the values of sequences.
//! - [`shadow`], [`transaction_state`]: schema changes of transactions that have not committed.
//! - [`dependencies`]: what a bound statement depends on.
//! - [`databases`]: each with schemas of its own.
//! - [`temporary`]: objects that belong to one session.
//! - [`placement`]: partition maps for new relations.
//!
//! Invariant: a state never changes; a change makes a new one with the next version. Readers hold a snapshot by `Arc` and take no lock.
//! States share what they have in common, and no step from one to the next scans the objects that it leaves alone.

mod apply;
pub mod changes;
pub mod client;
mod collection;
mod contents;
pub mod databases;
pub mod delta;
pub mod dependencies;
mod derived;
pub mod error;
mod lookups;
pub mod objects;
pub mod operators;
pub mod oracle;
pub mod partitions;
pub mod placement;
pub mod policies;
pub mod privileges;
mod projection;
mod renumbering;
pub mod roles;
pub mod routines;
mod row_types;
pub mod sequences;
pub mod service;
pub mod shadow;
pub mod state;
pub mod statistics;
pub mod store;
pub mod temporary;
mod terms;
pub mod transaction_state;
pub mod triggers;
