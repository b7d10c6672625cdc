//! This group's part when partitions move, split or merge. `catalog::rebalance` explains the
//! protocol.
//!
//! State:
//! - [`fence`]: the seals, in memory and in the log.
//! - [`copier`]: how far the copy of a handover is. [`copies`] keeps them.
//! - [`tasks`]: the keys that a copy still has to read.
//! - [`batch`]: what one round of a copy sends. [`shipment`]: the table files that it is sending.
//!
//! Operations:
//! - [`admission`]: what reads, locks and writes do at a seal.
//! - [`source`]: begins, copies and seals.
//! - [`target`]: imports, and removes the rows of retired partitions.

pub(crate) mod admission;
mod batch;
pub(crate) mod copier;
pub(crate) mod copies;
pub(crate) mod fence;
mod shipment;
pub(crate) mod source;
pub(crate) mod target;
mod tasks;
