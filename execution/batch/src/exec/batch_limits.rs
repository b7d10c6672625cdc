//! Batches are limited in bytes, not only in rows.
//!
//! DataFusion's operators fill batches of 8,192 rows whatever these take, and read that number
//! once, when they start. So each operator that may meet wide rows is replaced by a
//! [`LimitedExec`], which runs a copy of it over inputs that it has prepared, and splits its output
//! into slices:
//!
//! | operator | how its batches stay small |
//! | --- | --- |
//! | any with expressions | its input is sliced by what the expressions make of a sample (`widening`) |
//! | projection of distances | likewise, and a few slices are computed at once (`distances`) |
//! | filter, repartition | they do not coalesce; that is done after them, by bytes |
//! | sort | starts again with smaller batches when its input proves wide (`blocking`) |
//! | aggregate, merge | start with the batch size that their first input suggests |
//! | window | runs for some partitions at a time, and its rows are reserved (`windows`) |
//! | join | probes with a batch size that follows the widest rows on both sides (`joins`) |
//! | unnest | its input is sliced by the size of the output, long lists too (`unnest`) |
//!
//! Operators whose rows are narrow by their types stay as they are. The rule runs last: other rules
//! and the plan codec never meet a [`LimitedExec`].

mod blocking;
mod distances;
mod input;
mod joins;
mod streams;
mod unnest;
mod widening;
mod windows;

use std::cell::OnceCell;
use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec};
use datafusion::physical_plan::metrics::{
    ExecutionPlanMetricsSet, MetricBuilder, MetricValue, MetricsSet,
};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use functions::rewrite::Rewrite;
use futures::TryStreamExt;
use parking_lot::Mutex;

use crate::memory;
use crate::memory::batch_sizes::{is_narrow, slices};
use input::InputExec;
use streams::{coalesced, compact, flat_map_batches, sliced, stream};
use widening::Widening;

type Plan = Arc<dyn ExecutionPlan>;

/// Replaces each operator that needs one with a [`LimitedExec`].
#[derive(Debug)]
pub(crate) struct LimitBatches;

impl PhysicalOptimizerRule for LimitBatches {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        limit_batches(plan)
    }

    fn name(&self) -> &str {
        "limit_batches"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// What [`LimitBatches`] does, for a fragment.
pub(crate) fn limit_batches(plan: Plan) -> Result<Plan> {
    let limited = plan.rewrite_up(|node| {
        Ok(match Kind::of(&node) {
            Some(kind) => Transformed::yes(Arc::new(LimitedExec::new(node, kind)) as Plan),
            None => Transformed::no(node),
        })
    });
    Ok(limited?.data)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Projection,
    Filter,
    Repartition,
    Aggregate,
    Sort,
    Merge,
    Window,
    Join,
    Unnest,
}

impl Kind {
    /// `None`: the operator stays as it is.
    fn of(plan: &Plan) -> Option<Self> {
        let has_wide_input = || plan.children().iter().any(|child| !is_narrow(&child.schema()));
        let (kind, is_needed) = if plan.is::<ProjectionExec>() {
            (Self::Projection, widening::may_widen(plan))
        } else if plan.is::<FilterExec>() {
            (Self::Filter, !is_narrow(&plan.schema()) || widening::may_widen(plan))
        } else if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
            // One that keeps an order merges, and reserves the batches that it holds for that.
            (Self::Repartition, !repartition.preserve_order() && has_wide_input())
        } else if plan.is::<AggregateExec>() {
            (Self::Aggregate, !is_narrow(&plan.schema()) || widening::may_widen(plan))
        } else if plan.is::<SortExec>() {
            (Self::Sort, true)
        } else if plan.is::<SortPreservingMergeExec>() {
            (
                Self::Merge,
                has_wide_input()
                    && plan.fetch().is_none_or(|fetch| fetch > blocking::MEASURED_ROWS),
            )
        } else if plan.is::<HashJoinExec>() || plan.is::<CrossJoinExec>() {
            (Self::Join, has_wide_input())
        } else if plan.is::<NestedLoopJoinExec>() {
            (Self::Join, true)
        } else if plan.is::<WindowAggExec>() || plan.is::<BoundedWindowAggExec>() {
            (Self::Window, true)
        } else {
            (Self::Unnest, plan.is::<UnnestExec>())
        };
        is_needed.then_some(kind)
    }
}

/// Stands for an operator, with its name, inputs and properties.
#[derive(Debug)]
pub(crate) struct LimitedExec {
    operator: Arc<Operator>,
    kind: Kind,
    /// The copy that all output partitions run, of an operator in which they share state.
    shared_repartition: Mutex<Option<Plan>>,
    shared_join: Mutex<Option<Arc<joins::Join>>>,
}

/// The operator whose copies run.
#[derive(Debug)]
struct Operator {
    plan: Plan,
    metrics: ExecutionPlanMetricsSet,
}

impl Operator {
    /// One partition of the only input, in slices that the operator's expressions do not make too
    /// large.
    fn input(
        &self,
        partition: usize,
        task: &Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let input = self.plan.children()[0].execute(partition, Arc::clone(task))?;
        let (plan, constants, widening) =
            (Arc::clone(&self.plan), widening::constants(&self.plan), OnceCell::new());
        Ok(flat_map_batches(input, move |batch| {
            let widening = || widening.get_or_init(|| Widening::new(&plan));
            let (bytes_max, rows_max) = widening::limits(&batch, &constants, widening);
            slices(batch, bytes_max, rows_max).map(Ok)
        }))
    }

    /// A copy whose only input has these partitions.
    fn over(
        &self,
        inputs: impl IntoIterator<Item = (usize, SendableRecordBatchStream)>,
    ) -> Result<Plan> {
        let input = Arc::new(InputExec::new(Arc::clone(self.plan.children()[0].properties())));
        inputs.into_iter().for_each(|(partition, rows)| input.put(partition, rows));
        replace_children_if_necessary(Arc::clone(&self.plan), vec![input as Plan])
    }

    /// Starts a partition of a copy, whose time counts as the operator's.
    fn start(
        &self,
        copy: &Plan,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let rows = copy.execute(partition, task)?;
        for metric in copy.metrics().unwrap_or_default().iter() {
            if metric.partition() == Some(partition)
                && matches!(metric.value(), MetricValue::ElapsedCompute(_))
            {
                self.metrics.register(Arc::clone(metric));
            }
        }
        Ok(rows)
    }

    /// Starts a copy over one partition of the only input.
    fn start_over(
        &self,
        input: SendableRecordBatchStream,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.start(&self.over([(partition, input)])?, partition, task)
    }
}

/// The task with another number of rows for a batch.
fn with_batch_rows(task: &Arc<TaskContext>, rows: usize) -> Arc<TaskContext> {
    if rows >= task.session_config().batch_size() {
        return Arc::clone(task);
    }
    Arc::new(memory::task(
        task.session_config().clone().with_batch_size(rows.max(1)),
        task.runtime_env(),
    ))
}

/// What a slot holds; the first caller makes it.
fn shared<T: Clone>(slot: &Mutex<Option<T>>, make: impl FnOnce() -> Result<T>) -> Result<T> {
    let mut slot = slot.lock();
    match &*slot {
        Some(made) => Ok(made.clone()),
        None => Ok(slot.insert(make()?).clone()),
    }
}

impl LimitedExec {
    fn new(plan: Plan, kind: Kind) -> Self {
        let operator = Arc::new(Operator { plan, metrics: ExecutionPlanMetricsSet::new() });
        Self { operator, kind, shared_repartition: Mutex::default(), shared_join: Mutex::default() }
    }

    /// The operator that a node of a plan stands for: itself, unless it is one of these.
    pub(crate) fn operator_of(plan: &Plan) -> &Plan {
        plan.downcast_ref::<Self>().map_or(plan, |limited| &limited.operator.plan)
    }

    fn filter(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let mut copy = self.operator.over([(partition, self.operator.input(partition, &task)?)])?;
        // With batches of one row as its goal, an operator passes each batch on as it is.
        if let Some(filter) = copy.downcast_ref::<FilterExec>() {
            copy = Arc::new(filter.with_batch_size(1)?);
        }
        let rows = task.session_config().batch_size();
        Ok(coalesced(self.operator.start(&copy, partition, task)?, rows))
    }

    fn repartition(
        &self,
        partition: usize,
        task: &Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let copy = shared(&self.shared_repartition, || {
            let partitions =
                0..self.operator.plan.children()[0].output_partitioning().partition_count();
            let inputs = partitions.map(|at| Ok((at, self.operator.input(at, task)?)));
            self.operator.over(inputs.collect::<Result<Vec<_>>>()?)
        })?;
        Ok(coalesced(
            self.operator.start(&copy, partition, with_batch_rows(task, 1))?,
            task.session_config().batch_size(),
        ))
    }
}

impl DisplayAs for LimitedExec {
    fn fmt_as(&self, format: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.operator.plan.fmt_as(format, f)
    }
}

impl ExecutionPlan for LimitedExec {
    fn name(&self) -> &str {
        self.operator.plan.name()
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.operator.plan.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        self.operator.plan.children()
    }

    fn apply_expressions(
        &self,
        visit: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        self.operator.plan.apply_expressions(visit)
    }

    fn with_new_children(self: Arc<Self>, children: Vec<Plan>) -> Result<Plan> {
        Ok(Arc::new(Self::new(
            replace_children_if_necessary(Arc::clone(&self.operator.plan), children)?,
            self.kind,
        )))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.operator.metrics.clone_inner())
    }

    fn execute(
        &self,
        partition: usize,
        task: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let operator = &self.operator;
        let input = || operator.input(partition, &task);
        let output = match self.kind {
            Kind::Projection => match distances::expressions(&operator.plan) {
                Some(expressions) => distances::project(&operator.plan, expressions, input()?),
                None => operator.start_over(input()?, partition, task)?,
            },
            Kind::Filter => self.filter(partition, task)?,
            Kind::Repartition => self.repartition(partition, &task)?,
            Kind::Aggregate => blocking::aggregate(operator, input()?, partition, task)?,
            Kind::Sort => blocking::sort(operator, compact(input()?), partition, task),
            Kind::Merge => blocking::merge(operator, task)?,
            Kind::Window => windows::window(operator, compact(input()?), partition, task)?,
            Kind::Join => joins::join(operator, &self.shared_join, partition, &task)?,
            Kind::Unnest => operator.start_over(
                unnest::sliced_input(&operator.plan, input()?),
                partition,
                task,
            )?,
        };
        let rows = MetricBuilder::new(&operator.metrics).output_rows(partition);
        Ok(stream(
            self.schema(),
            sliced(output).inspect_ok(move |batch| rows.add(batch.num_rows())),
        ))
    }
}
