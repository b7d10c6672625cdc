//! Arithmetic and comparison operators.
//!
//! - `arithmetic`: integers and floats. `decimals`: numerics, as Arrow decimals or as bytes.
//! - `comparison`: comparisons. `keys`: the bytewise keys that values are compared, sorted and
//!   grouped by. `collation_classes`: those of collations, for indexes.
//! - `tid`: the `ctid` of a row, and its comparisons.

pub(crate) mod arithmetic;
pub mod collation_classes;
pub(crate) mod comparison;
pub(crate) mod decimals;
pub(crate) mod keys;
pub mod tid;
