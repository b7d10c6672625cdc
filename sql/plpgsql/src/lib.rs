//! PL/pgSQL: from a function's text to a tree. Knows no catalog and runs nothing.
//!
//! - [`parse`]: the text to a [`tree::Program`], with PostgreSQL's syntax errors.
//! - [`tree`]: statements, declarations, targets. SQL stays text: a [`tree::Fragment`] with the
//!   names that it may use.
//! - [`scope`]: what a name means at one position of the text.
//! - [`conditions`]: names of errors, as `EXCEPTION WHEN` and `RAISE` take them.
//!
//! Invariant: variables are numbered here, once; whoever runs a program needs no names but for SQL.

pub mod conditions;
mod parser;
pub mod scope;
mod tokens;
pub mod tree;

pub use parser::{Returns, Signature, parse, sql_body};
