//! Hides disjunctions from DataFusion's filter pushdown, as `(… OR …) IS TRUE`.
//!
//! That rule makes one deep chain of an OR, drops branches, and reorders the conditions in others.
//! A long chain would overflow the stack. A condition that may fail must stay behind its guards,
//! and one without columns must stay above an aggregate.

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::utils::{split_conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, LogicalPlan, Operator};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use functions::effects::{has_part, needs_guard};
use functions::evaluation::chains::conjunction;

/// A disjunction with more ANDs and ORs than this is hidden.
const CONNECTIVES_MAX: usize = 64;

/// The condition of a filter, in a form that the pushdown moves but leaves as it is.
pub(crate) fn hidden(condition: Expr) -> Expr {
    let mut connectives = 0;
    let exceeds = |part: &Expr| {
        connectives += usize::from(is_joined_by(part, Operator::And));
        connectives += usize::from(is_joined_by(part, Operator::Or));
        connectives > CONNECTIVES_MAX
    };
    let has_operand_without_columns = |part: &Expr| {
        matches!(part, Expr::BinaryExpr(both) if matches!(both.op, Operator::And | Operator::Or)
            && !(both.left.any_column_refs() && both.right.any_column_refs()))
    };
    let is_at_risk = is_joined_by(&condition, Operator::Or)
        && (has_part(&condition, exceeds)
            || needs_guard(&condition)
            || has_part(&condition, has_operand_without_columns));
    if is_at_risk { condition.is_true() } else { condition }
}

fn is_joined_by(expr: &Expr, operator: Operator) -> bool {
    matches!(expr, Expr::BinaryExpr(binary) if binary.op == operator)
}

fn is_hidden(condition: &Expr) -> bool {
    matches!(condition, Expr::IsTrue(inner) if is_joined_by(inner, Operator::Or))
}

/// The conditions with their disjunctions in the open, and each of those only once.
fn revealed(conditions: Vec<Expr>) -> Vec<Expr> {
    let mut all = Vec::with_capacity(conditions.len());
    for condition in conditions {
        let condition = match condition {
            Expr::IsTrue(inner) if is_joined_by(&inner, Operator::Or) => *inner,
            other => other,
        };
        if !is_joined_by(&condition, Operator::Or) || !all.contains(&condition) {
            all.push(condition);
        }
    }
    all
}

/// The rule that follows the pushdown, so that scans can choose partitions by the disjunctions.
#[derive(Debug)]
pub(crate) struct RevealDisjunctions;

impl OptimizerRule for RevealDisjunctions {
    fn name(&self) -> &str {
        "reveal_disjunctions"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        mut plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let predicate = match &mut plan {
            LogicalPlan::Filter(filter) => Some(&mut filter.predicate),
            LogicalPlan::Join(join) => join.filter.as_mut(),
            LogicalPlan::TableScan(scan) if scan.filters.iter().any(is_hidden) => {
                scan.filters = revealed(std::mem::take(&mut scan.filters));
                return Ok(Transformed::yes(plan));
            }
            _ => None,
        };
        let has_hidden = |all: &&mut Expr| split_conjunction(all).into_iter().any(is_hidden);
        let Some(predicate) = predicate.filter(has_hidden) else {
            return Ok(Transformed::no(plan));
        };
        let conditions = revealed(split_conjunction_owned(std::mem::take(predicate)));
        *predicate = conjunction(conditions).expect("a predicate has a condition");
        Ok(Transformed::yes(plan))
    }
}
