//! Arithmetic and comparison operators.
//!
//! - `arithmetic`: integers and floats. `decimals`: numerics, as Arrow decimals or as bytes.
//! - `comparison`: comparisons. `keys`: the bytewise keys that values are compared, sorted and
//!   grouped by.

pub(crate) mod arithmetic;
pub(crate) mod comparison;
pub(crate) mod decimals;
pub(crate) mod keys;
