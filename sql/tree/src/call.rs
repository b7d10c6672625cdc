//! Calls of functions and aggregates, with their clauses.

use common::ids::Oid;
use common::types::SqlType;
use serde::{Deserialize, Serialize};

use crate::keywords::{
    FrameExclusion, FrameUnits, JsonFunction, JsonWrapper, Special, Words, known_words,
};
use crate::{Expr, Query, Span};

/// A function with its arguments, in the order in which they are written.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Call {
    pub function: Function,
    pub arguments: Vec<Expr>,
    /// Those of the last arguments.
    pub names: Vec<String>,
    /// VARIADIC precedes the last argument.
    pub is_variadic: bool,
}

/// What is called.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Function {
    /// Also COALESCE, NULLIF, GREATEST and LEAST.
    BuiltIn(String),
    /// `CURRENT_DATE` and its like, in lower case.
    Keyword(#[serde(deserialize_with = "known_words")] Words),
    Special(Special),
    Json(JsonFunction, Box<JsonClauses>),
    User(UserFunction),
}

/// A user-defined function, aggregate or procedure, and how a call passes arguments to it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UserFunction {
    pub oid: Oid,
    /// The parameter of each argument. The other parameters take their defaults.
    pub positions: Vec<usize>,
    /// The arguments for the last parameter are the elements of its array.
    pub spreads: bool,
}

/// A call of an aggregate or a window function.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Aggregate {
    pub call: Call,
    pub is_star: bool,
    pub is_distinct: bool,
    pub order_by: Vec<SortItem>,
    /// The order is that of WITHIN GROUP.
    pub is_within_group: bool,
    pub filter: Option<Expr>,
    pub over: Option<Over>,
}

/// An item of ORDER BY.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SortItem {
    pub value: Expr,
    pub descending: bool,
    pub nulls_first: bool,
    /// `USING ~<~` or `~>~`.
    pub by_code_points: bool,
}

/// OVER.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Over {
    /// By its position in [`crate::Select::windows`].
    Named(usize),
    Window(Box<Window>),
}

/// A window.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Window {
    /// The window that it extends, by its position in [`crate::Select::windows`].
    pub base: Option<usize>,
    /// These two include what it takes from that one.
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortItem>,
    pub frame: Option<Frame>,
    #[serde(skip)]
    pub span: Span,
}

/// The frame of a window.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound,
    /// `None` without BETWEEN.
    pub end: Option<FrameBound>,
    pub exclusion: Option<FrameExclusion>,
}

/// One end of a frame. Without an offset it is unbounded.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum FrameBound {
    CurrentRow,
    Preceding(Option<Expr>),
    Following(Option<Expr>),
}

/// What a function of SQL/JSON has beyond its arguments.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct JsonClauses {
    /// `JSON_ARRAY(query)`.
    pub query: Option<Box<Query>>,
    /// ABSENT ON NULL, or NULL ON NULL.
    pub skips_null: Option<bool>,
    pub has_unique_keys: bool,
    /// The name after the path of JSON_TABLE.
    pub path_name: Option<String>,
    pub passing: Vec<(Expr, String)>,
    pub columns: Vec<JsonColumn>,
    pub result: JsonResult,
}

/// What becomes of the result of such a function, or of a column of JSON_TABLE.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct JsonResult {
    pub ty: Option<SqlType>,
    /// FORMAT JSON.
    pub is_formatted: bool,
    pub wrapper: Option<JsonWrapper>,
    /// OMIT QUOTES, or KEEP QUOTES.
    pub omits_quotes: Option<bool>,
    pub on_empty: Option<JsonBehavior>,
    pub on_error: Option<JsonBehavior>,
}

/// What stands before ON EMPTY or ON ERROR.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum JsonBehavior {
    /// Keywords, in lower case.
    Fixed(#[serde(deserialize_with = "known_words")] Words),
    Default(Expr),
}

/// An item of COLUMNS.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum JsonColumn {
    Ordinality(String),
    Value { name: String, function: JsonFunction, path: Option<String>, result: Box<JsonResult> },
    Nested { path: String, name: Option<String>, columns: Vec<JsonColumn> },
}

impl Call {
    /// The name of the function, if it is a built-in one in the ordinary syntax.
    pub fn built_in_name(&self) -> Option<&str> {
        if let Function::BuiltIn(name) = &self.function { Some(name) } else { None }
    }
}

impl FrameBound {
    /// The distance from the current row.
    pub fn offset(&self) -> Option<&Expr> {
        match self {
            Self::Preceding(offset) | Self::Following(offset) => offset.as_ref(),
            Self::CurrentRow => None,
        }
    }
}
