//! The typed tree: what a statement means, once its names and types are resolved.
//!
//! `binder` makes it from a syntax tree, `compiler` makes plans of it, and `printer` writes it as
//! SQL.
//!
//! The catalog keeps definitions in this form, so it is a storage format: see [`stored`].
//!
//! # Invariants
//!
//! - Relations, and user-defined functions and operators, are oids. A built-in function or operator
//!   is its name, which the types of its arguments make one signature.
//! - A column is an [`Item`] and a number. Names remain only for results, errors and printing.
//! - Constants are values. One keeps the type `unknown` only where any type is accepted.
//! - Queries keep their clauses. Views, policies, rules and defaults are not expanded.
//! - A tree may still be invalid: where aggregates, windows and locks are allowed, and which
//!   collation applies, is decided when it is compiled.

mod build;
mod call;
mod change;
mod dml;
mod expr;
pub mod height;
pub mod keywords;
mod query;
mod span;
pub mod stored;
mod walk;

pub use self::call::*;
pub use self::change::Changer;
pub use self::dml::*;
pub use self::expr::*;
pub use self::query::*;
pub use self::span::Span;
pub use self::walk::Node;
