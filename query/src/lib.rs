//! What both sides share of DataFusion: the session, the scan leaf, the scatter operator, the plan codec, the mapping of errors.
//!
//! - [`planner`]: [`planner::Planner`], a coordinator's way from a bound plan to batches. [`context`]: what one statement carries through it.
//! - [`table`]: the provider of a table: [`pruning`] of partitions, choice of the access path ([`access`]).
//!   [`table_tree`]: that of a table from which others inherit; `partition_pruning`: which of them a scan leaves out.
//! - [`scan`]: [`scan::ScanSpec`], what a scan reads, as plain data, and [`scan::ScanSource`], who reads it on a worker.
//! - [`scan_exec`], [`scatter_exec`]: the leaf beside the data, and the operator that sends a fragment to each owner and gathers.
//! - [`scatter_rule`]: pushes operators from above a scatter into its fragment; [`layout`]: how a scatter's streams follow partitions.
//! - `dependencies`, `equivalences`, `lost_order`: what DataFusion believes of columns and orders, put right.
//! - `join_keys`, `projection_placement`: its rules for these, where they keep the meaning.
//! - `simplify`: constants, and the forms of conditions. `recursion`: WITH RECURSIVE.
//! - `filter_placement`, `short_circuit`, `call_order`: for which rows, and in which order, expressions are computed.
//! - [`index_lookup`]: from entries of a global index to the rows.
//! - `correlation`, `correlated_names`: which correlated subqueries become joins, and by what names; `apply`, `apply_exec`: the dependent join for all others;
//!   `apply_placement`: for which rows it runs.
//! - [`fragment`]: runs a fragment on a worker. [`codec`]: plans to bytes and back. [`errors`]: DataFusion's errors to reports.
//! - [`memory`]: the budget that statements share, and spilling. `batch_limits`, [`batch_sizes`]: batches of a limited size in bytes.
//! - [`explain`]: plans as text.
//! - [`row_expression`]: expressions over one row. [`stored_expression`]: those that the catalog keeps for indexes; `index_conditions`: which conditions
//!   of a query they answer.

pub mod access;
mod apply;
mod apply_exec;
mod apply_placement;
mod batch_limits;
pub mod batch_sizes;
mod call_order;
pub mod codec;
pub mod context;
mod correlated_names;
mod correlation;
mod dependencies;
mod equivalences;
pub mod errors;
pub mod explain;
mod filter_placement;
pub mod fragment;
pub mod freshness;
mod gather;
pub mod index_conditions;
pub mod index_lookup;
mod join_keys;
pub mod layout;
mod lost_order;
pub mod memory;
mod partition_pruning;
pub mod planner;
mod projection_placement;
pub mod pruning;
pub mod read_log;
mod recursion;
pub mod row_expression;
pub mod scan;
pub mod scan_exec;
pub mod scatter_exec;
pub mod scatter_rule;
pub mod short_circuit;
mod simplify;
pub mod stored_expression;
pub mod table;
pub mod table_tree;
mod waiting_calls;
mod yielding;
