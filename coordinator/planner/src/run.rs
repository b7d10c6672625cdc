//! The row executor. Rows are pulled through a plan in frames of bounded size.
//!
//! All state of an execution is in a [`Running`], which borrows nothing. So it can be put aside
//! between two batches, for as long as a client takes to read them.
//!
//! | module | subject |
//! | --- | --- |
//! | `cursor` | runs one pipeline |
//! | `frame`, `evaluate`, `product` | the rows between steps; expressions over them; rows paired with others |
//! | `read`, `lookups`, `fetch`, `decode` | a table: its pages, their keys, the calls to the groups, the columns |
//! | `nearest` | a table in the order of a vector index |
//! | `system`, `sources`, `batches` | system relations; VALUES and lists; the batch executor |
//! | `shared` | given rows, and those of queries that run once for all their readers |
//! | `apply`, `hash`, `append` | subqueries and nested loops; hash joins; unions and recursion |
//! | `sort`, `aggregate`, `window`, `limit` | the steps that look at the rows of a seed together |
//! | `few` | a first attempt over single values, for plans of few rows |
//! | `calls` | functions that must be awaited |

mod aggregate;
mod append;
mod apply;
mod batches;
mod calls;
mod cursor;
mod decode;
mod evaluate;
mod fetch;
pub(crate) mod few;
mod few_rows;
mod frame;
mod hash;
mod limit;
mod lookups;
mod nearest;
mod product;
mod read;
pub(crate) mod shared;
mod sort;
mod sources;
mod system;
mod window;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use arrow::compute::concat_batches;
use arrow::error::ArrowError;
use batch::context::{Reader, StatementContext};
use batch::memory::batch_bytes;
use batch::memory::batch_sizes::total_bytes;
use batch::planner::Planner;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{GroupId, Oid, PartitionId};
use datafusion::common::ScalarValue;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use datafusion::physical_plan::ExecutionPlan;
use functions::routines::Invocation;
use futures::future::BoxFuture;
use logical::LogicalQuery;
use logical::slots::Slot;
use rpc::worker_api::BatchStream;

use self::cursor::Cursor;
use self::frame::{FRAME_ROWS, Frame, Rows};
use crate::access::estimate::ReadId;
use crate::operand::Arguments;
use crate::planner::only_read;
use crate::steps::{RowPlan, Stage, Step, StoredColumns};

pub(crate) use self::batches::bound_plan;
pub use self::few_rows::FewRows;
pub(crate) use self::read::OVERRUN_FACTOR;

/// The operators of a subtree, and their rows.
pub type Started = (Arc<dyn ExecutionPlan>, BatchStream);

/// The batch executor, for the subtrees of one statement.
pub trait BatchExecutor: Sync {
    fn context(&self) -> &Arc<StatementContext>;

    fn planner(&self) -> &Planner;

    /// `None` if the statement has only one plan, which runs once.
    fn statement_rows(&self) -> Option<&shared::StatementRows>;

    /// Starts a plan without parameters.
    fn start(&self, plan: LogicalPlan) -> BoxFuture<'_, Result<Started, Report>>;
}

/// Runs user-defined functions in the statement's session.
pub trait Routines: Send + Sync {
    /// The result for each row of arguments; for a set, an array.
    fn call<'a>(
        &'a mut self,
        invocation: &'a Invocation,
        rows: Vec<Vec<Datum>>,
    ) -> BoxFuture<'a, Result<Vec<Datum>, Report>>;
}

/// What one execution of a statement brings.
pub struct Execution<'a> {
    /// At [`ReadAt::Newest`](rpc::worker_api::ReadAt::Newest) a plan may make one call.
    pub reader: Reader<'a>,
    /// The query that the row plan was made of, with this execution's given rows.
    pub bound: &'a LogicalQuery,
    pub arguments: Arguments<'a>,
    /// `None` for a statement that runs without a [`StatementContext`].
    pub batches: Option<&'a dyn BatchExecutor>,
}

/// The rows of a plan.
pub enum Output<'p> {
    Batch(RecordBatch),
    Few(FewRows<'p>),
    /// Stored rows, of which the result shows these columns.
    Stored(&'p Arc<StoredColumns>, Vec<Bytes>),
}

/// Why a step has no rows.
#[derive(Debug)]
pub enum Stop {
    /// It takes more than one call, and must be run again at a snapshot.
    NeedsSnapshot,
    /// It must be run again with [`Execution::batches`].
    NeedsContext,
    /// A call to a group has asked for too much at once.
    TooLarge,
    /// A key or an index cannot serve these values, or a worker does not know the call.
    Unsuited,
    /// A vector index has no more rows to give, and may have missed some.
    Exhausted,
    Failed(Report),
}

impl From<Report> for Stop {
    fn from(report: Report) -> Self {
        Self::Failed(report)
    }
}

impl From<DataFusionError> for Stop {
    fn from(error: DataFusionError) -> Self {
        batch::errors::report(&error).into()
    }
}

impl From<ArrowError> for Stop {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<common::row::RowError> for Stop {
    fn from(error: common::row::RowError) -> Self {
        common::error::SqlError::report(&error).into()
    }
}

impl Stop {
    /// The error of a statement that cannot begin again.
    pub fn report(self) -> Report {
        match self {
            Self::Failed(report) => report,
            Self::Unsuited => Report::unsupported(
                "a lookup of this value after a statement's first rows or effects",
            )
            .with_hint("SET partita.executor = batch runs it without lookups."),
            other => Report::internal(format!("a row plan has stopped: {other:?}")),
        }
    }
}

/// What a stage has done, for EXPLAIN.
#[derive(Clone, Debug, Default)]
pub(crate) struct StageTrace {
    /// `None`: no row has come to it.
    pub(crate) rows: Option<usize>,
    /// Of each of its paths.
    pub(crate) partitions: Vec<BTreeSet<(GroupId, PartitionId)>>,
    /// Of a subtree that the batch executor has run.
    pub(crate) operators: Option<Arc<dyn ExecutionPlan>>,
}

/// A read that has found far more rows for each lookup than was estimated.
#[derive(Clone, Copy)]
pub(crate) struct Overrun {
    pub(crate) read: ReadId,
    pub(crate) estimated: f64,
    pub(crate) rows: f64,
}

/// What all pipelines of an execution share.
#[derive(Default)]
pub(crate) struct Shared {
    has_called: bool,
    has_effects: bool,
    /// Rows that have passed a step since the task last let others run.
    work: usize,
    scalars: Vec<Option<ScalarValue>>,
    /// The values of the subqueries without outer references.
    subqueries: BTreeMap<Slot, ArrayRef>,
    hashed: BTreeMap<hash::TableId, hash::Built>,
    /// The shared queries that have begun, by their ids.
    queries: BTreeMap<Slot, shared::Progress>,
    /// The asynchronous indexes that were not fresh in time.
    lagging: BTreeSet<Oid>,
    pub(crate) overruns: Vec<Overrun>,
    pub(crate) trace: Option<Vec<StageTrace>>,
}

/// An execution of a plan.
pub struct Running {
    /// `None` before the first frame.
    root: Option<Box<Cursor>>,
    is_done: bool,
    pub(crate) shared: Shared,
}

/// The same while it is at work.
struct Run<'a> {
    plan: &'a RowPlan,
    execution: &'a Execution<'a>,
    routines: Option<&'a mut (dyn Routines + 'a)>,
    shared: &'a mut Shared,
}

impl Running {
    pub(crate) fn new(plan: &RowPlan, is_traced: bool) -> Self {
        let trace = is_traced.then(|| vec![StageTrace::default(); plan.stages]);
        Self { root: None, is_done: false, shared: Shared { trace, ..Shared::default() } }
    }

    /// Whether all rows have been returned.
    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// Whether something volatile was computed.
    pub fn has_effects(&self) -> bool {
        self.shared.has_effects
    }

    /// All rows as they are stored, if the plan is one read of a few.
    pub(crate) async fn stored<'p>(
        &mut self,
        plan: &'p RowPlan,
        execution: &Execution<'_>,
    ) -> Result<Option<Output<'p>>, Stop> {
        let Some((columns, (stage, read, limit))) =
            plan.stored.as_ref().zip(only_read(&plan.root.body))
        else {
            return Ok(None);
        };
        let mut run = Run { plan, execution, routines: None, shared: &mut self.shared };
        let (skip, end) = limit.map(|limit| run.counts(limit)).transpose()?.unwrap_or((0, None));
        let Some(rows) = run.stored_rows(stage, read, skip, end).await? else { return Ok(None) };
        limit.inspect(|_| run.traced(&plan.root.body[0], rows.len()));
        self.is_done = true;
        Ok(Some(Output::Stored(columns, rows)))
    }

    /// The next batch, which may be empty if it is the last.
    pub(crate) async fn next<'a>(
        &'a mut self,
        plan: &'a RowPlan,
        execution: &'a Execution<'a>,
        routines: Option<&'a mut (dyn Routines + 'a)>,
    ) -> Result<RecordBatch, Stop> {
        let mut run = Run { plan, execution, routines, shared: &mut self.shared };
        let root = self.root.get_or_insert_with(|| Box::new(Cursor::new(Frame::unit(1), None)));
        let (mut batches, mut count, mut bytes) = (Vec::new(), 0, 0);
        while count < FRAME_ROWS && (count == 0 || bytes < batch_bytes()) && !self.is_done {
            let frame = run.pull(&plan.root.body, root).await?;
            self.is_done = root.is_done(&plan.root.body);
            let Some(frame) = frame else { break };
            let rows = Rows { frame: &frame, seeds: &root.seeds };
            let columns = plan
                .root
                .outputs
                .iter()
                .map(|output| run.evaluate(output, rows))
                .collect::<Result<_, _>>()?;
            let options = RecordBatchOptions::new().with_row_count(Some(frame.len()));
            let batch =
                RecordBatch::try_new_with_options(Arc::clone(&plan.schema), columns, &options)?;
            if (self.is_done || plan.is_paced) && batches.is_empty() {
                return Ok(batch);
            }
            (count, bytes) = (count + frame.len(), bytes + total_bytes(&batch));
            batches.push(batch);
        }
        Ok(if batches.len() == 1 {
            batches.remove(0)
        } else {
            concat_batches(&plan.schema, &batches)?
        })
    }
}

/// The partitions of the reads whose keys are known without running a plan.
pub(crate) fn known_partitions(plan: &RowPlan, execution: &Execution<'_>) -> Vec<StageTrace> {
    let (mut shared, unit) = (Running::new(plan, true).shared, Frame::unit(1));
    let mut run = Run { plan, execution, routines: None, shared: &mut shared };
    plan.for_each_stage(|stage| {
        let Step::Read(read) = &stage.step else { return };
        for (at, path) in read.paths.iter().enumerate().filter(|(_, path)| !path.is_correlated) {
            if let Ok(found) = run.lookups(read, path, Rows { frame: &unit, seeds: &unit }) {
                run.trace_partitions(stage, at, &found.distinct);
            }
        }
    });
    shared.trace.unwrap_or_default()
}

impl<'a> Run<'a> {
    fn traced(&mut self, stage: &Stage, rows: usize) {
        if let Some(trace) = &mut self.shared.trace {
            *trace[stage.number].rows.get_or_insert(0) += rows;
        }
    }

    fn batches(&self) -> Result<&'a dyn BatchExecutor, Stop> {
        self.execution.batches.ok_or(Stop::NeedsContext)
    }
}
