//! Whether an expression can be compiled once, or depends on the time, the session or a subquery.

use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::{Expr, Volatility};

/// Whether an expression depends on nothing but its columns and parameters.
pub(crate) fn is_immutable(expr: &Expr) -> bool {
    is_at_most(expr, Volatility::Immutable)
}

pub(crate) fn is_at_most(expr: &Expr, most: Volatility) -> bool {
    let exceeds = expr.exists(|e| {
        Ok(match e {
            Expr::ScalarFunction(call) => call.func.signature().volatility > most,
            Expr::ScalarSubquery(_)
            | Expr::Exists(_)
            | Expr::InSubquery(_)
            | Expr::SetComparison(_)
            | Expr::OuterReferenceColumn(..) => true,
            _ => false,
        })
    });
    !exceeds.unwrap_or(true)
}
