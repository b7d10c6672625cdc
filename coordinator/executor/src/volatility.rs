//! Whether an expression can be compiled once, or depends on the time, the session or a subquery.

use datafusion::logical_expr::{Expr, Volatility};
use functions::effects::has_part;
use logical::nested::Nested;

/// Whether an expression depends on nothing but its columns and parameters.
pub(crate) fn is_immutable(expr: &Expr) -> bool {
    is_at_most(expr, Volatility::Immutable)
}

pub(crate) fn is_at_most(expr: &Expr, most: Volatility) -> bool {
    !has_part(expr, |part| match part {
        Expr::ScalarFunction(call) => {
            call.func.signature().volatility > most || Nested::of(part).is_some()
        }
        other => matches!(other, Expr::OuterReferenceColumn(..)),
    })
}
