//! The clauses of the SQL/JSON functions.
//!
//! Their names are no keywords: a call without clauses is a [`crate::ast::Call`] like any other,
//! and may mean a user's function.

pub use tree::keywords::{JsonFunction, JsonWrapper};

use crate::ast::{Expr, Ident, Query, TypeName};

/// What a call has beyond its arguments. Those of an object are its keys and values, alternating.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct JsonClauses {
    /// `JSON_ARRAY(query)`.
    pub query: Option<Box<Query>>,
    /// ABSENT ON NULL, or NULL ON NULL.
    pub skips_null: Option<bool>,
    pub has_unique_keys: bool,
    /// The name after the path of JSON_TABLE.
    pub path_name: Option<Ident>,
    pub passing: Vec<(Expr, Ident)>,
    pub columns: Vec<JsonColumn>,
    pub result: JsonResult,
}

/// What becomes of the result of a call, or of a column of JSON_TABLE.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct JsonResult {
    pub ty: Option<TypeName>,
    /// FORMAT JSON.
    pub is_formatted: bool,
    pub wrapper: Option<JsonWrapper>,
    /// OMIT QUOTES, or KEEP QUOTES.
    pub omits_quotes: Option<bool>,
    pub on_empty: Option<JsonBehavior>,
    pub on_error: Option<JsonBehavior>,
}

/// What stands before ON EMPTY or ON ERROR.
#[derive(Clone, PartialEq, Debug)]
pub enum JsonBehavior {
    /// One of [`JsonBehavior::WORDS`].
    Fixed(&'static str),
    Default(Expr),
}

/// An item of COLUMNS.
#[derive(Clone, PartialEq, Debug)]
pub enum JsonColumn {
    Ordinality(Ident),
    Value { name: Ident, is_exists: bool, path: Option<String>, result: Box<JsonResult> },
    Nested { path: String, name: Option<Ident>, columns: Vec<JsonColumn> },
}
