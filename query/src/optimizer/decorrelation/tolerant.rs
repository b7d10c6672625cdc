//! A wrapper that runs DataFusion's decorrelation rules only where they are correct.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Subquery};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use functions::effects::{has_part, plan_has_part, subquery_of};

use super::node_has_subquery;

/// A rule of DataFusion's whose failure leaves the plan as it is.
#[derive(Debug)]
pub(crate) struct Tolerant<R>(pub(crate) R);

impl<R: OptimizerRule> OptimizerRule for Tolerant<R> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        self.0.apply_order()
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let is_candidate = match &plan {
            LogicalPlan::Filter(_) | LogicalPlan::Projection(_) => {
                node_has_subquery(&plan)? && !plan.expressions().iter().any(|expr| {
                    has_part(expr, |part| {
                        lacks_key(part)
                            || matches!(part, Expr::ScalarSubquery(inner) if loses_constant(inner))
                    })
                })
            }
            LogicalPlan::Join(join) => {
                matches!(join.right.as_ref(), LogicalPlan::Subquery(inner)
                    if !loses_constant(inner))
            }
            _ => false,
        };
        if !is_candidate {
            return Ok(Transformed::no(plan));
        }
        let before = plan.clone();
        Ok(self.0.rewrite(plan, config).unwrap_or_else(|_| Transformed::no(before)))
    }
}

/// The join that knows of NULLs on the right of NOT IN needs a key from the left. The rule that
/// makes it goes into subqueries by itself.
fn lacks_key(part: &Expr) -> bool {
    let is_keyless = |part: &Expr| match part {
        Expr::InSubquery(within) => within.negated && !within.expr.any_column_refs(),
        _ => false,
    };
    is_keyless(part)
        || subquery_of(part).is_some_and(|inner| plan_has_part(&inner.subquery, is_keyless))
}

/// Whether a constant stands beside a correlated aggregate: a join would make NULL of it where
/// there are no rows.
fn loses_constant(subquery: &Subquery) -> bool {
    let (mut plan, mut has_constant) = (subquery.subquery.as_ref(), false);
    while let LogicalPlan::Projection(projection) = plan {
        has_constant |= !projection.expr.iter().all(Expr::any_column_refs);
        plan = &projection.input;
    }
    has_constant
        && matches!(plan, LogicalPlan::Aggregate(_))
        && !subquery.outer_ref_columns.is_empty()
}
