//! Tells a large scan which keys a hash join above it has, so that it can leave out the other rows
//! before it decodes their columns.
//!
//! A join reads its build side first. [`CollectKeysExec`] notes the keys that pass, and publishes
//! them when the last has come. The scan looks for them before each read. Until then, or if they
//! never come, it gives all rows. The join still checks each one.
//!
//! Keys stay in their process: the rule runs on the coordinator's plan, and on each fragment where
//! that is executed.

use std::fmt;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNodeRecursion};
use datafusion::common::{JoinType, NullEquality};
use datafusion::config::ConfigOptions;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::joins::{HashJoinExec, PartitionMode};
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::recursive_query::RecursiveQueryExec;
use datafusion::physical_plan::repartition::RepartitionExec;
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use functions::rewrite::Rewrite;
use futures::TryStreamExt;

use crate::distributed::scatter::ScatterExec;
use crate::exec::scan::ScanExec;
use crate::exec::yielding::CheckpointExec;
use crate::scan::keys::Collection;

type Plan = Arc<dyn ExecutionPlan>;

/// The rule that applies [`pass_join_keys`].
#[derive(Debug)]
pub(crate) struct PassJoinKeys;

impl PhysicalOptimizerRule for PassJoinKeys {
    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        pass_join_keys(plan)
    }

    fn name(&self) -> &str {
        "pass_join_keys"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Connects the joins of a plan with the scans of their probe sides.
pub(crate) fn pass_join_keys(plan: Plan) -> Result<Plan> {
    let mut is_recursive = false;
    let passed = Arc::clone(&plan).rewrite_up(|node| {
        is_recursive |= node.is::<RecursiveQueryExec>();
        let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|it| drops_unmatched(it))
        else {
            return Ok(Transformed::no(node));
        };
        let (mut build, mut probe) = (Arc::clone(join.left()), Arc::clone(join.right()));
        let mut is_changed = false;
        for (own, theirs) in join.on() {
            let Some((own, theirs)) = position(own).zip(position(theirs)) else { continue };
            let streams = build.output_partitioning().partition_count();
            let is_parallel = *join.partition_mode() == PartitionMode::Partitioned;
            if is_integer(build.schema().field(own).data_type())
                && let Some((sieved, keys)) = sieved(&probe, theirs, (streams, is_parallel))?
            {
                build = Arc::new(CollectKeysExec { input: build, column: own, keys });
                (probe, is_changed) = (sieved, true);
            }
        }
        if !is_changed {
            return Ok(Transformed::no(node));
        }
        replace_children_if_necessary(node, vec![build, probe]).map(Transformed::yes)
    })?;
    // The joins of a recursion have other keys in each round.
    Ok(if is_recursive { plan } else { passed.data })
}

/// Whether a row of the probe side has no effect unless the build side has its key.
fn drops_unmatched(join: &HashJoinExec) -> bool {
    use JoinType::{Inner, Left, LeftAnti, LeftSemi, RightSemi};
    matches!(join.join_type(), Inner | Left | LeftSemi | LeftAnti | RightSemi)
        && !join.null_aware
        && join.null_equality() == NullEquality::NullEqualsNothing
}

fn is_integer(ty: &DataType) -> bool {
    matches!(ty, DataType::Int16 | DataType::Int32 | DataType::Int64 | DataType::Date32)
}

fn position(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref().map(Column::index)
}

/// The plan with keys for the scan that one of its columns comes from; `None` if leaving out rows
/// there could change others. The build side has so many `streams`. If the join `is_parallel`, each
/// has the keys for the stream of this plan with the same number.
fn sieved(
    plan: &Plan,
    column: usize,
    (streams, is_parallel): (usize, bool),
) -> Result<Option<(Plan, Arc<Collection>)>> {
    if plan.fetch().is_some() {
        return Ok(None);
    }
    if let Some(scan) = plan.downcast_ref::<ScanExec>() {
        let keys = Arc::new(Collection::new(streams, is_parallel));
        return Ok(scan.with_join_keys(column, &keys).map(|scan| (Arc::new(scan) as Plan, keys)));
    }
    if let Some(scatter) = plan.downcast_ref::<ScatterExec>() {
        let inside = sieved(scatter.fragment(), column, (streams, is_parallel))?;
        return Ok(inside.map(|(fragment, keys)| {
            (Arc::new(scatter.with_fragment(fragment, scatter.layout().cloned())) as Plan, keys)
        }));
    }
    let Some((child, column, keeps_streams)) = source(plan, column) else { return Ok(None) };
    let mut children: Vec<Plan> = plan.children().into_iter().cloned().collect();
    let inside = sieved(&children[child], column, (streams, is_parallel && keeps_streams))?;
    let Some((input, keys)) = inside else { return Ok(None) };
    children[child] = input;
    Ok(Some((replace_children_if_necessary(Arc::clone(plan), children)?, keys)))
}

/// The input and the column from which an operator takes a column, if a row there has no other
/// effect than rows with its value. Also whether those stay in their stream.
fn source(plan: &Plan, column: usize) -> Option<(usize, usize, bool)> {
    if plan.is::<CheckpointExec>() || plan.is::<CooperativeExec>() || plan.is::<CollectKeysExec>() {
        return Some((0, column, true));
    }
    if plan.is::<RepartitionExec>() || plan.is::<CoalescePartitionsExec>() {
        return Some((0, column, false));
    }
    if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        return Some((0, position(&projection.expr().get(column)?.expr)?, true));
    }
    if let Some(filter) = plan.downcast_ref::<FilterExec>() {
        return Some((0, filter.projection().as_ref().map_or(column, |it| it[column]), true));
    }
    let join = plan.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware)?;
    let column = join.projection.as_ref().map_or(column, |it| it[column]);
    let width = join.left().schema().fields().len();
    let is_parallel = *join.partition_mode() == PartitionMode::Partitioned;
    match (join.join_type(), column.checked_sub(width)) {
        (JoinType::Inner, Some(column)) => Some((1, column, true)),
        (JoinType::RightSemi | JoinType::RightAnti, _) => Some((1, column, true)),
        (JoinType::Inner | JoinType::LeftSemi | JoinType::LeftAnti, None) => {
            Some((0, column, is_parallel))
        }
        _ => None,
    }
}

/// Gives its input's rows, and notes the values of one column.
#[derive(Debug)]
pub(crate) struct CollectKeysExec {
    input: Plan,
    column: usize,
    keys: Arc<Collection>,
}

impl DisplayAs for CollectKeysExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "CollectKeysExec: column={}", self.column)
    }
}

impl ExecutionPlan for CollectKeysExec {
    fn name(&self) -> &'static str {
        "CollectKeysExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        self.input.properties()
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> Result<Plan> {
        let input = children
            .pop()
            .ok_or_else(|| DataFusionError::Internal("keys are collected of one input".into()))?;
        Ok(Arc::new(Self { input, column: self.column, keys: Arc::clone(&self.keys) }))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let (column, collector) = (self.column, self.keys.collector(partition));
        let state = (self.input.execute(partition, context)?, collector);
        let batches =
            futures::stream::try_unfold(state, move |(mut input, collector)| async move {
                let Some(batch) = input.try_next().await? else {
                    collector.finish();
                    return Ok(None);
                };
                collector.add(batch.column(column));
                Ok(Some((batch, (input, collector))))
            });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches)))
    }
}
