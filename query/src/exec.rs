//! Physical operators, and what every running plan needs.
//!
//! - [`scan`]: reads a worker's data. [`index_lookup`]: fetches the rows for entries of a global
//!   index. [`system_rows`]: gives those of a system relation.
//! - `apply`: the dependent join. `recursion`: WITH RECURSIVE. `gather`: concatenates streams in
//!   order.
//! - `call_order`: calls functions with side effects in PostgreSQL's order. `coordinator_only`:
//!   which expressions cannot run on a worker.
//! - `batch_limits`: keeps the batches between operators small in bytes, because they are not
//!   reserved in the [`crate::memory`] pool.
//! - `yielding`: adds interruption points to DataFusion's rules, operators and join conditions.
//!
//! An operator's file also holds the rule that inserts it, if it has one.

pub(crate) mod apply;
pub(crate) mod batch_limits;
pub(crate) mod call_order;
pub(crate) mod coordinator_only;
pub(crate) mod gather;
pub mod index_lookup;
pub(crate) mod recursion;
pub mod scan;
pub mod system_rows;
pub(crate) mod yielding;
