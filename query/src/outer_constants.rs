//! Columns that are constant below an outer join or grouping sets, and not behind them.
//!
//! DataFusion takes a column that is constant on the left side of a join for a constant of the result as well. Where the side may be missing, it is NULL in
//! some rows: a sort by it would be left out, and windows and groups come to an end too early. The same is so of a column that a grouping set leaves out.
//! So what is below tells no constants.
//!
//! It also moves a sort from above OFFSET to below it, so that other rows are left out. So such a limit tells no order.

use std::fmt;
use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties};

/// The rule; it stands before the one that places sorts.
#[derive(Debug)]
pub(crate) struct ForgetOuterConstants;

impl PhysicalOptimizerRule for ForgetOuterConstants {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.transform_up(|node| {
            if node.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0) {
                return Ok(Transformed::yes(Arc::new(VaryingExec::new(node, false)) as Arc<dyn ExecutionPlan>));
            }
            if !tells_too_much(&node) {
                return Ok(Transformed::no(node));
            }
            let mut children: Vec<Arc<dyn ExecutionPlan>> = node.children().into_iter().cloned().collect();
            children[0] = Arc::new(VaryingExec::new(Arc::clone(&children[0]), true));
            Ok(Transformed::yes(replace_children_if_necessary(node, children)?))
        })?;
        Ok(changed.data)
    }

    fn name(&self) -> &str {
        "forget_outer_constants"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether an operator takes constants below it for its own, and gives NULLs in their place: a join whose left side may be missing, or grouping sets.
pub(crate) fn tells_too_much(node: &Arc<dyn ExecutionPlan>) -> bool {
    let has_constants = || node.children().first().is_some_and(|left| !left.equivalence_properties().constants().is_empty());
    if has_grouping_sets(node) {
        // Nor are two columns still equal when a set leaves one of them out.
        return node.children().iter().any(|input| !input.equivalence_properties().eq_group().is_empty());
    }
    let hash = node.downcast_ref::<HashJoinExec>().map(|join| *join.join_type());
    let nested = || node.downcast_ref::<NestedLoopJoinExec>().map(|join| *join.join_type());
    let merged = || node.downcast_ref::<SortMergeJoinExec>().map(|join| join.join_type());
    matches!(hash.or_else(nested).or_else(merged), Some(JoinType::Right | JoinType::Full)) && has_constants()
}

/// Whether an operator groups in more than one way.
pub(crate) fn has_grouping_sets(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>().is_some_and(|aggregate| !aggregate.group_expr().is_single())
}

/// Gives its input's rows, and says of no column that it is constant.
#[derive(Debug)]
pub(crate) struct VaryingExec {
    input: Arc<dyn ExecutionPlan>,
    tells_order: bool,
    properties: Arc<PlanProperties>,
}

impl VaryingExec {
    fn new(input: Arc<dyn ExecutionPlan>, tells_order: bool) -> Self {
        let orders = input.equivalence_properties().oeq_class().iter().filter(|_| tells_order).cloned();
        let equivalences = EquivalenceProperties::new_with_orderings(input.schema(), orders);
        let of = input.properties();
        let properties = PlanProperties::new(equivalences, of.partitioning.clone(), of.emission_type, of.boundedness);
        Self { input, tells_order, properties: Arc::new(properties) }
    }

    /// What an operator gives, were it not hidden that some of it is constant.
    pub(crate) fn below(node: &Arc<dyn ExecutionPlan>) -> &Arc<dyn ExecutionPlan> {
        node.downcast_ref::<Self>().map_or(node, |varying| &varying.input)
    }
}

impl DisplayAs for VaryingExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("VaryingExec")
    }
}

impl ExecutionPlan for VaryingExec {
    fn name(&self) -> &'static str {
        "VaryingExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        vec![&self.input]
    }

    fn apply_expressions(&self, _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn maintains_input_order(&self) -> Vec<bool> {
        vec![self.tells_order]
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children.pop().ok_or_else(|| DataFusionError::Internal("a varying input has one input".into()))?;
        Ok(Arc::new(Self::new(input, self.tells_order)))
    }

    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
