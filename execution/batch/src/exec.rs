//! Physical operators, and what every running plan needs.
//!
//! - [`scan`]: reads a worker's data. `gather`: concatenates streams in order.
//! - `coordinator_only`: which expressions cannot run on a worker.
//! - `batch_limits`: keeps the batches between operators small in bytes, because they are not
//!   reserved in the [`crate::memory`] pool.
//! - `yielding`: adds interruption points to DataFusion's rules, operators and join conditions.
//!
//! An operator's file also holds the rule that inserts it, if it has one.

pub(crate) mod batch_limits;
pub(crate) mod coordinator_only;
pub(crate) mod gather;
pub mod scan;
pub(crate) mod yielding;
