//! Functional dependencies, which no rule is to rely on.
//!
//! DataFusion notes that the keys of groups decide their other columns, and goes on saying so above
//! operators that repeat rows with other values: sets in a select list, lateral joins. Its rules
//! would then leave out a DISTINCT, or keys of ORDER BY and GROUP BY. Each rebuilt operator notes
//! them again, so they are taken away before each rule that reads them.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::common::{DFSchema, FunctionalDependencies};
use datafusion::error::Result;
use datafusion::logical_expr::LogicalPlan;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

/// The rule.
#[derive(Debug)]
pub(crate) struct ForgetDependencies;

impl OptimizerRule for ForgetDependencies {
    fn name(&self) -> &str {
        "forget_dependencies"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if plan.schema().functional_dependencies().is_empty() {
            return Ok(Transformed::no(plan));
        }
        let schema = match &mut plan {
            LogicalPlan::Aggregate(node) => &mut node.schema,
            LogicalPlan::Join(node) => &mut node.schema,
            LogicalPlan::Projection(node) => &mut node.schema,
            LogicalPlan::SubqueryAlias(node) => &mut node.schema,
            LogicalPlan::Union(node) => &mut node.schema,
            LogicalPlan::Unnest(node) => &mut node.schema,
            LogicalPlan::Window(node) => &mut node.schema,
            _ => return Ok(Transformed::no(plan)),
        };
        *schema = without_dependencies(DFSchema::clone(schema))?;
        Ok(Transformed::yes(plan))
    }
}

/// The same columns, of which none decides another.
pub(crate) fn without_dependencies(schema: DFSchema) -> Result<Arc<DFSchema>> {
    schema.with_functional_dependencies(FunctionalDependencies::empty()).map(Arc::new)
}
