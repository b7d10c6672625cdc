//! Expressions.

pub use tree::keywords::{FrameExclusion, FrameUnits, Special, Test, XmlFunction};

use common::definitions::Stored;

use crate::ast::{Ident, JsonClauses, JsonFunction, ObjectName, OperatorName, Query, TypeName};
use crate::position::Span;

/// An expression.
#[derive(Clone, PartialEq, Debug)]
pub struct Expr {
    pub kind: Kind,
    /// All of its text, without parentheses around it. The position is that of its first operand or
    /// keyword.
    pub span: Span,
    /// The operator or keyword between its operands, or else its first token. Errors point here.
    pub focus: Span,
    /// Those around it, if it was written in any.
    pub parentheses: Span,
}

impl Expr {
    /// Whether it was written in parentheses. That changes no result, but a definition that is
    /// restored from a dump must be printed as the dump has it.
    pub fn is_enclosed(&self) -> bool {
        self.parentheses.end() > 0
    }
}

/// The kinds of expression.
#[derive(Clone, PartialEq, Debug)]
pub enum Kind {
    Literal(Literal),
    /// `$1`.
    Parameter(usize),
    /// A column, a variable or a whole row.
    Column(ObjectName),
    /// `t.*`, or with an empty name `*`.
    Star(ObjectName),
    /// Fields and elements of a value: `(a).b[1]`.
    Indirection(Box<Expr>, Vec<Step>),
    /// The keyword DEFAULT.
    Default,
    /// `CURRENT OF cursor`.
    CurrentOf(Ident),
    /// A definition over the columns that are in scope. Only built-in statements have one.
    Stored(Stored),
    /// `CURRENT_DATE` and its like, in lower case, with the precision.
    SessionValue(&'static str, Option<u32>),
    Prefix(OperatorName, Box<Expr>),
    Binary(Box<Expr>, OperatorName, Box<Expr>),
    /// Two operands at least. A chain is one node.
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    Is {
        value: Box<Expr>,
        test: Test,
        negated: bool,
    },
    IsDistinct {
        left: Box<Expr>,
        right: Box<Expr>,
        negated: bool,
    },
    Between {
        value: Box<Expr>,
        low: Box<Expr>,
        high: Box<Expr>,
        negated: bool,
        is_symmetric: bool,
    },
    Like {
        syntax: Pattern,
        value: Box<Expr>,
        pattern: Box<Expr>,
        escape: Option<Box<Expr>>,
        negated: bool,
    },
    InList {
        value: Box<Expr>,
        list: Vec<Expr>,
        negated: bool,
    },
    InQuery {
        value: Box<Expr>,
        query: Box<Query>,
        negated: bool,
    },
    /// `left op ANY (right)` or ALL; `right` is an array, or a [`Kind::Subquery`].
    Quantified {
        left: Box<Expr>,
        operator: OperatorName,
        right: Box<Expr>,
        all: bool,
    },
    Subquery(Box<Query>),
    Exists(Box<Query>),
    /// `ARRAY(query)`.
    ArrayQuery(Box<Query>),
    Array(Vec<Expr>),
    /// Without the keyword ROW, it is a list of keys in GROUP BY.
    Row {
        entries: Vec<Expr>,
        has_keyword: bool,
    },
    Case(Box<Case>),
    /// Also `date '2024-01-01'`.
    Cast(Box<Expr>, Box<TypeName>),
    Collate(Box<Expr>, ObjectName),
    Call(Box<Call>),
    /// A call that has keywords between its arguments, which are in the function's order.
    Special(Special, Vec<Expr>),
}

/// A constant.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Literal {
    Null,
    Bool(bool),
    /// Decimal digits, with the minus sign that precedes them.
    Number(String),
    String(String),
    /// `b` or `x`, and the digits.
    Bits(String),
}

/// One step into a value.
#[derive(Clone, PartialEq, Debug)]
pub enum Step {
    Field(Ident),
    /// `.*`, which can only be the last.
    Star,
    Index(Expr),
    Slice(Option<Box<Expr>>, Option<Box<Expr>>),
}

/// The syntax of a pattern.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Pattern {
    Like,
    ILike,
    Similar,
}

/// CASE.
#[derive(Clone, PartialEq, Debug)]
pub struct Case {
    pub operand: Option<Expr>,
    /// Each WHEN with its THEN.
    pub branches: Vec<(Expr, Expr)>,
    pub otherwise: Option<Expr>,
}

/// A call of a function, an aggregate or a window function. COALESCE, NULLIF, GREATEST, LEAST and
/// GROUPING are calls under their names.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Call {
    pub name: ObjectName,
    pub arguments: Vec<Argument>,
    /// `f(*)`.
    pub is_star: bool,
    pub is_distinct: bool,
    /// VARIADIC precedes the last argument.
    pub is_variadic: bool,
    pub order_by: Vec<SortItem>,
    pub within_group: Vec<SortItem>,
    pub filter: Option<Expr>,
    pub over: Option<Over>,
    /// Those of a function of SQL/JSON, if it has any.
    pub json: Option<Box<JsonClauses>>,
}

/// An argument of a call.
#[derive(Clone, PartialEq, Debug)]
pub struct Argument {
    pub name: Option<Ident>,
    pub value: Expr,
}

/// An item of ORDER BY.
#[derive(Clone, PartialEq, Debug)]
pub struct SortItem {
    pub value: Expr,
    pub direction: Direction,
    pub nulls_first: Option<bool>,
}

/// The direction of a sort.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Direction {
    Ascending,
    Descending,
    Using(OperatorName),
}

/// OVER.
#[derive(Clone, PartialEq, Debug)]
pub enum Over {
    Named(Ident),
    Window(Box<Window>),
}

/// The definition of a window.
#[derive(Clone, PartialEq, Debug)]
pub struct Window {
    /// The window that it extends.
    pub base: Option<Ident>,
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<SortItem>,
    pub frame: Option<Frame>,
    pub span: Span,
}

/// The frame of a window.
#[derive(Clone, PartialEq, Debug)]
pub struct Frame {
    pub units: FrameUnits,
    pub start: FrameBound,
    /// `None` without BETWEEN.
    pub end: Option<FrameBound>,
    pub exclusion: Option<FrameExclusion>,
}

/// One end of a frame. Without an offset it is unbounded.
#[derive(Clone, PartialEq, Debug)]
pub enum FrameBound {
    CurrentRow,
    Preceding(Option<Box<Expr>>),
    Following(Option<Box<Expr>>),
}

impl Expr {
    /// The text of a string constant.
    pub fn as_string(&self) -> Option<&str> {
        if let Kind::Literal(Literal::String(text)) = &self.kind { Some(text) } else { None }
    }

    /// The digits of a number.
    pub fn as_number(&self) -> Option<&str> {
        if let Kind::Literal(Literal::Number(digits)) = &self.kind { Some(digits) } else { None }
    }

    /// The name, if the expression is an unqualified one.
    pub fn as_name(&self) -> Option<&Ident> {
        if let Kind::Column(name) = &self.kind { name.single() } else { None }
    }

    /// The call, if the expression is one.
    pub fn as_call(&self) -> Option<&Call> {
        if let Kind::Call(call) = &self.kind { Some(call) } else { None }
    }

    /// The entries of a row constructor.
    pub fn as_row(&self) -> Option<&[Self]> {
        if let Kind::Row { entries, .. } = &self.kind { Some(entries) } else { None }
    }

    /// Whether it is the constant NULL.
    pub fn is_null(&self) -> bool {
        matches!(self.kind, Kind::Literal(Literal::Null))
    }

    /// Whether it stands for several columns: `*`, `t.*`, `(row).*`.
    pub fn is_star(&self) -> bool {
        match &self.kind {
            Kind::Indirection(_, steps) => matches!(steps.last(), Some(Step::Star)),
            other => matches!(other, Kind::Star(_)),
        }
    }
}

impl Call {
    /// The function of SQL/JSON that it may mean.
    pub fn json_function(&self) -> Option<JsonFunction> {
        JsonFunction::named(&self.name.single()?.name)
    }

    /// The values of its arguments.
    pub fn values(&self) -> impl ExactSizeIterator<Item = &Expr> + Clone {
        self.arguments.iter().map(|argument| &argument.value)
    }
}

impl FrameBound {
    /// The distance from the current row.
    pub fn offset(&self) -> Option<&Expr> {
        match self {
            Self::Preceding(offset) | Self::Following(offset) => offset.as_deref(),
            Self::CurrentRow => None,
        }
    }
}
