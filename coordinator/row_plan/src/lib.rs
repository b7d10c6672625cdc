//! Row plans: a statement that touches few rows costs what it touches.
//!
//! A row plan is made once for each prepared statement, of its bound plan, and takes parameters as
//! they come. It is a tree of nested loops that run a set at a time: each step gets all rows of the
//! step before, so a lookup is one call to each group however many rows ask. Values are Arrow
//! columns, and expressions and aggregates are those of DataFusion's plans, so both executors
//! compute the same.
//!
//! A row plan has no effect before it has read all its rows. It can therefore be given up at any
//! point: when it has used its budget of rows, or when an expression fails, maybe for a row that
//! nobody would have asked about. The next best plan is then tried, and in the end DataFusion takes
//! the statement. This stands in for statistics: a wrong guess costs a bounded multiple of the
//! right one ([`choice`]).
//!
//! | module | subject |
//! | --- | --- |
//! | `slots`, `relation` | the logical form: values have numbers, and joins are flat lists of items and conditions |
//! | `lower` | from a bound plan to that form |
//! | `access` | what conditions say of keys and indexes, and which of these to read |
//! | `planner` | the order of joins, and the steps |
//! | `steps`, `expression` | the plan that runs |
//! | `run` | one attempt |
//! | [`choice`] | the attempts of one execution |
//! | `explain` | a plan as text |

mod access;
pub mod choice;
mod explain;
mod expression;
mod lower;
mod planner;
mod relation;
mod run;
mod slots;
mod steps;

pub use planner::Options;
pub use run::{Execution, Output};
