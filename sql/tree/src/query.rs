//! Queries.

use std::sync::Arc;

use common::ids::Oid;
use common::types::SqlType;
use common::version::PostgresVersion;
use serde::{Deserialize, Serialize};

use crate::dml::Target;
use crate::keywords::{JoinKind, LockPolicy, RowLockStrength, SetOperator};
use crate::{
    ColumnRef, Delete, Expr, Insert, JsonClauses, Merge, Returning, SortItem, Span, Update, Window,
};

/// Identifies an [`Item`] within one tree.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct ItemId(pub u32);

impl ItemId {
    /// The row of an expression that stands in no statement, such as a check.
    pub const ROW: Self = Self(1);
    /// The rows of a rule, or of a trigger's condition.
    pub const OLD: Self = Self(2);
    pub const NEW: Self = Self(3);
    /// In the RETURNING list of MERGE: its only column is `merge_action()`.
    pub const MERGE_ACTION: Self = Self(4);
    /// The first of those that the binder hands out.
    pub const FIRST: Self = Self(5);
}

/// Rows whose columns expressions can name: an item of FROM, a target, a WITH query.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Item {
    pub id: ItemId,
    /// Empty if it has none.
    pub name: String,
    pub columns: Vec<Column>,
    /// If the name is an alias: how many of the first columns have aliases too.
    pub aliases: Option<usize>,
}

/// A column of an [`Item`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    pub name: String,
    pub ty: SqlType,
    /// A relation's attnum, or else the position, from 1.
    pub number: i16,
}

/// A query or a DML statement, with the clauses around it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Query {
    pub with: Option<With>,
    pub body: Body,
    pub order_by: Vec<SortItem>,
    pub limit: Option<Box<Expr>>,
    pub with_ties: bool,
    pub offset: Option<Box<Expr>>,
    pub locks: Vec<LockClause>,
    #[serde(skip)]
    pub span: Span,
}

/// What gives or changes the rows.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum Body {
    Select(Box<Select>),
    Values(Arc<Item>, Vec<Vec<Expr>>),
    /// A chain of them, from left to right.
    SetOperations {
        first: Box<Query>,
        others: Vec<SetOperation>,
        types: Vec<SqlType>,
    },
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

/// A set operation with its right operand.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct SetOperation {
    pub operator: SetOperator,
    pub all: bool,
    pub right: Query,
}

/// A WITH clause. A query reads only itself and those with lower ids.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct With {
    pub is_recursive: bool,
    pub queries: Vec<Cte>,
}

/// A WITH query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Cte {
    /// The columns of SEARCH and then those of CYCLE are its last.
    pub item: Arc<Item>,
    /// `Some(false)`: NOT MATERIALIZED.
    pub is_materialized: Option<bool>,
    /// If so, it is a UNION whose right operand reads it.
    pub is_recursive: bool,
    pub query: Query,
    pub search: Option<Search>,
    pub cycle: Option<Box<Cycle>>,
}

/// SEARCH, with the positions of its columns.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Search {
    pub is_depth_first: bool,
    pub columns: Vec<usize>,
}

impl Search {
    /// The name of the first field in the rows of BREADTH FIRST.
    pub const DEPTH: &str = "*DEPTH*";
}

/// CYCLE, with the positions of its columns and the two values of its mark.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Cycle {
    pub columns: Vec<usize>,
    pub found: Expr,
    pub otherwise: Expr,
}

/// One SELECT.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Select {
    /// With the expressions of DISTINCT ON, if any.
    pub distinct: Option<Vec<Expr>>,
    pub outputs: Vec<Output>,
    pub from: Vec<FromItem>,
    pub filter: Option<Expr>,
    pub group_by: Vec<GroupItem>,
    /// GROUP BY DISTINCT.
    pub has_distinct_groups: bool,
    pub having: Option<Expr>,
    pub windows: Vec<(String, Window)>,
}

/// A column of a select list or of RETURNING.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Output {
    pub name: String,
    pub value: Expr,
}

/// An item of GROUP BY.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum GroupItem {
    Keys(Vec<Expr>),
    Rollup(Vec<Vec<Expr>>),
    Cube(Vec<Vec<Expr>>),
    Sets(Vec<GroupItem>),
}

/// An item of FROM: a source, and those that are joined to it, from left to right.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FromItem {
    pub first: Source,
    pub joins: Vec<Join>,
}

/// One source of rows.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Source {
    pub kind: SourceKind,
    pub item: Arc<Item>,
    /// It may name what stands left of it.
    pub is_lateral: bool,
}

/// The kinds of source.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum SourceKind {
    Relation(RelationRef, Option<Box<Sample>>),
    Cte(ItemId),
    /// Rows that the program around the statement has under this name.
    Given(String),
    /// In the action of a rule: [`ItemId::OLD`] and [`ItemId::NEW`].
    ChangedRows,
    Subquery(Box<Query>),
    Functions {
        calls: Vec<FromCall>,
        with_ordinality: bool,
    },
    JsonTable {
        document: Box<Expr>,
        path: String,
        clauses: Box<JsonClauses>,
    },
    /// Joins in parentheses. With an alias, they show only these columns.
    Joined(Box<FromItem>, Option<Vec<ColumnRef>>),
}

/// A table, a view, a sequence or a system relation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RelationRef {
    pub oid: Oid,
    pub rows: Rows,
    /// The version of PostgreSQL whose columns a system relation has.
    pub version: PostgresVersion,
}

/// Which rows of a relation are meant.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Rows {
    All,
    /// Without those of the tables that inherit from it.
    Only,
    /// Those that the query of a materialized view gives now.
    Defined,
    /// Those that an incremental view has stored, without corrections.
    Stored,
}

/// A function in FROM. With a column definition list, its type is a row of those columns.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct FromCall {
    pub call: Expr,
    pub definitions: Vec<(String, SqlType)>,
    pub rows: Vec<ExpandedRow>,
}

/// A composite value whose fields are columns of an item. Its type may be altered later.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExpandedRow {
    pub ty: SqlType,
    /// The position of its first column in the item.
    pub first: usize,
    /// The position of each column in the type's definition.
    pub fields: Vec<usize>,
}

impl ExpandedRow {
    /// The positions of its columns in the item.
    pub fn columns(&self) -> std::ops::Range<usize> {
        self.first..self.first + self.fields.len()
    }
}

/// TABLESAMPLE.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Sample {
    /// SYSTEM, or else BERNOULLI.
    pub is_by_blocks: bool,
    pub percent: Expr,
    pub seed: Option<Expr>,
    /// SYSTEM_ROWS, for which `percent` is a number of rows.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_counted: bool,
}

/// A join with its right side.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Join {
    pub kind: JoinKind,
    pub right: Source,
    pub condition: JoinCondition,
}

/// Which rows a join matches.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum JoinCondition {
    Cross,
    On(Expr),
    /// Also NATURAL. The item has the merged columns.
    Using(Arc<Item>, Vec<Merged>),
}

/// A column of USING.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Merged {
    pub sides: [ColumnRef; 2],
    pub condition: Expr,
    pub value: Expr,
}

/// FOR UPDATE and its like.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LockClause {
    pub strength: RowLockStrength,
    /// Those that OF names; none: all.
    pub tables: Vec<ItemId>,
    pub policy: LockPolicy,
}

impl Item {
    /// The position of a column.
    pub fn position(&self, number: i16) -> Option<usize> {
        self.columns.iter().position(|column| column.number == number)
    }
}

impl Query {
    /// The SELECT, if the body is one.
    pub fn as_select(&self) -> Option<&Select> {
        if let Body::Select(select) = &self.body { Some(select) } else { None }
    }

    /// The RETURNING clause of a change, which may be empty.
    pub fn returning(&self) -> Option<&Returning> {
        match &self.body {
            Body::Insert(insert) => Some(&insert.returning),
            Body::Update(update) => Some(&update.returning),
            Body::Delete(delete) => Some(&delete.returning),
            Body::Merge(merge) => Some(&merge.returning),
            Body::Select(_) | Body::Values(..) | Body::SetOperations { .. } => None,
        }
    }

    /// Removes that clause.
    pub fn clear_returning(&mut self) {
        let list = match &mut self.body {
            Body::Insert(insert) => &mut insert.returning,
            Body::Update(update) => &mut update.returning,
            Body::Delete(delete) => &mut delete.returning,
            Body::Merge(merge) => &mut merge.returning,
            Body::Select(_) | Body::Values(..) | Body::SetOperations { .. } => return,
        };
        *list = Returning::default();
    }

    /// What it changes.
    pub fn target(&self) -> Option<&Target> {
        match &self.body {
            Body::Insert(insert) => Some(&insert.target),
            Body::Update(update) => Some(&update.target),
            Body::Delete(delete) => Some(&delete.target),
            Body::Merge(merge) => Some(&merge.target),
            Body::Select(_) | Body::Values(..) | Body::SetOperations { .. } => None,
        }
    }

    /// Whether it is INSERT, UPDATE, DELETE or MERGE.
    pub fn is_dml(&self) -> bool {
        self.returning().is_some()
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

    /// The names and types of the result's columns.
    pub fn columns(&self) -> Vec<(&str, SqlType)> {
        let outputs = match &self.body {
            Body::Values(item, _) => {
                return item.columns.iter().map(|it| (&*it.name, it.ty)).collect();
            }
            Body::SetOperations { first, types, .. } => {
                return first
                    .columns()
                    .into_iter()
                    .zip(types)
                    .map(|((name, _), ty)| (name, *ty))
                    .collect();
            }
            Body::Select(select) => select.outputs.as_slice(),
            _ => self.returning().map_or(&[][..], |list| &list.outputs),
        };
        outputs.iter().map(|it| (&*it.name, it.value.ty)).collect()
    }

    /// Where a column of the result is first written.
    pub fn column_span(&self, at: usize) -> Span {
        let value = match &self.body {
            Body::SetOperations { first, .. } => return first.column_span(at),
            Body::Select(select) => select.outputs.get(at).map(|output| &output.value),
            Body::Values(_, rows) => rows.first().and_then(|row| row.get(at)),
            _ => None,
        };
        value.map_or(Span::NONE, |value| value.span)
    }
}

impl Cte {
    /// How many columns its SEARCH and CYCLE clauses add.
    pub fn added_columns(&self) -> usize {
        usize::from(self.search.is_some()) + 2 * usize::from(self.cycle.is_some())
    }
}

impl FromItem {
    /// Its sources, from left to right, without those of joins in parentheses.
    pub fn sources(&self) -> impl Iterator<Item = &Source> {
        std::iter::once(&self.first).chain(self.joins.iter().map(|join| &join.right))
    }
}

impl LockClause {
    /// Whether it locks the rows of an item.
    pub fn covers(&self, item: ItemId) -> bool {
        self.tables.is_empty() || self.tables.contains(&item)
    }
}
