//! A hash join holds its left input in memory. This rule exchanges the inputs where the right one
//! is expected to be much the smaller.

use std::sync::Arc;

use datafusion::common::JoinType;
use datafusion::common::tree_node::Transformed;
use datafusion::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::HashJoinExec;
use functions::rewrite::Rewrite;

use crate::statistics::PlanStatistics;
use crate::statistics::estimates::Estimator;

/// Fewer rows are held whatever the other side has.
const SMALL_ROWS: f64 = 10_000.0;
/// The estimates must differ so many times.
const CLEARLY: f64 = 2.0;
/// Wide rows count so many times at most, since each row of a hash table costs time too.
const WIDER_MAX: f64 = 3.0;

/// See the module.
#[derive(Debug)]
pub(crate) struct BuildSmallerSides;

impl PhysicalOptimizerRule for BuildSmallerSides {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        config: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let mut estimator = Estimator::new(PlanStatistics::of(config)?);
        let chosen = plan.rewrite_up(|node| {
            let may_swap =
                |join: &&HashJoinExec| !join.null_aware && join.join_type().supports_swap();
            let Some(join) = node.downcast_ref::<HashJoinExec>().filter(may_swap) else {
                return Ok(Transformed::no(node));
            };
            let left = estimator.rows(join.left()).filter(|left| *left >= SMALL_ROWS);
            // The other side of a semi join often has only its keys, and so takes less memory.
            let columns = |side: &Arc<dyn ExecutionPlan>| match join.join_type() {
                JoinType::LeftSemi => side.schema().fields().len().max(1) as f64,
                _ => 1.0,
            };
            let wider = (columns(join.left()) / columns(join.right())).clamp(1.0, WIDER_MAX);
            if left.is_some_and(|left| {
                estimator.rows(join.right()).is_some_and(|right| right * CLEARLY < left * wider)
            }) {
                return join.swap_inputs(*join.partition_mode()).map(Transformed::yes);
            }
            Ok(Transformed::no(node))
        });
        Ok(chosen?.data)
    }

    fn name(&self) -> &'static str {
        "build_smaller_sides"
    }

    fn schema_check(&self) -> bool {
        true
    }
}
