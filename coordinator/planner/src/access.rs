//! Access paths: which keys of a table or of its indexes hold the rows that a block wants.
//!
//! - `terms`: what conditions say of single columns, and of the expressions that indexes compute.
//! - `structures`: a table's key and its indexes in one form, and when a partial index has all
//!   wanted rows.
//! - `searches`: the terms that an inverted index serves.
//! - `nearest`: the orders that a vector index gives.
//! - `sort_keys`: further terms for the indexes that are in a locale's order.
//! - `ctids`: the terms and keys of rows that are named by their `ctid`.
//! - `paths`: the access paths, with their order and their cost. `shares`: the rows that they find.
//! - `estimate`, `restriction`, `distribution`: estimates from statistics and parameters.
//!   `assumptions`: the parameters for which they hold.
//! - `values`, `ranges`: for each execution, from the values that are compared to ranges of keys.
//! - `probes`: the same question for system relations, whose rows are in memory.

mod assumptions;
pub(crate) mod ctids;
mod distribution;
pub(crate) mod estimate;
pub(crate) mod nearest;
pub(crate) mod paths;
pub(crate) mod probes;
pub(crate) mod ranges;
pub(crate) mod restriction;
pub(crate) mod searches;
mod shares;
pub(crate) mod sort_keys;
pub(crate) mod structures;
pub(crate) mod terms;
pub(crate) mod values;
