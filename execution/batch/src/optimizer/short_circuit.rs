//! Short-circuit evaluation of AND and OR: `b <> 0 AND a / b > 1` never divides by zero.
//!
//! DataFusion computes both operands of AND and OR for a whole batch. So, as the last step before a
//! plan becomes operators, an operand that [`needs_guard`] is kept from the rows that those before
//! it decide: by a filter of its own, or by a CASE.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::utils::{split_binary_owned, split_conjunction_owned};
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, LogicalPlan, Operator, binary_expr, case, lit, when,
};
use functions::effects::needs_guard;
use functions::rewrite::Rewrite;

use crate::optimizer::filter_placement::filtered;
use crate::optimizer::simplify::rewrite_expressions;

/// So many conditions get filters of their own; more of them share one.
const FILTERS_MAX: usize = 8;
/// Truth values within the operands of others are guarded so deep: each level doubles the
/// expression.
const NESTING_MAX: usize = 4;

/// An operator with its operands guarded.
pub(crate) fn guard_operands(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Filter(filter) if needs_guard(&filter.predicate) => {
            let (risky, safe): (Vec<Expr>, Vec<Expr>) =
                split_conjunction_owned(filter.predicate).into_iter().partition(needs_guard);
            let mut risky = risky.into_iter().map(condition).collect::<Result<Vec<_>>>()?;
            if risky.len() > FILTERS_MAX {
                risky = vec![in_turn(risky, false)];
            }
            let below = filtered(Arc::unwrap_or_clone(filter.input), safe)?;
            risky
                .into_iter()
                .try_fold(below, |plan, condition| filtered(plan, vec![condition]))
                .map(Transformed::yes)
        }
        LogicalPlan::Join(mut join) => {
            join.filter = join.filter.map(condition).transpose()?;
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        // Its conditions choose partitions and keys.
        LogicalPlan::TableScan(_) => Ok(Transformed::no(node)),
        _ if has_chain(&node)? => {
            rewrite_expressions(node, |expr| value(expr, NESTING_MAX).map(Transformed::yes))
        }
        _ => Ok(Transformed::no(node)),
    }
}

fn has_chain(node: &LogicalPlan) -> Result<bool> {
    let step = |part: &Expr| {
        Ok(if chain_of(part).is_some() {
            TreeNodeRecursion::Stop
        } else {
            TreeNodeRecursion::Continue
        })
    };
    Ok(node.apply_expressions(|expr| expr.apply(step))? == TreeNodeRecursion::Stop)
}

/// AND or OR, if the expression is one with something to guard.
fn chain_of(expr: &Expr) -> Option<Operator> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. })
            if needs_guard(expr) =>
        {
            Some(*op)
        }
        _ => None,
    }
}

/// An expression whose NULL counts as FALSE, with its operands guarded.
pub fn condition(expr: Expr) -> Result<Expr> {
    has_truth(expr, true, NESTING_MAX)
}

/// An expression with its operands guarded.
pub fn guarded(expr: Expr) -> Result<Expr> {
    value(expr, NESTING_MAX)
}

/// A condition that holds where an expression has that truth value.
fn has_truth(expr: Expr, truth: bool, nesting_left: usize) -> Result<Expr> {
    let Some(op) = chain_of(&expr) else {
        return value(if truth { expr } else { Expr::Not(Box::new(expr)) }, nesting_left);
    };
    let operands = split_binary_owned(expr, op)
        .into_iter()
        .map(|operand| has_truth(operand, truth, nesting_left));
    Ok(in_turn(operands.collect::<Result<_>>()?, (op == Operator::Or) == truth))
}

/// Whether `any` of the conditions holds, or else all of them; each is asked for the rows that are
/// still open.
fn in_turn(conditions: Vec<Expr>, any: bool) -> Expr {
    let decides = |condition: Expr| {
        (Box::new(if any { condition } else { condition.is_not_true() }), Box::new(lit(any)))
    };
    Expr::Case(Case::new(
        None,
        conditions.into_iter().map(decides).collect(),
        Some(Box::new(lit(!any))),
    ))
}

/// Any expression. To distinguish NULL from the truth values, operands are evaluated twice, unless
/// one is volatile.
fn value(expr: Expr, nesting_left: usize) -> Result<Expr> {
    let Some(nesting_left) = nesting_left.checked_sub(1) else { return Ok(expr) };
    let guarded = expr.rewrite_down(|part| {
        let Some(op) = chain_of(&part) else { return Ok(Transformed::no(part)) };
        if part.is_volatile() {
            let operands = split_binary_owned(part, op)
                .into_iter()
                .map(|operand| value(operand, nesting_left));
            let whole = each_once(&operands.collect::<Result<Vec<_>>>()?, op)?;
            return Ok(Transformed::new(whole, true, TreeNodeRecursion::Jump));
        }
        let is = |truth| has_truth(part.clone(), truth, nesting_left);
        Ok(Transformed::new(
            when(is(false)?, lit(false)).when(is(true)?, lit(true)).end()?,
            true,
            TreeNodeRecursion::Jump,
        ))
    })?;
    Ok(guarded.data)
}

/// AND or OR for which no row computes an operand twice: the second half stands there twice, for
/// other rows.
fn each_once(operands: &[Expr], op: Operator) -> Result<Expr> {
    if let [only] = operands {
        return Ok(only.clone());
    }
    let (first, second) = operands.split_at(operands.len().div_ceil(2));
    let (deciding, second) = (op == Operator::Or, each_once(second, op)?);
    let after_null = binary_expr(second.clone(), op, lit(ScalarValue::Boolean(None)));
    case(each_once(first, op)?)
        .when(lit(deciding), lit(deciding))
        .when(lit(!deciding), second)
        .otherwise(after_null)
}
