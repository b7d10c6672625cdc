//! The syntax tree of expressions, queries and DML. Other statements have theirs in
//! [`crate::statement`].
//!
//! The tree has what a text means, and not how it was spelled: names are case-folded, parentheses
//! are gone, and synonyms such as `TABLE t` and `SELECT * FROM t` give the same nodes. Every node
//! prints as SQL that parses to an equal node.

mod build;
mod dml;
mod expr;
mod json;
mod name;
mod query;
mod type_name;
pub mod visit;

pub use dml::*;
pub use expr::*;
pub use json::*;
pub use name::*;
pub use query::*;
pub use type_name::*;
