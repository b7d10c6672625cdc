//! Orders that DataFusion would lose.
//!
//! It leaves out a sort that no operator asks for, though OFFSET, UNION ALL or a window without an
//! order show it.
//!
//! A constant column is in any order, and no sort is made for it. But a join does not report
//! the constants of a side that it pads with NULLs, so that the merge above it would find its input
//! without order, and the plan be refused.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::{Distribution, LexOrdering};
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::output_requirements::OutputRequirementExec;
use datafusion::physical_plan::execution_plan::replace_children_if_necessary;
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use functions::rewrite::Rewrite;

/// Asks for the order of each ORDER BY, as PostgreSQL carries out each. It runs before the rule
/// that places sorts.
#[derive(Debug)]
pub(crate) struct KeepWrittenSorts;

impl PhysicalOptimizerRule for KeepWrittenSorts {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let asked_for = |node: Arc<dyn ExecutionPlan>| {
            let Some(sort) = node.downcast_ref::<SortExec>().filter(|sort| sort.fetch().is_none())
            else {
                return Ok(Transformed::no(node));
            };
            let order = Some(sort.expr().clone().into());
            Ok(Transformed::yes(Arc::new(OutputRequirementExec::new(
                node,
                order,
                Distribution::SinglePartition,
                None,
            )) as Arc<dyn ExecutionPlan>))
        };
        Ok(plan
            .rewrite_up(|node| {
                if node.is::<OutputRequirementExec>() {
                    Ok(Transformed::no(node))
                } else {
                    node.rewrite_children(asked_for)
                }
            })?
            .data)
    }

    fn name(&self) -> &str {
        "keep_written_sorts"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Sorts what an operator needs in order and is not known to get so. It runs after the one that
/// places sorts.
#[derive(Debug)]
pub(crate) struct SortWhereOrderIsLost;

impl PhysicalOptimizerRule for SortWhereOrderIsLost {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan.rewrite_up(sorted)?.data)
    }

    fn name(&self) -> &str {
        "sort_where_order_is_lost"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn sorted(node: Arc<dyn ExecutionPlan>) -> Result<Transformed<Arc<dyn ExecutionPlan>>> {
    let mut children: Vec<Arc<dyn ExecutionPlan>> = node.children().into_iter().cloned().collect();
    let mut is_changed = false;
    for (child, needed) in children.iter_mut().zip(node.required_input_ordering()) {
        let Some(needed) = needed.map(|needed| needed.into_single()) else { continue };
        if !child.equivalence_properties().ordering_satisfy_requirement(needed.clone())? {
            let keeps_partitions = child.output_partitioning().partition_count() > 1;
            let sort = SortExec::new(LexOrdering::from(needed), Arc::clone(child))
                .with_preserve_partitioning(keeps_partitions);
            *child = Arc::new(sort);
            is_changed = true;
        }
    }
    if is_changed {
        Ok(Transformed::yes(replace_children_if_necessary(node, children)?))
    } else {
        Ok(Transformed::no(node))
    }
}
