//! Several streams as one, in their order: what comes first in a UNION ALL, or in a table, comes
//! first.

use std::fmt;
use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::stream::{RecordBatchReceiverStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::union::UnionExec;
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, Partitioning,
    PlanProperties,
};
use functions::rewrite::Rewrite;
use futures::StreamExt;

/// Batches that a stream makes before they are asked for.
const BATCHES_AHEAD: usize = 4;

/// The streams of a plan, to be read one after the other. All of them are at work from the
/// beginning.
pub(crate) fn streams(
    plan: &Arc<dyn ExecutionPlan>,
    task: &Arc<TaskContext>,
) -> Result<Vec<SendableRecordBatchStream>> {
    let count = plan.output_partitioning().partition_count();
    if count <= 1 {
        return if count == 0 {
            Ok(Vec::new())
        } else {
            Ok(vec![plan.execute(0, Arc::clone(task))?])
        };
    }
    let stream = |partition| {
        let mut input = plan.execute(partition, Arc::clone(task))?;
        let mut ahead = RecordBatchReceiverStream::builder(plan.schema(), BATCHES_AHEAD);
        let out = ahead.tx();
        ahead.spawn(async move {
            while let Some(batch) = input.next().await {
                if out.send(batch).await.is_err() {
                    break;
                }
            }
            Ok(())
        });
        Ok(ahead.build())
    };
    (0..count).map(stream).collect()
}

/// Gives the rows of its input's streams, one stream after the other.
#[derive(Debug)]
pub(crate) struct GatherExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl GatherExec {
    fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let equivalences = EquivalenceProperties::new(input.schema());
        let one = Partitioning::UnknownPartitioning(1);
        let properties =
            PlanProperties::new(equivalences, one, EmissionType::Incremental, Boundedness::Bounded);
        Self { input, properties: Arc::new(properties) }
    }
}

impl DisplayAs for GatherExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("GatherExec")
    }
}

impl ExecutionPlan for GatherExec {
    fn name(&self) -> &'static str {
        "GatherExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children
            .pop()
            .ok_or_else(|| DataFusionError::Internal("a gather has one input".into()))?;
        Ok(Arc::new(Self::new(input)))
    }

    fn execute(
        &self,
        _partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let batches = futures::stream::iter(streams(&self.input, &context)?).flatten();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), batches.boxed())))
    }
}

/// Where the streams of a UNION ALL become one, they do so in their order: aggregates that depend
/// on the order of rows see it.
#[derive(Debug)]
pub(crate) struct GatherUnions;

impl PhysicalOptimizerRule for GatherUnions {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let gathered = plan.rewrite_up(|node| {
            let Some(coalesce) = node.downcast_ref::<CoalescePartitionsExec>() else {
                return Ok(Transformed::no(node));
            };
            if !coalesce.input().exists(|below| Ok(below.is::<UnionExec>()))? {
                return Ok(Transformed::no(node));
            }
            let gather: Arc<dyn ExecutionPlan> =
                Arc::new(GatherExec::new(Arc::clone(coalesce.input())));
            Ok(Transformed::yes(match coalesce.fetch() {
                Some(fetch) => Arc::new(GlobalLimitExec::new(gather, 0, Some(fetch))),
                None => gather,
            }))
        })?;
        Ok(gathered.data)
    }

    fn name(&self) -> &str {
        "gather_unions"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
