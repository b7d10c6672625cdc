//! What DataFusion believes of an operator's columns (constant, equal, unique, in order), and must
//! not.
//!
//! By these beliefs it leaves out sorts, and ends windows and groups early. A [`VaryingExec`] is
//! inserted where one would be wrong, and reports no properties:
//!
//! - a constant on the left side of a join is NULL where that side is missing; grouping sets keep
//!   neither constants, nor equalities, nor orders;
//! - rows that are equal on the right side of a join are not in the order of its left side;
//! - a sort that is moved from above OFFSET to below it leaves out other rows;
//! - the limit of a sort that is left out would go to an earlier sort, below a window or a filter;
//! - two copies of one key of groups are not all of two keys, and a key that a set repeats is not
//!   unique;
//! - a running `min` or `max` may begin with NULLs, and so may AND and OR of what is in order;
//! - what is known of a join's columns when sorts are placed may be forgotten once projections have
//!   moved.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::JoinType;
use datafusion::common::config::ConfigOptions;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_expr::window::{PlainAggregateWindowExpr, SlidingAggregateWindowExpr};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::aggregates::AggregateExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::joins::{HashJoinExec, NestedLoopJoinExec, SortMergeJoinExec};
use datafusion::physical_plan::limit::GlobalLimitExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::unnest::UnnestExec;
use datafusion::physical_plan::windows::{BoundedWindowAggExec, WindowAggExec};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, ExecutionPlanProperties, PlanProperties,
};
use functions::rewrite::Rewrite;

/// The rule; it runs before the one that places sorts.
#[derive(Debug)]
pub(crate) struct ForgetEquivalences;

impl PhysicalOptimizerRule for ForgetEquivalences {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let changed = plan.rewrite_up(|node| {
            if node.downcast_ref::<GlobalLimitExec>().is_some_and(|limit| limit.skip() > 0) {
                return Ok(Transformed::yes(
                    Arc::new(VaryingExec::new(node)) as Arc<dyn ExecutionPlan>
                ));
            }
            if !orders_by_belief(&node)?
                && !joins_ordered_rows(&node)?
                && !claims_false_constants(&node)
            {
                return Ok(Transformed::no(node));
            }
            let mut children: Vec<Arc<dyn ExecutionPlan>> =
                node.children().into_iter().cloned().collect();
            children[0] = Arc::new(VaryingExec::new(Arc::clone(&children[0])));
            Ok(Transformed::yes(replace_children_if_necessary(node, children)?))
        })?;
        Ok(changed.data)
    }

    fn name(&self) -> &str {
        "forget_equivalences"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether an operator needs an order that could be left out, or moved into a join, for what is
/// believed of its input.
fn orders_by_belief(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    if !orders(node) {
        return Ok(false);
    }
    let input = node.children()[0];
    let believed = input.equivalence_properties();
    if !believed.constraints().is_empty() && !believed.eq_group().is_empty() {
        return Ok(true);
    }
    let sort = node.downcast_ref::<SortExec>();
    let is_plain = sort.is_some_and(|sort| sort.expr().iter().all(|key| key.expr.is::<Column>()))
        && believed.constants().is_empty();
    let is_of_truth = sort.is_some_and(|sort| {
        sort.expr()
            .iter()
            .any(|key| matches!(key.expr.data_type(&input.schema()), Ok(DataType::Boolean)))
    });
    input.exists(|below| {
        Ok((is_of_truth || node.fetch().is_some()) && orders(below)
            || !is_plain && below.children().len() > 1
            || below.is::<UnnestExec>()
            || has_running_extreme(below))
    })
}

fn orders(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.is::<SortExec>() || node.is::<BoundedWindowAggExec>() || node.is::<WindowAggExec>()
}

/// Whether an operator is a join whose left side may come in an order.
fn joins_ordered_rows(node: &Arc<dyn ExecutionPlan>) -> Result<bool> {
    Ok(join_type(node).is_some()
        && node.children()[0]
            .exists(|below| Ok(orders(below) || below.output_ordering().is_some()))?)
}

/// Whether an operator computes `min` or `max` over frames.
fn has_running_extreme(node: &Arc<dyn ExecutionPlan>) -> bool {
    let bounded =
        node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    let calls =
        bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr));
    calls.unwrap_or_default().iter().any(|call| {
        let growing =
            call.as_any().downcast_ref().map(PlainAggregateWindowExpr::get_aggregate_expr);
        let aggregate = growing.or_else(|| {
            call.as_any().downcast_ref().map(SlidingAggregateWindowExpr::get_aggregate_expr)
        });
        aggregate.is_some_and(|aggregate| matches!(aggregate.fun().name(), "min" | "max"))
    })
}

/// Whether an operator takes constants below it for its own, and gives NULLs instead: a join whose
/// left side may be missing, or grouping sets.
pub(crate) fn claims_false_constants(node: &Arc<dyn ExecutionPlan>) -> bool {
    let has_constants = || {
        node.children()
            .first()
            .is_some_and(|left| !left.equivalence_properties().constants().is_empty())
    };
    has_grouping_sets(node)
        || matches!(join_type(node), Some(JoinType::Right | JoinType::Full)) && has_constants()
}

fn join_type(node: &Arc<dyn ExecutionPlan>) -> Option<JoinType> {
    let hash = node.downcast_ref::<HashJoinExec>().map(|join| *join.join_type());
    let nested = || node.downcast_ref::<NestedLoopJoinExec>().map(|join| *join.join_type());
    let merged = || node.downcast_ref::<SortMergeJoinExec>().map(|join| join.join_type());
    hash.or_else(nested).or_else(merged)
}

/// Whether an operator groups in more than one way.
pub(crate) fn has_grouping_sets(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<AggregateExec>()
        .is_some_and(|aggregate| !aggregate.group_expr().is_single())
}

/// Gives its input's rows, and says nothing of their columns.
#[derive(Debug)]
pub(crate) struct VaryingExec {
    input: Arc<dyn ExecutionPlan>,
    properties: Arc<PlanProperties>,
}

impl VaryingExec {
    pub(crate) fn new(input: Arc<dyn ExecutionPlan>) -> Self {
        let equivalences = EquivalenceProperties::new(input.schema());
        let of = input.properties();
        let properties = PlanProperties::new(
            equivalences,
            of.partitioning.clone(),
            of.emission_type,
            of.boundedness,
        );
        Self { input, properties: Arc::new(properties) }
    }

    /// What an operator gives, with all that is believed of it.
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

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn benefits_from_input_partitioning(&self) -> Vec<bool> {
        vec![false]
    }

    fn with_new_children(
        self: Arc<Self>,
        mut children: Vec<Arc<dyn ExecutionPlan>>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let input = children
            .pop()
            .ok_or_else(|| DataFusionError::Internal("a varying input has one input".into()))?;
        Ok(Arc::new(Self::new(input)))
    }

    fn execute(
        &self,
        partition: usize,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        self.input.execute(partition, context)
    }
}
