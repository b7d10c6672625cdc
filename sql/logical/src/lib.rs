//! The logical form of queries, which the compiler builds and the planner works on. Values have
//! numbers, and joins are flat lists of items and conditions.
//!
//! | module | subject |
//! | --- | --- |
//! | [`slots`] | the numbers of values, with their types |
//! | [`relation`], [`parts`] | the operators, and walks over them |
//! | [`nested`] | subqueries in expressions |
//! | [`shared`] | queries that run once for all their readers |
//! | [`substitution`] | replaces columns, also inside subqueries |
//! | `compiled` | a whole query, with the rows that an execution gives it |
//! | `source` | what a relation's rows are read from |

mod compiled;
pub mod nested;
pub mod parts;
pub mod relation;
pub mod shared;
pub mod slots;
mod source;
pub mod substitution;

pub use compiled::{GivenRows, LogicalQuery};
pub use source::RowSource;
