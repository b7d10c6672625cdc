//! The planner and the row executor: a statement costs what it touches.
//!
//! A plan is made of a query's [`logical`] form, by estimated cost, and kept for the executions
//! that it suits. It is a tree of pipelines that run a frame of rows at a time, so a lookup is one
//! call to each group however many rows ask. Values are Arrow columns, and expressions, aggregates
//! and window functions are those of DataFusion's plans, so both executors compute the same.
//!
//! The batch executor gets the subtrees that it runs at a lower cost, up to all of the plan.
//!
//! | module | subject |
//! | --- | --- |
//! | `normalize` | constant folding, predicate pushdown, semi joins, and slots for subqueries |
//! | `symbols` | what relations need and make, and where conditions may move |
//! | `access` | what conditions say of keys and indexes, and the ways to read a table |
//! | `cost` | the cost model |
//! | `planner` | the order of joins, the steps, and the subtrees for the batch executor |
//! | `single_table` | the plans that the point path may take |
//! | `steps`, `expression`, `operand` | the plan that runs |
//! | `run` | one execution |
//! | `variants` | the plans of one statement |
//! | `explain` | a plan as text |

mod access;
mod cost;
mod explain;
mod expression;
mod listed;
mod normalize;
mod operand;
mod planner;
mod run;
mod scalar;
mod single_table;
mod steps;
mod symbols;
mod variants;

pub use explain::costs::Costs;
pub use operand::Arguments;
pub use planner::Options;
pub use run::shared::StatementRows;
pub use run::{BatchExecutor, Execution, FewRows, Output, Routines, Running, Started, Stop};
pub use single_table::SingleTable;
pub use steps::StoredColumns;
pub use variants::{Chosen, Plan, Plans, Surroundings};
