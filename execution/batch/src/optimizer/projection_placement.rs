//! Moves projections down: once before limits are placed, and once after.
//!
//! By then a filter may choose its own output columns. DataFusion's rule would move a projection
//! below it as if it gave all of them, and take other ones. It would also compute values for rows
//! that a filter hides, so in a plan with security barriers only plain columns move.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_optimizer::projection_pushdown::ProjectionPushdown;
use datafusion::physical_optimizer::sanity_checker::input_requirements_hold;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, remove_unnecessary_projections};
use functions::rewrite::Rewrite;

use crate::optimizer::sort_order::SortWhereOrderIsLost;
use crate::statistics::PlanStatistics;

/// The first run: DataFusion's rule, unless the plan has security barriers.
#[derive(Debug)]
pub(crate) struct PushProjections;

impl PhysicalOptimizerRule for PushProjections {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        if PlanStatistics::of(config)?.has_barriers {
            PlaceProjections.optimize(plan, config)
        } else {
            let moved = ProjectionPushdown::new().optimize(Arc::clone(&plan), config)?;
            unless_partitioning_is_lost(moved, plan, config)
        }
    }

    fn name(&self) -> &str {
        "push_projections"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The rule, which replaces the second run of DataFusion's.
#[derive(Debug)]
pub(crate) struct PlaceProjections;

impl PhysicalOptimizerRule for PlaceProjections {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let has_barriers = PlanStatistics::of(config)?.has_barriers;
        let moved = |node| {
            if ends_at_choosing_filter(&node) || has_barriers && computes(&node) {
                Ok(Transformed::no(node))
            } else {
                remove_unnecessary_projections(node)
            }
        };
        unless_partitioning_is_lost(Arc::clone(&plan).rewrite_down(moved)?.data, plan, config)
    }

    fn name(&self) -> &str {
        "place_projections"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// The plan with moved projections, or else the one before. A projection inside a join can drop the
/// column that shows how the rows are partitioned, and DataFusion would then refuse the plan.
fn unless_partitioning_is_lost(
    moved: Arc<dyn ExecutionPlan>,
    before: Arc<dyn ExecutionPlan>,
    config: &ConfigOptions,
) -> Result<Arc<dyn ExecutionPlan>> {
    // A later rule restores a lost order.
    let is_sound = input_requirements_hold(&moved)
        || input_requirements_hold(&SortWhereOrderIsLost.optimize(Arc::clone(&moved), config)?);
    Ok(if is_sound { moved } else { before })
}

/// Whether one of the projections that a plan ends with does more than pick columns.
fn computes(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.downcast_ref::<ProjectionExec>().is_some_and(|projection| {
        projection.expr().iter().any(|output| !output.expr.is::<Column>())
            || computes(projection.input())
    })
}

fn ends_at_choosing_filter(node: &Arc<dyn ExecutionPlan>) -> bool {
    match node.downcast_ref::<ProjectionExec>() {
        Some(projection) => ends_at_choosing_filter(projection.input()),
        None => {
            node.downcast_ref::<FilterExec>().is_some_and(|filter| filter.projection().is_some())
        }
    }
}
