//! Queries.

pub use tree::keywords::{JoinKind, LockPolicy, RowLockStrength, SetOperator};

use super::dml::{Returning, Target};
use crate::ast::{
    Delete, Expr, Ident, Insert, Merge, ObjectName, RelationName, SortItem, TypedColumn, Update,
    Window,
};
use crate::position::Span;

/// A query or a DML statement, with the clauses around it. Clauses after a closing parenthesis
/// belong to the query inside.
#[derive(Clone, PartialEq, Debug)]
pub struct Query {
    pub with: Option<With>,
    pub body: Body,
    pub order_by: Vec<SortItem>,
    /// LIMIT or FETCH FIRST. `LIMIT ALL` is NULL.
    pub limit: Option<Box<Expr>>,
    pub with_ties: bool,
    pub offset: Option<Box<Expr>>,
    pub locks: Vec<LockClause>,
    pub span: Span,
}

/// What gives or changes the rows. DML appears only as a statement, or as a WITH query.
#[derive(Clone, PartialEq, Debug)]
pub enum Body {
    Select(Box<Select>),
    Values(Vec<Vec<Expr>>),
    SetOperation { operator: SetOperator, all: bool, left: Box<Query>, right: Box<Query> },
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

/// A WITH clause.
#[derive(Clone, PartialEq, Debug)]
pub struct With {
    pub is_recursive: bool,
    pub queries: Vec<Cte>,
}

/// A WITH query.
#[derive(Clone, PartialEq, Debug)]
pub struct Cte {
    pub alias: Alias,
    /// `Some(false)`: NOT MATERIALIZED.
    pub is_materialized: Option<bool>,
    pub query: Box<Query>,
    pub search: Option<Search>,
    pub cycle: Option<Box<Cycle>>,
}

/// `SEARCH … FIRST BY columns SET sequence`.
#[derive(Clone, PartialEq, Debug)]
pub struct Search {
    pub is_depth_first: bool,
    pub columns: Vec<Ident>,
    pub sequence: Ident,
    pub span: Span,
}

/// `CYCLE columns SET mark TO found DEFAULT otherwise USING path`.
#[derive(Clone, PartialEq, Debug)]
pub struct Cycle {
    pub columns: Vec<Ident>,
    pub mark: Ident,
    pub found: Expr,
    pub otherwise: Expr,
    pub path: Ident,
    pub span: Span,
}

/// One SELECT.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Select {
    /// With the expressions of DISTINCT ON, if any.
    pub distinct: Option<Vec<Expr>>,
    pub outputs: Vec<Output>,
    /// INTO, where it does not make the statement a CREATE TABLE AS and is therefore an error.
    pub into: Option<(Persistence, ObjectName)>,
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub group_by: Vec<GroupItem>,
    /// GROUP BY DISTINCT.
    pub has_distinct_groups: bool,
    pub having: Option<Expr>,
    pub windows: Vec<(Ident, Window)>,
}

/// How long a relation lasts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Persistence {
    #[default]
    Permanent,
    Unlogged,
    Temporary,
}

/// An item of a select list or of RETURNING.
#[derive(Clone, PartialEq, Debug)]
pub struct Output {
    pub value: Expr,
    pub alias: Option<Ident>,
}

/// An item of GROUP BY. A row without the keyword ROW is a list of keys.
#[derive(Clone, PartialEq, Debug)]
pub enum GroupItem {
    Value(Expr),
    /// `()`.
    Empty,
    Rollup(Vec<Expr>),
    Cube(Vec<Expr>),
    Sets(Vec<GroupItem>),
}

/// An item of FROM: a source, and those that are joined to it, from left to right.
#[derive(Clone, PartialEq, Debug)]
pub struct FromItem {
    pub first: Source,
    pub joins: Vec<Join>,
}

/// One source of rows.
#[derive(Clone, PartialEq, Debug)]
pub struct Source {
    pub kind: SourceKind,
    pub alias: Option<Alias>,
    pub is_lateral: bool,
    pub span: Span,
}

/// The kinds of source.
#[derive(Clone, PartialEq, Debug)]
pub enum SourceKind {
    /// A table, a view or a WITH query.
    Relation(RelationName, Option<Box<Sample>>),
    Subquery(Box<Query>),
    /// One function, or those of ROWS FROM.
    Functions {
        calls: Vec<FromCall>,
        is_rows_from: bool,
        with_ordinality: bool,
    },
    Joined(Box<FromItem>),
}

/// A function in FROM, with its column definition list.
#[derive(Clone, PartialEq, Debug)]
pub struct FromCall {
    pub call: Expr,
    pub columns: Vec<TypedColumn>,
}

/// A name for rows, with names for their first columns.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Alias {
    pub name: Ident,
    pub columns: Vec<Ident>,
}

/// `TABLESAMPLE method (arguments) REPEATABLE (seed)`.
#[derive(Clone, PartialEq, Debug)]
pub struct Sample {
    pub method: ObjectName,
    pub arguments: Vec<Expr>,
    pub seed: Option<Expr>,
}

/// A join with its right side.
#[derive(Clone, PartialEq, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub right: Source,
    pub condition: JoinCondition,
}

/// Which rows a join matches.
#[derive(Clone, PartialEq, Debug)]
pub enum JoinCondition {
    Cross,
    Natural,
    On(Expr),
    /// With the alias for these columns.
    Using(Vec<Ident>, Option<Ident>),
}

/// FOR UPDATE and its like.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockClause {
    pub strength: RowLockStrength,
    /// The tables that OF names; none: all.
    pub tables: Vec<ObjectName>,
    pub policy: LockPolicy,
}

impl Query {
    /// The SELECT, if the body is one.
    pub fn as_select(&self) -> Option<&Select> {
        if let Body::Select(select) = &self.body { Some(select) } else { None }
    }

    /// Whether it is INSERT, UPDATE, DELETE or MERGE.
    pub fn is_dml(&self) -> bool {
        !matches!(self.body, Body::Select(_) | Body::Values(_) | Body::SetOperation { .. })
    }

    /// The relation that it changes.
    pub fn target_mut(&mut self) -> Option<&mut Target> {
        match &mut self.body {
            Body::Insert(insert) => Some(&mut insert.target),
            Body::Update(update) => Some(&mut update.target),
            Body::Delete(delete) => Some(&mut delete.target),
            Body::Merge(merge) => Some(&mut merge.target),
            Body::Select(_) | Body::Values(_) | Body::SetOperation { .. } => None,
        }
    }

    /// The RETURNING clause of a change.
    pub fn returning_mut(&mut self) -> Option<&mut Returning> {
        match &mut self.body {
            Body::Insert(insert) => Some(&mut insert.returning),
            Body::Update(update) => Some(&mut update.returning),
            Body::Delete(delete) => Some(&mut delete.returning),
            Body::Merge(merge) => Some(&mut merge.returning),
            Body::Select(_) | Body::Values(_) | Body::SetOperation { .. } => None,
        }
    }

    /// Whether it has LIMIT, FETCH or OFFSET.
    pub fn is_limited(&self) -> bool {
        self.limit.is_some() || self.offset.is_some()
    }

    /// Whether there are no clauses around its body.
    pub fn is_bare(&self) -> bool {
        self.with.is_none()
            && self.order_by.is_empty()
            && !self.is_limited()
            && self.locks.is_empty()
    }

    /// The first operand of set operations, which names the columns, or else itself.
    pub fn leftmost(&self) -> &Self {
        let mut query = self;
        while let Body::SetOperation { left, .. } = &query.body {
            query = left;
        }
        query
    }
}

impl Cte {
    /// How many columns its SEARCH and CYCLE clauses add.
    pub fn added_columns(&self) -> usize {
        usize::from(self.search.is_some()) + 2 * usize::from(self.cycle.is_some())
    }
}

impl GroupItem {
    /// All expressions in it.
    pub fn values(&self) -> Vec<&Expr> {
        match self {
            Self::Value(value) => vec![value],
            Self::Empty => Vec::new(),
            Self::Rollup(values) | Self::Cube(values) => values.iter().collect(),
            Self::Sets(items) => items.iter().flat_map(Self::values).collect(),
        }
    }
}

impl FromItem {
    /// Its sources, from left to right, without those of joins in parentheses.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        std::iter::once(&self.first).chain(self.joins.iter().map(|join| &join.right))
    }
}

impl Source {
    /// Its alias, or else the name of its relation.
    pub fn name(&self) -> Option<&Ident> {
        self.alias.as_ref().map(|alias| &alias.name).or_else(|| self.relation()?.0.last())
    }

    /// The name of the relation, if it is one.
    pub fn relation(&self) -> Option<&ObjectName> {
        if let SourceKind::Relation(relation, _) = &self.kind { Some(&relation.name) } else { None }
    }
}
