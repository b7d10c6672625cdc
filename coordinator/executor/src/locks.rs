//! Row and table locks, which the workers keep. Advisory locks are in `txn::advisory_locks`.
//!
//! - `lock_rows`: locks rows at their owners, in the order of workers, partitions and keys, so that
//!   two statements on the same rows do not deadlock.
//! - `for_update`: queries with FOR UPDATE and its weaker forms. Each runs before the statement
//!   that contains it.
//! - `called_locking`: those that depend on an outer row, and run for each one instead.
//! - `key_slots`: the locks under which deferrable keys are checked.
//! - `key_share`: which changes of a row FOR KEY SHARE overlooks.
//! - [`lock_table`]: LOCK TABLE, and the same locks for DDL.

pub(crate) mod called_locking;
pub(crate) mod for_update;
pub(crate) mod held_rows;
mod key_share;
pub(crate) mod key_slots;
pub mod lock_rows;
pub mod lock_table;
pub(crate) mod locked_value;
