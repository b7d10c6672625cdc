//! Constant folding, and the branches that parameters decide.
//!
//! In `$1 IS NULL OR author = $1` the first operand is replaced by its value for this execution.
//! The plan then serves only the executions for which it has the same value.

use batch::optimizer::simplify::factored;
use datafusion::common::ScalarValue;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Case, Expr, ExprSchemable, Operator, SortExpr, lit};
use functions::effects::{has_part, is_null_call};
use functions::rewrite::Rewrite;

use super::Normalizer;
use crate::expression::{folded, held_value, is_foldable};

/// A plan with a larger constant serves one execution.
const KEPT_BYTES_MAX: usize = 1 << 20;

impl Normalizer<'_> {
    /// A part whose operands are simplified. A constant that fails stays as it is.
    pub(super) fn simplified(&mut self, part: Expr) -> Result<Expr> {
        Ok(match part {
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let (deciding, idle) = (lit(op == Operator::Or), lit(op == Operator::And));
                match (left, right) {
                    (left, right) if *left == deciding || *right == deciding => deciding,
                    (one, other) | (other, one) if *other == idle => *one,
                    (left, right)
                        if op == Operator::Or
                            && let Some(both) = factored(&left, &right) =>
                    {
                        both
                    }
                    (left, right) => Expr::BinaryExpr(BinaryExpr { left, op, right }),
                }
            }
            Expr::Case(case) => self.simplified_case(case)?,
            _ if has_null_operand(&part) && !has_part(&part, is_foldable) => {
                self.null_like(&part)?
            }
            other => {
                let part = folded(other, self.estimator.props);
                if part.as_literal().is_some_and(|value| value.size() > KEPT_BYTES_MAX) {
                    self.estimator.basis.borrow_mut().has_large_constant = true;
                }
                self.symbols.checks_constants |= is_foldable(&part);
                part
            }
        })
    }

    fn null_like(&self, value: &Expr) -> Result<Expr> {
        Ok(lit(ScalarValue::try_from(value.get_type(&self.symbols.slots)?)?))
    }

    fn simplified_case(&self, mut case: Case) -> Result<Expr> {
        // The compiler protects volatile operands, and takes STABLE functions for such.
        for (when, then) in &mut case.when_then_expr {
            if let Some(value) =
                held_value(when).filter(|value| !self.symbols.is_volatile(value)).cloned()
            {
                (**when, **then) = (value.clone().is_not_null(), value);
            }
        }
        let is_volatile = || case.when_then_expr.iter().any(|(when, _)| when.is_volatile());
        if case.expr.as_ref().is_some_and(|operand| **operand != lit(true) || is_volatile()) {
            return Ok(Expr::Case(case));
        }
        if let Some(taken) = case.when_then_expr.iter().position(|(when, _)| **when == lit(true)) {
            case.else_expr = case.when_then_expr.drain(taken..).next().map(|(_, then)| then);
        }
        let never =
            case.when_then_expr.extract_if(.., |(when, _)| when.as_literal().is_some()).last();
        Ok(match (case.when_then_expr.is_empty(), case.else_expr, never) {
            (true, Some(otherwise), _) => *otherwise,
            (true, None, Some((_, then))) => self.null_like(&then)?,
            (_, otherwise, _) => Expr::Case(Case::new(None, case.when_then_expr, otherwise)),
        })
    }

    pub(super) fn decide_keys(&mut self, keys: &mut [SortExpr]) -> Result<()> {
        for key in keys {
            key.expr = self.decided(std::mem::take(&mut key.expr))?;
        }
        Ok(())
    }

    /// A condition or a sort key without the branches that the parameters rule out.
    pub(super) fn decided(&mut self, expr: Expr) -> Result<Expr> {
        let estimator = self.estimator;
        let decide = |operand: &mut Expr| {
            estimator
                .assume(operand)
                .map(|truth| *operand = lit(ScalarValue::Boolean(truth)))
                .is_some()
        };
        let decided = expr.rewrite_down(|mut part| {
            let is_changed = match &mut part {
                Expr::BinaryExpr(BinaryExpr { left, op: Operator::And | Operator::Or, right }) => {
                    decide(left) | decide(right)
                }
                Expr::Case(Case { expr: None, when_then_expr, .. }) => when_then_expr
                    .iter_mut()
                    .fold(false, |is_changed, (when, _)| is_changed | decide(when)),
                _ => false,
            };
            Ok(Transformed::new_transformed(part, is_changed))
        })?;
        if !decided.transformed {
            return Ok(decided.data);
        }
        Ok(decided.data.rewrite_up(|part| self.simplified(part).map(Transformed::yes))?.data)
    }
}

/// Whether a constant makes a call or a comparison NULL, so that no other operand is computed.
fn has_null_operand(part: &Expr) -> bool {
    use Operator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    match part {
        Expr::ScalarFunction(call) => is_null_call(call),
        Expr::BinaryExpr(BinaryExpr { left, op: Eq | NotEq | Lt | LtEq | Gt | GtEq, right }) => {
            [left, right].iter().filter_map(|side| side.as_literal()).any(ScalarValue::is_null)
        }
        _ => false,
    }
}
