//! INSERT, UPDATE, DELETE and MERGE.

pub use tree::keywords::{MergeMatch, Overriding};

use crate::ast::{Expr, FromItem, Ident, ObjectName, Output, Query, RelationName, Step};
use crate::position::Span;

/// The relation that a statement changes.
#[derive(Clone, PartialEq, Debug)]
pub struct Target {
    pub relation: RelationName,
    pub alias: Option<Ident>,
}

/// A column that is assigned, or a part of it: `a`, `a.b[1]`.
#[derive(Clone, PartialEq, Debug)]
pub struct TargetColumn {
    pub name: Ident,
    pub steps: Vec<Step>,
}

/// An item of SET.
#[derive(Clone, PartialEq, Debug)]
pub enum Assignment {
    Column(TargetColumn, Expr),
    /// `(a, b) = …`.
    Row(Vec<TargetColumn>, Expr),
}

/// INSERT.
#[derive(Clone, PartialEq, Debug)]
pub struct Insert {
    pub target: Target,
    pub columns: Vec<TargetColumn>,
    pub overriding: Option<Overriding>,
    /// `None`: DEFAULT VALUES.
    pub source: Option<Box<Query>>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Returning,
}

/// RETURNING. It dereferences to its list, which is empty without the clause.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Returning {
    pub outputs: Vec<Output>,
    /// `WITH (OLD AS …, NEW AS …)`.
    pub old: Option<Ident>,
    pub new: Option<Ident>,
}

impl std::ops::Deref for Returning {
    type Target = [Output];

    fn deref(&self) -> &[Output] {
        &self.outputs
    }
}

/// ON CONFLICT.
#[derive(Clone, PartialEq, Debug)]
pub struct OnConflict {
    pub arbiter: Option<Arbiter>,
    /// Those of DO UPDATE; none for DO NOTHING.
    pub assignments: Vec<Assignment>,
    pub filter: Option<Expr>,
    pub span: Span,
}

/// The unique index that ON CONFLICT is about.
#[derive(Clone, PartialEq, Debug)]
pub enum Arbiter {
    Constraint(Ident),
    Inferred { elements: Vec<IndexElement>, predicate: Option<Box<Expr>>, span: Span },
}

/// A column or an expression of an index.
#[derive(Clone, PartialEq, Debug)]
pub struct IndexElement {
    pub value: Expr,
    pub collation: Option<ObjectName>,
    pub class: Option<ObjectName>,
    /// The operator class's parameters, with their values as text.
    pub class_parameters: Vec<(String, Option<String>)>,
    pub is_descending: Option<bool>,
    pub nulls_first: Option<bool>,
}

/// UPDATE.
#[derive(Clone, PartialEq, Debug)]
pub struct Update {
    pub target: Target,
    pub assignments: Vec<Assignment>,
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

/// DELETE.
#[derive(Clone, PartialEq, Debug)]
pub struct Delete {
    pub target: Target,
    pub using: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

/// MERGE.
#[derive(Clone, PartialEq, Debug)]
pub struct Merge {
    pub target: Target,
    pub source: FromItem,
    pub on: Expr,
    pub clauses: Vec<MergeClause>,
    pub returning: Returning,
}

/// A WHEN clause of MERGE.
#[derive(Clone, PartialEq, Debug)]
pub struct MergeClause {
    pub when: MergeMatch,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

/// What follows THEN.
#[derive(Clone, PartialEq, Debug)]
pub enum MergeAction {
    Nothing,
    Update(Vec<Assignment>),
    Delete,
    /// Without values: DEFAULT VALUES.
    Insert {
        columns: Vec<TargetColumn>,
        overriding: Option<Overriding>,
        values: Vec<Expr>,
    },
}

impl Assignment {
    /// The columns that it assigns.
    pub fn columns(&self) -> &[TargetColumn] {
        match self {
            Self::Column(column, _) => std::slice::from_ref(column),
            Self::Row(columns, _) => columns,
        }
    }
}
