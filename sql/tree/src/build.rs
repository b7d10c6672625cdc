//! Constructors of nodes without positions.

use common::datum::Datum;
use common::types::{Scalar, SqlType};

use crate::{Body, Call, CastKind, ColumnRef, Expr, Function, Item, Kind, Query, Span};

impl Expr {
    /// An expression of a kind and a type.
    pub fn new(kind: Kind, ty: impl Into<SqlType>) -> Self {
        Self { kind, ty: ty.into(), span: Span::NONE, focus: Span::NONE }
    }

    /// A constant.
    pub fn constant(value: Datum, ty: impl Into<SqlType>) -> Self {
        Self::new(Kind::Constant(value), ty)
    }

    /// One of type boolean.
    pub fn boolean(kind: Kind) -> Self {
        Self::new(kind, Scalar::Bool)
    }

    /// The OR of conditions if `any`, and otherwise their AND.
    pub fn connected(any: bool, mut conditions: Vec<Self>) -> Self {
        match conditions.len() {
            0 | 1 => {
                conditions.pop().unwrap_or_else(|| Self::constant(Datum::Bool(!any), Scalar::Bool))
            }
            _ => Self::boolean(if any { Kind::Or(conditions) } else { Kind::And(conditions) }),
        }
    }

    /// With NOT before it, if `negated`.
    #[must_use]
    pub fn negated_if(self, negated: bool) -> Self {
        if negated { Self::boolean(Kind::Not(Box::new(self))) } else { self }
    }

    /// Its cast, which must exist.
    #[must_use]
    pub fn cast(self, ty: SqlType, kind: CastKind) -> Self {
        Self { span: self.span, ..Self::new(Kind::Cast(Box::new(self), kind), ty) }
    }

    /// Takes it out of its place, and leaves NULL there.
    #[must_use]
    pub fn take(&mut self) -> Self {
        std::mem::replace(self, Self::constant(Datum::Null, self.ty))
    }
}

impl Call {
    /// A call with positional arguments.
    pub fn new(function: Function, arguments: Vec<Expr>) -> Self {
        Self { function, arguments, names: Vec::new(), is_variadic: false }
    }

    /// The call as an expression with this result.
    pub fn returning(self, ty: impl Into<SqlType>) -> Expr {
        Expr::new(Kind::Call(Box::new(self)), ty)
    }
}

impl Item {
    /// The column at a position.
    pub fn reference(&self, at: usize) -> ColumnRef {
        ColumnRef { item: self.id, number: self.columns[at].number }
    }

    /// Its value.
    pub fn value(&self, at: usize) -> Expr {
        Expr::new(Kind::Column(self.reference(at)), self.columns[at].ty)
    }
}

impl From<Body> for Query {
    fn from(body: Body) -> Self {
        Self {
            with: None,
            body,
            order_by: Vec::new(),
            limit: None,
            with_ties: false,
            offset: None,
            locks: Vec::new(),
            span: Span::NONE,
        }
    }
}
