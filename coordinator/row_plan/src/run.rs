//! One attempt at a plan, within a budget.
//!
//! `frame` has the rows between steps and computes expressions over them. `read` makes the lookups
//! of a read and the columns of its rows, and `fetch` calls the groups. `system` reads system
//! relations. `joins` has the steps that multiply rows, and `groups` those that look at the rows of
//! a seed together.

mod fetch;
mod frame;
mod groups;
mod joins;
mod read;
mod system;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::{RecordBatch, RecordBatchOptions};
use arrow::error::ArrowError;
use bytes::Bytes;
use common::datum::Datum;
use common::error::Report;
use common::ids::{GroupId, Oid, PartitionId};
use common::types::SqlType;
use datafusion::common::ScalarValue;
use datafusion::common::config::ConfigOptions;
use datafusion::error::DataFusionError;
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;
use query::context::{Reader, StatementContext};
use query::memory::{Reservation, batch_bytes};
use types::format_settings::TimeZone;

use self::frame::{Frame, Rows};
use crate::planner::only_read;
use crate::steps::{Pipeline, RowPlan, Stage, Step};

/// An attempt may make so many batches of bytes.
const BATCHES_MAX: usize = 8;
/// So many of them are not reserved.
const UNRESERVED_BYTES: usize = 256 << 10;

/// What one execution of a statement brings.
pub struct Execution<'a> {
    /// At [`ReadAt::Newest`](rpc::worker_api::ReadAt::Newest) a plan may make one call.
    pub reader: Reader<'a>,
    /// The plan that the row plan was made of, with this execution's rows in its tables in memory.
    pub bound: &'a LogicalPlan,
    pub types: &'a [SqlType],
    pub parameters: &'a [Datum],
    /// For functions that read the clock, the settings or the catalog.
    pub session: Option<Arc<ConfigOptions>>,
    /// For system relations.
    pub statement: Option<&'a StatementContext>,
    pub zone: TimeZone,
    /// Whether [`Output::Stored`] will do.
    pub may_store: bool,
    /// The plan is not given up for being slower than DataFusion's.
    pub is_forced: bool,
    /// Whether the plan is returned as text.
    pub explains: bool,
    /// Nothing volatile is computed, and the result is without meaning.
    pub is_trial: bool,
}

/// The rows of a plan.
pub enum Output {
    Batch(RecordBatch),
    /// Stored rows of these types, and the positions of the result's columns in them.
    Stored {
        types: Arc<[SqlType]>,
        missing: Arc<[Datum]>,
        outputs: Arc<[usize]>,
        rows: Vec<Bytes>,
    },
}

/// Why an attempt has ended without rows.
#[derive(Debug)]
pub(crate) enum Stop {
    /// It has used its budget.
    TooLarge,
    /// The plan cannot serve this execution.
    Unsuited,
    NeedsSnapshot,
    /// An expression has failed.
    Computing(Box<Report>),
    /// A group has not answered, or has refused.
    Failed(Box<Report>),
}

impl From<DataFusionError> for Stop {
    fn from(error: DataFusionError) -> Self {
        Self::Computing(Box::new(query::errors::report(&error)))
    }
}

impl From<ArrowError> for Stop {
    fn from(error: ArrowError) -> Self {
        DataFusionError::from(error).into()
    }
}

impl From<common::row::RowError> for Stop {
    fn from(error: common::row::RowError) -> Self {
        Self::Computing(Box::new(common::error::SqlError::report(&error)))
    }
}

/// What a stage has done, for EXPLAIN.
#[derive(Clone, Debug, Default)]
pub(crate) struct StageTrace {
    /// `None`: no row has come to it.
    pub(crate) rows: Option<usize>,
    /// Of each of its paths.
    pub(crate) partitions: Vec<BTreeSet<(GroupId, PartitionId)>>,
}

/// How many rows the read that stops early gives for each seed, and the seeds for which it may have
/// more.
struct EarlyStop {
    rows: usize,
    truncated: Vec<u32>,
}

pub(crate) struct Run<'a> {
    plan: &'a RowPlan,
    execution: &'a Execution<'a>,
    /// Rows that may still be read or joined; a seek counts too.
    pub(crate) rows_left: usize,
    bytes: usize,
    memory: Option<Reservation>,
    has_called: bool,
    /// Something volatile was computed: the plan cannot be given up any more.
    pub(crate) has_effects: bool,
    scalars: Vec<Option<ScalarValue>>,
    /// An index that is not fresh, or that has too many entries for one lookup.
    pub(crate) refused_index: Option<Oid>,
    pub(crate) trace: Option<Vec<StageTrace>>,
}

impl<'a> Run<'a> {
    pub(crate) fn new(plan: &'a RowPlan, execution: &'a Execution<'a>, budget: usize) -> Self {
        Self {
            plan,
            execution,
            rows_left: budget,
            bytes: 0,
            memory: None,
            has_called: false,
            has_effects: false,
            scalars: Vec::new(),
            refused_index: None,
            trace: execution.explains.then(|| vec![StageTrace::default(); plan.stages]),
        }
    }

    pub(crate) async fn output(&mut self) -> Result<Output, Stop> {
        let (plan, seed) = (self.plan, Frame::default());
        if let Some(outputs) = plan.stored.as_ref().filter(|_| self.execution.may_store)
            && let Some((stage, read, limit)) = only_read(&plan.root.body)
        {
            let (skip, end) =
                limit.map(|limit| self.window(limit)).transpose()?.unwrap_or((0, None));
            let rows = self.stored_rows(stage, read, skip, end, &seed).await?;
            self.traced(&plan.root.body[0], rows.len());
            return Ok(Output::Stored {
                types: Arc::clone(&read.row_types),
                missing: Arc::clone(&read.missing),
                outputs: Arc::clone(outputs),
                rows,
            });
        }
        let seed = Frame::unit(1);
        let frame = self.pipeline(&plan.root.body, &seed, None).await?;
        let rows = Rows { frame: &frame, seeds: &seed };
        let columns = plan
            .root
            .outputs
            .iter()
            .map(|output| self.evaluate(output, rows))
            .collect::<Result<_, _>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(frame.len()));
        Ok(Output::Batch(RecordBatch::try_new_with_options(
            Arc::clone(&plan.schema),
            columns,
            &options,
        )?))
    }

    fn pipeline<'s>(
        &'s mut self,
        stages: &'s Pipeline,
        seeds: &'s Frame,
        mut early: Option<&'s mut EarlyStop>,
    ) -> BoxFuture<'s, Result<Frame, Stop>> {
        Box::pin(async move {
            let mut frame = Frame::unit(seeds.len());
            for stage in stages {
                common::interrupt::check();
                let rows = Rows { frame: &frame, seeds };
                frame = match &stage.step {
                    Step::Aggregate { keys, calls } => self.aggregate(keys, calls, rows)?,
                    _ if frame.len() == 0 => continue,
                    Step::Read(read) => {
                        self.read(
                            stage,
                            read,
                            rows,
                            early.as_deref_mut().filter(|_| read.stops_early),
                        )
                        .await?
                    }
                    Step::System(read) => Box::pin(self.system(stage, read, rows)).await?,
                    Step::Apply(apply) => self.apply(stage, apply, rows).await?,
                    Step::Limit(limit) => self.limit(limit, seeds).await?,
                    Step::Union { branches, slots } => self.union(branches, slots, seeds).await?,
                    Step::Recursion(recursion) => self.recursion(recursion, seeds).await?,
                    Step::Filter(condition) => self.filter(stage, condition, rows)?,
                    Step::Compute(values) => self.compute(values, rows)?,
                    Step::Sort(keys) => self.sort(stage, keys, rows)?,
                    Step::Number { keys, partition, slot } => {
                        self.number(stage, keys, (*partition, *slot), rows)?
                    }
                    Step::Values { rows: values, slots } => {
                        self.values(stage, values, slots, rows)?
                    }
                    Step::Given { name, slots } => self.given(stage, name, slots, rows)?,
                    Step::Unnest { lists, keeps_empty } => {
                        self.unnest(stage, lists, *keeps_empty, rows)?
                    }
                };
                frame.columns.retain(|(slot, _)| stage.live.binary_search(slot).is_ok());
                self.traced(stage, frame.len());
            }
            Ok(frame)
        })
    }

    fn traced(&mut self, stage: &Stage, rows: usize) {
        if let Some(trace) = &mut self.trace {
            trace[stage.number].rows = Some(rows);
        }
    }

    fn spend(&mut self, rows: usize) -> Result<(), Stop> {
        self.rows_left = self.rows_left.checked_sub(rows).ok_or(Stop::TooLarge)?;
        Ok(())
    }

    fn bytes_left(&self) -> usize {
        (BATCHES_MAX * batch_bytes()).saturating_sub(self.bytes)
    }

    /// Counts memory that is about to be taken. None is given back before the attempt ends.
    fn hold(&mut self, bytes: usize) -> Result<(), Stop> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes <= UNRESERVED_BYTES {
            return Ok(());
        }
        if self.bytes_left() == 0 && !self.has_effects {
            return Err(Stop::Unsuited);
        }
        let memory = self.memory.get_or_insert_with(|| Reservation::new("a row plan"));
        memory.resize(self.bytes).map_err(|report| Stop::Computing(Box::new(report)))
    }
}
