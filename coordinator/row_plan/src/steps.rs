//! A row plan as it runs.
//!
//! A pipeline begins with one row for each of its *seeds*, the rows of the pipeline around it; at
//! the top there is one seed. Each step makes other rows of those before it, and each row remembers
//! its seed. Aggregates, sorts and limits take the rows of each seed by themselves. So a subquery
//! runs once for all rows that ask.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use catalog::objects::Table;
use common::datum::Datum;
use common::ids::RelationId;
use common::types::SqlType;
use datafusion::common::TableReference;
use datafusion::logical_expr::Expr;
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;

use crate::access::paths::{Bounds, Order};
use crate::access::probes::Equality;
use crate::access::structures::Structure;
use crate::access::terms::Test;
use crate::expression::Expression;
use crate::relation::{SystemItem, TableItem};
use crate::slots::{Slot, Slots};

/// A plan.
#[derive(Debug)]
pub(crate) struct RowPlan {
    pub(crate) root: Branch,
    pub(crate) slots: Slots,
    pub(crate) schema: SchemaRef,
    /// For a result that is nothing but columns of one read: their positions in the stored row.
    pub(crate) stored: Option<Arc<[usize]>>,
    /// The table of each read, and whether all of it is read.
    pub(crate) tables: Vec<(RelationId, bool)>,
    /// How many of its steps read system relations.
    pub(crate) system_reads: usize,
    /// It may make do with one call.
    pub(crate) may_call_once: bool,
    pub(crate) stages: usize,
}

pub(crate) type Pipeline = Vec<Stage>;

/// A pipeline with the columns that it gives.
#[derive(Debug)]
pub(crate) struct Branch {
    pub(crate) body: Pipeline,
    pub(crate) outputs: Vec<Expression>,
}

#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) step: Step,
    /// The slots that are used after it, in order.
    pub(crate) live: Vec<Slot>,
    /// Unique in the plan.
    pub(crate) number: usize,
}

#[derive(Debug)]
pub(crate) enum Step {
    /// Each row with each of the table's rows that it looks up.
    Read(Box<Read>),
    System(Box<SystemRead>),
    Filter(Expression),
    /// Volatile values are computed row by row.
    Compute(Vec<(Slot, Expression)>),
    Apply(Box<Apply>),
    Aggregate {
        keys: Vec<(Slot, Expression)>,
        calls: Vec<Call>,
    },
    Sort(Vec<SortKey>),
    /// Numbers the rows that are equal in the first `partition` keys, in the order of the others.
    Number {
        keys: Vec<SortKey>,
        partition: usize,
        slot: Slot,
    },
    /// Each row with each of these.
    Values {
        rows: Vec<Vec<Expression>>,
        slots: Vec<Slot>,
    },
    Given {
        name: TableReference,
        slots: Vec<Slot>,
    },
    Unnest {
        lists: Vec<(Slot, Expression)>,
        keeps_empty: bool,
    },
    // These begin a pipeline.
    Limit(Box<Limit>),
    Union {
        branches: Vec<Branch>,
        slots: Vec<Slot>,
    },
    Recursion(Box<Recursion>),
}

#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) item: TableItem,
    pub(crate) row_types: Arc<[SqlType]>,
    pub(crate) missing: Arc<[Datum]>,
    /// The rows of all of them, each once.
    pub(crate) paths: Vec<Path>,
    pub(crate) order: Order,
    /// The limit around its pipeline determines how many rows it reads. No more than one row of
    /// each seed comes to it.
    pub(crate) stops_early: bool,
    /// The conditions that it uses, for EXPLAIN.
    pub(crate) conditions: Vec<Expr>,
    /// The slots that it fills.
    pub(crate) gives: Vec<Slot>,
    /// For each of them where an index entry has it, if it has all.
    pub(crate) covered: Option<Vec<InEntry>>,
}

impl Read {
    pub(crate) fn table(&self) -> &Table {
        &self.item.table
    }
}

/// Each row with each of a system relation's rows that it finds.
#[derive(Debug)]
pub(crate) struct SystemRead {
    pub(crate) item: SystemItem,
    /// Any one of them finds all rows that are wanted.
    pub(crate) probes: Vec<Vec<Equality<Expression>>>,
    /// The conditions that they come from, for EXPLAIN.
    pub(crate) conditions: Vec<Expr>,
}

/// Where a value is in an index entry.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InEntry {
    Key(usize),
    Included(usize),
    TableKey(usize),
}

/// Some ranges of one structure. Tests name their values by position in `operands`.
#[derive(Debug)]
pub(crate) struct Path {
    pub(crate) structure: Arc<Structure>,
    pub(crate) alternatives: Vec<Bounds<Test<usize>>>,
    /// For a local index: the table's keys that are wanted.
    pub(crate) partitions: Option<Bounds<Test<usize>>>,
    pub(crate) operands: Vec<Operand>,
    /// Unless these hold, a partial index lacks rows.
    pub(crate) guards: Vec<Expression>,
    /// All its bounds are whole keys of the table.
    pub(crate) is_by_key: bool,
    /// Its values depend on the row that asks.
    pub(crate) is_correlated: bool,
}

#[derive(Debug)]
pub(crate) enum Operand {
    Constant(Datum),
    Parameter(usize),
    Computed(Expression, SqlType),
}

/// A pipeline for each row.
#[derive(Debug)]
pub(crate) struct Apply {
    pub(crate) kind: ApplyKind,
    pub(crate) body: Pipeline,
    /// The slots of the rows that the body needs. It runs once for each of their values.
    pub(crate) uses: Vec<Slot>,
    /// The slots of the body that are joined to the rows.
    pub(crate) gives: Vec<Slot>,
}

#[derive(Debug)]
pub(crate) enum ApplyKind {
    Inner,
    Left,
    /// An inner join with a body that needs nothing, by equal values of the rows and of the body.
    Hash(Vec<(Expression, Expression)>),
    Exists(Slot),
    Value(Slot, Expression),
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) slot: Slot,
    pub(crate) function: AggregateFunctionExpr,
    pub(crate) args: Vec<Expression>,
    pub(crate) filter: Option<Expression>,
}

#[derive(Debug)]
pub(crate) struct SortKey {
    pub(crate) value: Expression,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// Some rows of each seed. If a read of the body stops early, the body runs again with more of its
/// rows for the seeds that have too few.
#[derive(Debug)]
pub(crate) struct Limit {
    pub(crate) body: Pipeline,
    pub(crate) skip: Option<Expression>,
    pub(crate) fetch: Option<Expression>,
}

#[derive(Debug)]
pub(crate) struct Recursion {
    pub(crate) start: Branch,
    /// Its seeds are the new rows.
    pub(crate) step: Branch,
    pub(crate) uses: Vec<Slot>,
    pub(crate) slots: Vec<Slot>,
    /// The second half of the columns identifies equal rows.
    pub(crate) is_distinct: bool,
}
