//! Queries through a plan.
//!
//! - `select`: takes the snapshot, then optimises and runs the plan. DML uses it to find its rows.
//! - `by_rows`: tries the row plan, which comes before that.
//! - `local_rows`: rows that the coordinator holds and a plan reads, such as the results of
//!   data-modifying CTEs.

pub(crate) mod by_rows;
pub mod local_rows;
pub(crate) mod select;
