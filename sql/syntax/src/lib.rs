//! SQL text to syntax trees, with PostgreSQL's syntax errors. This is the only crate that sees SQL
//! tokens. It knows no catalog, functions or plans.
//!
//! The trees are `sqlparser`'s, or our own for statements that `sqlparser` lacks. `sqlparser` also
//! accepts the syntax of other databases, and reports an error where its last attempt failed. So a
//! recogniser for PostgreSQL's grammar decides whether a query is valid and where its error is, and
//! `sqlparser` only builds the tree.
//!
//! | module | subject |
//! | --- | --- |
//! | [`parse`] | the entry points; runs the next four modules in order |
//! | [`lexer`] | text to tokens |
//! | `validate` | rejects what PostgreSQL rejects |
//! | [`rewrite`] | token rewrites for syntax that `sqlparser` lacks |
//! | [`statement`] | recursive descent parsers for statements that `sqlparser` lacks |
//! | [`dialect`], [`operator`], [`sequence_options`] | our hooks into `sqlparser`'s expression and column parsers |
//! | [`embedded`] | reads expressions that a rewrite has embedded in a name |
//! | [`ident`], [`built_in_types`], [`output_name`] | what identifiers, type names and unlabelled output columns mean without a catalog |
//! | [`outline`] | searches a text by word, to position errors that have lost their tree |
//! | [`references`] | finds references by oid in stored definitions |
//! | [`literals`] | replaces literals by parameters, for the statement cache |
//! | [`constants`] | the text of a statement without its constants, for statistics and logs |
//! | [`variables`] | the variables of the routine that a statement is part of |
//! | [`position`], `errors`, `tokens` | positions in the text, syntax errors, helpers for reading tokens |
//!
//! Write new syntax as recursive descent in [`statement`]. Do not add token rewrites.

pub mod built_in_types;
pub mod constants;
pub mod dialect;
pub mod embedded;
mod errors;
pub mod ident;
pub mod lexer;
pub mod literals;
pub mod operator;
pub mod outline;
pub mod output_name;
pub mod parse;
pub mod position;
pub mod references;
pub mod rewrite;
pub mod sequence_options;
pub mod statement;
mod tokens;
mod validate;
pub mod variables;
