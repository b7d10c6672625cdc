//! The clauses of the SQL/JSON functions.
//!
//! Their names are no keywords: a call without clauses is a [`crate::ast::Call`] like any other,
//! and may mean a user's function.

use crate::ast::{Expr, Ident, Query, TypeName};

/// A function of SQL/JSON.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonFunction {
    Object,
    Array,
    ObjectAggregate,
    ArrayAggregate,
    /// `JSON(text)`.
    Parse,
    Scalar,
    Serialize,
    Exists,
    Value,
    Query,
    Table,
}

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

/// When the items of a path are put into an array.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum JsonWrapper {
    Never,
    Conditional,
    Always,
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

impl JsonFunction {
    /// The function of a name.
    pub fn named(name: &str) -> Option<Self> {
        Some(match name.strip_prefix("json")? {
            "" => Self::Parse,
            "_object" => Self::Object,
            "_array" => Self::Array,
            "_objectagg" => Self::ObjectAggregate,
            "_arrayagg" => Self::ArrayAggregate,
            "_scalar" => Self::Scalar,
            "_serialize" => Self::Serialize,
            "_exists" => Self::Exists,
            "_value" => Self::Value,
            "_query" => Self::Query,
            "_table" => Self::Table,
            _ => return None,
        })
    }

    /// Whether its arguments are keys and values.
    pub fn has_pairs(self) -> bool {
        matches!(self, Self::Object | Self::ObjectAggregate)
    }

    /// Whether its arguments are a document and a path.
    pub fn has_path(self) -> bool {
        matches!(self, Self::Exists | Self::Value | Self::Query | Self::Table)
    }
}

impl JsonBehavior {
    /// The behaviours that are keywords.
    pub const WORDS: [&str; 7] =
        ["error", "null", "true", "false", "unknown", "empty array", "empty object"];
}
