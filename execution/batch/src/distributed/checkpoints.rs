//! The rule that adds interruption points to a plan and to the fragments of its scatters.

use std::sync::Arc;

use datafusion::common::config::ConfigOptions;
use datafusion::error::Result;
use datafusion::physical_optimizer::PhysicalOptimizerRule;
use datafusion::physical_plan::ExecutionPlan;

use crate::distributed::scatter::ScatterExec;
use crate::exec::yielding::with_checkpoints;

/// The rule that applies [`with_checkpoints`]. It must follow all rules that move or recognise
/// operators.
#[derive(Debug)]
pub(crate) struct AddCheckpoints;

impl PhysicalOptimizerRule for AddCheckpoints {
    fn optimize(
        &self,
        plan: Arc<dyn ExecutionPlan>,
        _: &ConfigOptions,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        with_checkpoints(plan, in_fragment)
    }

    fn name(&self) -> &str {
        "add_checkpoints"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

fn in_fragment(node: Arc<dyn ExecutionPlan>) -> Result<Arc<dyn ExecutionPlan>> {
    let Some(scatter) = node.downcast_ref::<ScatterExec>() else { return Ok(node) };
    let fragment = with_checkpoints(Arc::clone(scatter.fragment()), in_fragment)?;
    Ok(Arc::new(scatter.with_fragment(fragment, scatter.layout().cloned())))
}
