//! Moves projections down once more, after limits have been placed.
//!
//! By then a filter may choose its own output columns. DataFusion's rule would move a projection
//! below it as if it gave all of them, and take other ones.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::projection::{ProjectionExec, remove_unnecessary_projections};

/// The rule, which replaces the second run of DataFusion's.
#[derive(Debug)]
pub(crate) struct PlaceProjections;

impl PhysicalOptimizerRule for PlaceProjections {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let moved = |node| {
            if ends_at_choosing_filter(&node) {
                Ok(Transformed::no(node))
            } else {
                remove_unnecessary_projections(node)
            }
        };
        Ok(plan.transform_down(moved)?.data)
    }

    fn name(&self) -> &str {
        "place_projections"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn ends_at_choosing_filter(node: &Arc<dyn ExecutionPlan>) -> bool {
    match node.downcast_ref::<ProjectionExec>() {
        Some(projection) => ends_at_choosing_filter(projection.input()),
        None => {
            node.downcast_ref::<FilterExec>().is_some_and(|filter| filter.projection().is_some())
        }
    }
}
