//! Full-text search.
//!
//! - Types: [`document`] (`tsvector`), [`query`] (`tsquery`), and [`query_text`], which reads the
//!   query languages. `lexeme_text` has the quoting that both use.
//! - From text to lexemes: [`tokens`] splits a text, [`dictionaries`] normalize the pieces, and
//!   [`configurations`] says which dictionary gets which.
//! - A query against a document: [`matching`], [`rank`], [`headline`].
//! - [`rewrite`] replaces parts of a query.

pub mod configurations;
pub mod dictionaries;
pub mod document;
pub mod headline;
mod lexeme_text;
pub mod matching;
pub mod query;
pub mod query_text;
pub mod rank;
pub mod rewrite;
pub mod tokens;
