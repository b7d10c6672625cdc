//! INSERT, UPDATE, DELETE and MERGE.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::keywords::{MergeMatch, Overriding};
use crate::{Expr, FromItem, Item, Output, Query, RelationRef, Span, Subscript};

/// The relation that a statement changes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Target {
    pub relation: RelationRef,
    pub item: Arc<Item>,
}

/// A column that is assigned, or a part of it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct TargetColumn {
    pub attnum: i16,
    pub steps: Vec<Step>,
    #[serde(skip)]
    pub span: Span,
}

/// One step into an assigned column.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Step {
    /// As [`crate::Kind::Field`].
    Field(usize),
    Subscripts(Vec<Subscript>),
}

/// An item of SET.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Assignment {
    Column(TargetColumn, Expr),
    /// `(a, b) = (SELECT …)`.
    Row(Vec<TargetColumn>, Box<Query>),
}

/// INSERT.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Insert {
    pub target: Target,
    /// One for each column of the rows.
    pub columns: Vec<TargetColumn>,
    pub overriding: Option<Overriding>,
    pub rows: InsertedRows,
    pub on_conflict: Option<OnConflict>,
    pub returning: Returning,
}

/// What an INSERT inserts. DEFAULT VALUES is one row without columns.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum InsertedRows {
    Values(Vec<Vec<Expr>>),
    Query(Box<Query>),
}

/// RETURNING. Without the clause there are no outputs.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Returning {
    pub outputs: Vec<Output>,
    /// The row before and after the change, if the list names it.
    pub versions: [Option<Arc<Item>>; 2],
}

/// ON CONFLICT.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct OnConflict {
    pub arbiter: Option<Arbiter>,
    pub excluded: Arc<Item>,
    /// Those of DO UPDATE; none for DO NOTHING.
    pub assignments: Vec<Assignment>,
    pub filter: Option<Expr>,
}

/// The unique key that ON CONFLICT is about.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Arbiter {
    Constraint(String),
    Inferred { elements: Vec<Expr>, predicate: Option<Box<Expr>> },
}

/// UPDATE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Update {
    pub target: Target,
    pub assignments: Vec<Assignment>,
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

/// DELETE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Delete {
    pub target: Target,
    pub using: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub returning: Returning,
}

/// MERGE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Merge {
    pub target: Target,
    pub source: Vec<FromItem>,
    pub on: Expr,
    pub clauses: Vec<MergeClause>,
    pub returning: Returning,
}

/// A WHEN clause of MERGE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct MergeClause {
    pub when: MergeMatch,
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

/// What follows THEN.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum MergeAction {
    Nothing,
    Update(Vec<Assignment>),
    Delete,
    Insert { columns: Vec<TargetColumn>, overriding: Option<Overriding>, values: Vec<Expr> },
}
