//! From a table and its filters to the scan that reads it.
//!
//! - [`table`]: DataFusion's table provider. [`paths`]: the key ranges and partitions to read.
//! - `division`: the keys at which the streams of a large scan part.
//! - [`constraints`]: what filters imply about single columns.
//! - [`table_tree`]: a table with inheritance children or declarative partitions. It is one leaf in
//!   a logical plan, and becomes a union of scans once the filters are known. `partition_pruning`
//!   leaves out the partitions whose bounds exclude all rows.

mod bounds;
pub mod constraints;
mod division;
pub mod partition_pruning;
pub mod paths;
pub mod table;
pub mod table_tree;
