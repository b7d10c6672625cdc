//! Queries through a plan.
//!
//! - `select`: takes the snapshot, then optimises and runs the plan. DML uses it to find its rows.
//! - `by_rows`: chooses and runs the row plan. `in_context`: its subtrees, and its later rows.
//! - `local_rows`: rows that the coordinator holds and a plan reads, such as the results of
//!   data-modifying CTEs.
//! - `parts`: the rows that a statement has found to lock or to change. `source`: the plan of a
//!   statement that writes, whose functions see the earlier rows.

pub(crate) mod by_rows;
mod in_context;
pub mod local_rows;
pub(crate) mod parts;
pub(crate) mod select;
pub(crate) mod source;
