//! Access paths: from a table and its filters to the scan that reads it.
//!
//! - [`table`]: DataFusion's table provider. [`paths`]: chooses the primary key or an index, and
//!   the key ranges to read.
//! - [`constraints`]: what filters imply about single columns. [`index_conditions`]: which
//!   expression indexes and partial indexes they can use.
//! - [`table_tree`]: a table with inheritance children or declarative partitions. It is one leaf in
//!   a logical plan, and becomes a union of scans once the filters are known. `partition_pruning`
//!   leaves out the partitions whose bounds exclude all rows.

pub mod constraints;
pub mod index_conditions;
pub mod partition_pruning;
pub mod paths;
pub mod shape;
pub mod table;
pub mod table_tree;
