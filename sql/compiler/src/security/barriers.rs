//! Placement of [security barriers](functions::evaluation::barrier) above a table's policies, and
//! above the conditions of a view with `security_barrier`.

use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result as PlanResult;
use datafusion::logical_expr::LogicalPlan;
use functions::evaluation::barrier::Barrier;

use crate::context::Compiler;
use crate::error::Result;

impl Compiler<'_> {
    /// Protects the rows that a plan leaves out from whatever is put on top of it.
    pub(crate) fn security_barrier(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        Ok(with_barrier(plan)?)
    }
}

/// The barrier goes beneath the operators that hide no row, or that no condition passes. A
/// leakproof condition on a computed column would otherwise take the column's expression with it.
fn with_barrier(plan: LogicalPlan) -> PlanResult<LogicalPlan> {
    let in_inputs = |plan: LogicalPlan| {
        plan.map_children(|input| with_barrier(input).map(Transformed::yes)).map(|done| done.data)
    };
    match plan {
        LogicalPlan::Projection(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::Union(_)
        | LogicalPlan::Limit(_) => in_inputs(plan),
        // Conditions on the keys of groups and windows move beneath these.
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Window(_) => {
            in_inputs(plan).map(Barrier::over)
        }
        _ => Ok(Barrier::over(plan)),
    }
}
