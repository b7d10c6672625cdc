//! Expressions.

use common::collations::Collation;
use common::datum::Datum;
use common::ids::Oid;
use common::tasks::stack;
use common::types::{Scalar, SqlType};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::keywords::Test;
use crate::{Aggregate, Call, ItemId, Query, Span};

/// An expression with its type.
#[derive(PartialEq, Debug, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Expr {
    pub kind: Kind,
    pub ty: SqlType,
    /// Where it begins.
    #[serde(skip)]
    pub span: Span,
    /// Its operator, or else its first token.
    #[serde(skip)]
    pub focus: Span,
}

// The derived code for the many kinds has large frames, so each level is guarded.
impl Clone for Expr {
    fn clone(&self) -> Self {
        Self { kind: stack::guarded(|| self.kind.clone()), ..*self }
    }
}

impl Serialize for Expr {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        stack::guarded(|| Self::serialize(self, serializer))
    }
}

impl<'de> Deserialize<'de> for Expr {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        stack::guarded(|| Self::deserialize(deserializer))
    }
}

/// The kinds of expression.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Kind {
    Constant(Datum),
    /// `$1`. Only a routine's variable has a collation.
    Parameter(usize, Option<Collation>),
    /// An argument of the function whose body this is, from 0.
    Argument(usize),
    Column(ColumnRef),
    WholeRow(ItemId),
    /// In ORDER BY, GROUP BY and DISTINCT ON: a column of the result, from 0.
    Output(usize),
    /// A field, by its position in the definition of the row's type.
    Field(Box<Expr>, usize),
    Subscripts(Box<Expr>, Vec<Subscript>),
    /// The default of the column that it is assigned to.
    Default,
    /// `CURRENT OF cursor`.
    CurrentOf(String),
    /// With one operand or two.
    Operator(Operator, Vec<Expr>),
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    Is {
        value: Box<Expr>,
        test: Test,
        negated: bool,
    },
    IsDistinct {
        operands: Vec<Expr>,
        negated: bool,
    },
    /// IN with items of one type that name no columns. They are compared as values of `compared`.
    In {
        value: Box<Expr>,
        items: Vec<Expr>,
        compared: Box<SqlType>,
    },
    /// NOT IN: none of these holds, which are [`Kind::In`] or built-in equalities.
    NotIn(Vec<Expr>),
    /// `value op ANY (array)`, or ALL.
    AnyAll {
        operator: Operator,
        operands: Box<[Expr; 2]>,
        all: bool,
    },
    Comparison(Box<Comparison>),
    Subquery(Box<Query>),
    Exists(Box<Query>),
    /// `ARRAY(query)`.
    ArrayQuery(Box<Query>),
    Array(Vec<Expr>),
    Row(Vec<Expr>),
    Case(Box<Case>),
    Cast(Box<Expr>, CastKind),
    Collate(Box<Expr>, Collation),
    Call(Box<Call>),
    /// Also a window function.
    Aggregate(Box<Aggregate>),
    /// `GROUPING(…)`.
    Grouping(Vec<Expr>),
}

/// A column of this query, or of one around it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ColumnRef {
    pub item: ItemId,
    /// See [`crate::Column::number`]. Those of system columns are negative.
    pub number: i16,
}

/// Why a value is cast.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum CastKind {
    Implicit,
    Assignment,
    Explicit,
}

/// What stands in one pair of brackets.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Subscript {
    Index(Expr),
    Slice(Option<Expr>, Option<Expr>),
}

/// An operator.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Operator {
    pub symbol: String,
    /// That of a user-defined one.
    pub oid: Option<Oid>,
}

/// Compares a row with other rows, column by column.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Comparison {
    pub left: Vec<Expr>,
    pub operator: RowOperator,
    pub right: Compared,
}

/// The operator between two rows.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RowOperator {
    pub symbol: String,
    /// The user-defined operators that it consists of, each with the position of its column.
    pub user_defined: Vec<(usize, Operator)>,
}

/// The right side of a [`Comparison`].
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Compared {
    Row(Vec<Expr>),
    /// The only row of a query.
    Only(Box<Query>),
    Any(Box<Query>),
    All(Box<Query>),
}

/// CASE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Case {
    /// With the `=` of each branch.
    pub operand: Option<(Expr, Vec<Operator>)>,
    pub conditions: Vec<Expr>,
    /// One for each condition.
    pub results: Vec<Expr>,
    pub otherwise: Option<Expr>,
}

impl Expr {
    /// Whether its context has yet to decide its type.
    pub fn is_unknown(&self) -> bool {
        self.ty.scalar == Scalar::Unknown && !self.ty.is_array
    }

    /// Its value, if it is a constant.
    pub fn as_constant(&self) -> Option<&Datum> {
        if let Kind::Constant(value) = &self.kind { Some(value) } else { None }
    }

    /// The text of a constant that is a string.
    pub fn as_text(&self) -> Option<&str> {
        if let Kind::Constant(Datum::Text(text)) = &self.kind { Some(text) } else { None }
    }

    /// Whether it is the constant NULL.
    pub fn is_null(&self) -> bool {
        self.as_constant().is_some_and(Datum::is_null)
    }

    /// The call of a function or an aggregate.
    pub fn as_call(&self) -> Option<&Call> {
        match &self.kind {
            Kind::Call(call) => Some(call),
            Kind::Aggregate(aggregate) => Some(&aggregate.call),
            _ => None,
        }
    }

    /// Without a cast that its context has added.
    pub fn as_written(&self) -> &Self {
        match &self.kind {
            Kind::Cast(value, CastKind::Implicit | CastKind::Assignment) => value,
            _ => self,
        }
    }
}

impl Subscript {
    /// The index, or the bounds that are given.
    pub fn values(&self) -> impl Iterator<Item = &Expr> {
        let both = match self {
            Self::Index(index) => [Some(index), None],
            Self::Slice(low, high) => [low.as_ref(), high.as_ref()],
        };
        both.into_iter().flatten()
    }
}

impl RowOperator {
    /// The operator of a symbol for one column.
    pub fn at(&self, position: usize, symbol: &str) -> Operator {
        let found =
            self.user_defined.iter().find(|(at, it)| *at == position && it.symbol == symbol);
        Operator { symbol: symbol.to_owned(), oid: found.and_then(|(_, it)| it.oid) }
    }
}
