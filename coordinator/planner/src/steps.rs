//! A row plan as it runs.
//!
//! A pipeline begins with one row for each of its *seeds*, the rows of the pipeline around it; at
//! the top there is one seed. Each step makes other rows of those before it, and each row remembers
//! its seed. Aggregates, sorts and limits take the rows of each seed by themselves. So a subquery
//! runs once for all rows that ask. Rows pass every step in the order of their seeds.

use std::sync::{Arc, OnceLock};

use arrow::datatypes::SchemaRef;
use catalog::objects::Table;
use common::datum::Datum;
use common::ids::Oid;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, LogicalPlan};
use datafusion::physical_expr::aggregate::AggregateFunctionExpr;
use datafusion::physical_expr::window::WindowExpr;
use logical::relation::{SystemItem, TableItem};
use logical::slots::{Slot, Slots};

use crate::access::estimate::ReadId;
use crate::access::nearest::NearestIndex;
use crate::access::paths::{Bounds, Order, Sorted};
use crate::access::probes::Equality;
use crate::access::restriction::Restriction;
use crate::access::structures::Structure;
use crate::access::terms::Test;
use crate::expression::Expression;
use crate::listed::ListedColumn;
use crate::operand::Operand;

/// The columns of a stored row that a result shows.
#[derive(Debug)]
pub struct StoredColumns {
    /// Of the stored row.
    pub types: Box<[SqlType]>,
    /// What columns read as that a row is too short to have.
    pub missing: Arc<[Datum]>,
    /// For each column of the result, its position in the stored row.
    pub outputs: Box<[usize]>,
}

/// A plan.
#[derive(Debug)]
pub(crate) struct RowPlan {
    pub(crate) root: Branch,
    pub(crate) slots: Slots,
    pub(crate) schema: SchemaRef,
    /// For a result that is nothing but columns of one read.
    pub(crate) stored: Option<Arc<StoredColumns>>,
    /// EXPLAIN shows no estimates, which could reveal rows that a policy or a view hides.
    pub(crate) has_barriers: bool,
    /// See [`crate::Plan::is_paced`].
    pub(crate) is_paced: bool,
    pub(crate) stages: usize,
}

impl RowPlan {
    /// Calls `visit` once for each stage, but for those of [exact plans](Limit::exact).
    pub(crate) fn for_each_stage<'p>(&'p self, visit: impl FnMut(&'p Stage)) {
        self.walk(false, visit)
    }

    pub(crate) fn walk<'p>(&'p self, with_exact: bool, mut visit: impl FnMut(&'p Stage)) {
        let (mut open, mut is_seen) = (vec![&self.root.body], vec![false; self.stages]);
        while let Some(pipeline) = open.pop() {
            for stage in
                pipeline.iter().filter(|it| !std::mem::replace(&mut is_seen[it.number], true))
            {
                visit(stage);
                match &stage.step {
                    Step::Apply(apply) => open.push(&apply.body),
                    Step::Subquery(subquery) => open.push(&subquery.query.body),
                    Step::Hash(hash) => open.push(&hash.rows.body),
                    Step::Shared(scan) => open.push(&scan.rows.body),
                    Step::Limit(limit) => {
                        open.extend(limit.exact.iter().filter(|_| with_exact).chain([&limit.body]))
                    }
                    Step::Append(append) => {
                        open.extend(append.branches.iter().map(|one| &one.body))
                    }
                    Step::Recursion(both) => open.extend([&both.start.body, &both.step.body]),
                    _ => {}
                }
            }
        }
    }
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
    /// The estimated rows for each seed.
    pub(crate) rows: f64,
}

impl Stage {
    pub(crate) fn is_live(&self, slot: Slot) -> bool {
        self.live.binary_search(&slot).is_ok()
    }
}

#[derive(Debug)]
pub(crate) enum Step {
    /// Each row with each of the table's rows that it looks up.
    Read(Box<Read>),
    System(Box<SystemRead>),
    Filter(Expression),
    Batch(Box<BatchRead>),
    Compute(Vec<(Slot, Expression)>),
    Call(Box<FunctionCall>),
    /// Passes rows on singly, so that each has gone through the next steps before another starts.
    OneByOne,
    Apply(Box<Apply>),
    Subquery(Box<Subquery>),
    Hash(Box<HashJoin>),
    /// Rows with equal keys arrive together.
    Aggregate {
        keys: Vec<Slot>,
        calls: Vec<Call>,
    },
    /// Rows arrive in the order of the first `presorted` keys.
    Sort {
        keys: Vec<SortKey>,
        presorted: usize,
    },
    Window(Box<Window>),
    /// Each row with each of these.
    Values {
        rows: Vec<Vec<Expression>>,
        slots: Vec<Slot>,
        columns: Vec<ListedColumn>,
    },
    Given {
        name: String,
        slots: Vec<Slot>,
    },
    Shared(Box<SharedScan>),
    Unnest {
        lists: Vec<(Slot, Expression)>,
        keeps_empty: bool,
    },
    // These begin a pipeline.
    Limit(Box<Limit>),
    Append(Box<Append>),
    Recursion(Box<Recursion>),
}

#[derive(Debug)]
pub(crate) struct Read {
    pub(crate) item: TableItem,
    pub(crate) row_types: Arc<[SqlType]>,
    pub(crate) missing: Arc<[Datum]>,
    /// The rows of all of them, each once.
    pub(crate) paths: Vec<Path>,
    /// The whole table, if it can stand in for a path that cannot serve some values.
    pub(crate) scan: Option<Path>,
    pub(crate) id: ReadId,
    /// The estimated rows for each row that asks.
    pub(crate) rows: f64,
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
    pub(crate) nearest: Option<NearestRead>,
}

/// Orders the rows of a read's only path by their distance from a value.
#[derive(Debug)]
pub(crate) struct NearestRead {
    pub(crate) by: NearestIndex,
    pub(crate) target: Operand,
    /// See [`rpc::reads::Nearest::width`].
    pub(crate) width: usize,
    /// The ranked rows after which the exact plan is cheaper, and those that the session allows.
    pub(crate) budget: usize,
    pub(crate) rows_max: usize,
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
    /// All its bounds are whole keys of the table.
    pub(crate) is_by_key: bool,
    /// Its values depend on the row that asks.
    pub(crate) is_correlated: bool,
}

impl Path {
    /// Whether it has all rows of its table.
    pub(crate) fn is_whole(&self) -> bool {
        self.structure.predicate.is_empty() && self.alternatives.iter().any(Bounds::is_empty)
    }
}

/// Each row with each row of a subtree that the batch executor runs.
#[derive(Debug)]
pub(crate) struct BatchRead {
    pub(crate) plan: Arc<LogicalPlan>,
    /// Its slots, each with its column of the plan.
    pub(crate) columns: Vec<(Slot, Expr)>,
    /// The slots whose values in the row that asks are parameters of the plan.
    pub(crate) uses: Vec<Slot>,
    /// The plan after DataFusion's logical rules, if it is the same for all executions.
    pub(crate) optimised: OnceLock<LogicalPlan>,
}

/// The placeholder for one of [`BatchRead::uses`].
pub(crate) fn parameter_name(slot: Slot) -> String {
    format!("$slot{slot}")
}

/// A call that must be awaited: of a user-defined function, of one that waits, or of the check of a
/// domain that has user-defined functions.
#[derive(Debug)]
pub(crate) struct FunctionCall {
    pub(crate) slot: Slot,
    /// An [`Expr::ScalarFunction`].
    pub(crate) call: Expr,
    pub(crate) args: Vec<Expression>,
    /// The other rows get NULL.
    pub(crate) guard: Option<Expression>,
    pub(crate) is_volatile: bool,
}

/// Each row with each row of a pipeline whose seed it is.
#[derive(Debug)]
pub(crate) struct Apply {
    /// A row for which the body has none is joined with NULLs.
    pub(crate) is_left: bool,
    pub(crate) body: Pipeline,
    /// The slots of the rows that the body needs.
    pub(crate) uses: Vec<Slot>,
    /// The slots of the body that are joined to the rows.
    pub(crate) gives: Vec<Slot>,
}

/// One more value for each row, from a pipeline whose seed it is.
#[derive(Debug)]
pub(crate) struct Subquery {
    pub(crate) slot: Slot,
    /// The slot by which the logical form knows it.
    pub(crate) name: Slot,
    /// Without an output, its value is whether there is a row. An uncorrelated one is shared.
    pub(crate) query: Arc<Branch>,
    /// The other rows get NULL.
    pub(crate) guard: Option<Expression>,
    /// The slots of the rows that the body needs. It runs once for each of their values, unless it
    /// is volatile.
    pub(crate) uses: Vec<Slot>,
    pub(crate) is_volatile: bool,
}

/// Each row with the rows that have equal keys, of a pipeline that runs once in an execution.
#[derive(Debug)]
pub(crate) struct HashJoin {
    pub(crate) rows: Arc<Branch>,
    pub(crate) keys: Vec<HashKey>,
    pub(crate) gives: Vec<Slot>,
    /// Other steps with the same number share the body's rows.
    pub(crate) shared: Option<Slot>,
    /// As [`Read::stops_early`].
    pub(crate) stops_early: bool,
}

#[derive(Debug)]
pub(crate) struct HashKey {
    pub(crate) outer: Expression,
    pub(crate) inner: Slot,
    pub(crate) nulls_are_equal: bool,
}

/// Each row with each row of a [shared query](logical::shared).
#[derive(Debug)]
pub(crate) struct SharedScan {
    pub(crate) id: Slot,
    pub(crate) rows: Arc<Branch>,
    /// One for each output.
    pub(crate) slots: Vec<Slot>,
    /// Other plans of the statement, or other runs of this one, may read the same rows.
    pub(crate) spans_plans: bool,
}

/// Window functions over rows that arrive by partition, and in order.
#[derive(Debug)]
pub(crate) struct Window {
    pub(crate) partition: Vec<Slot>,
    pub(crate) order: Vec<Slot>,
    /// The slots that get `row_number()`, which needs no other rows.
    pub(crate) numbers: Vec<Slot>,
    /// Over a batch of `inputs`.
    pub(crate) calls: Vec<(Slot, Arc<dyn WindowExpr>)>,
    pub(crate) inputs: Vec<Slot>,
    pub(crate) schema: SchemaRef,
    /// How many rows after a row's peers its values may depend on; `None`: the whole partition.
    pub(crate) lookahead: Option<usize>,
}

/// The rows of all branches, merged by `keys`.
#[derive(Debug)]
pub(crate) struct Append {
    pub(crate) branches: Vec<Branch>,
    pub(crate) slots: Vec<Slot>,
    pub(crate) keys: Vec<SortKey>,
    pub(crate) tree: Option<Pruning>,
}

/// Leaves out the partitions that cannot have rows for values which only the execution knows.
#[derive(Debug)]
pub(crate) struct Pruning {
    pub(crate) table: Arc<Table>,
    /// For each branch.
    pub(crate) members: Vec<Oid>,
    pub(crate) restrictions: Vec<Restriction>,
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
    pub(crate) slot: Slot,
    pub(crate) descending: bool,
    pub(crate) nulls_first: bool,
}

/// The first rows of each seed.
#[derive(Debug)]
pub(crate) struct Limit {
    pub(crate) body: Pipeline,
    /// For a body that [may miss rows](may_miss): the plan that runs instead if it has too few.
    pub(crate) exact: Option<Pipeline>,
    pub(crate) skip: Option<Expression>,
    pub(crate) fetch: Option<Expression>,
    /// It ends before the first row for which this does not hold.
    pub(crate) condition: Option<Expression>,
    /// About how many rows that leaves.
    pub(crate) expected: Option<usize>,
    pub(crate) seeding: Seeding,
}

/// How the body of a limit runs for several seeds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Seeding {
    /// For all at once and to its end, since stopping would save nothing.
    Together,
    /// For all at once over the first rows of its source, and again with more of them for the seeds
    /// that have too few.
    Probing,
    OneByOne,
}

#[derive(Debug)]
pub(crate) struct Recursion {
    pub(crate) start: Branch,
    /// Its seeds are the new rows.
    pub(crate) step: Branch,
    pub(crate) uses: Vec<Slot>,
    pub(crate) slots: Vec<Slot>,
    /// If present, the step has one seed for all new rows of a seed, with a list for each column.
    pub(crate) lists: Option<Vec<Slot>>,
    /// The second half of the columns identifies equal rows.
    pub(crate) is_distinct: bool,
}

/// Whether the first rows of a pipeline come from the first rows of its source.
pub(crate) fn may_probe(stages: &[Stage]) -> bool {
    let source = stages.iter().enumerate().find_map(|(at, stage)| match &stage.step {
        Step::Read(read) if read.stops_early => Some((at, read.order)),
        Step::Hash(hash) if hash.stops_early => Some((at, Default::default())),
        _ => None,
    });
    source.is_some_and(|(at, order)| {
        stages[at + 1..].iter().all(|stage| match &stage.step {
            Step::Sort { presorted, .. } => {
                order.sorted == Sorted::Partly && *presorted == order.keys
            }
            Step::Aggregate { .. } | Step::Window(_) => false,
            _ => true,
        })
    })
}

/// Whether a pipeline calls a function that is awaited.
pub(crate) fn has_call(stages: &[Stage]) -> bool {
    stages.iter().any(|stage| match &stage.step {
        Step::Call(_) => true,
        Step::Apply(apply) => has_call(&apply.body),
        Step::Subquery(subquery) => has_call(&subquery.query.body),
        Step::Limit(limit) => has_call(&limit.body),
        Step::Append(append) => append.branches.iter().any(|branch| has_call(&branch.body)),
        _ => false,
    })
}

/// Whether a pipeline reads a vector index, other than under a limit of its own.
pub(crate) fn may_miss(stages: &[Stage]) -> bool {
    stages.iter().any(|stage| match &stage.step {
        Step::Read(read) => read.nearest.is_some(),
        Step::Apply(apply) => may_miss(&apply.body),
        Step::Hash(hash) => hash.shared.is_none() && may_miss(&hash.rows.body),
        Step::Append(append) => append.branches.iter().any(|branch| may_miss(&branch.body)),
        _ => false,
    })
}
