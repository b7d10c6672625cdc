//! The expressions that ORDER BY sorts by and GROUP BY groups by; the keys themselves are in
//! [`crate::operators::keys`].

use common::ranges::RangeKind;
use common::types::Scalar;

use crate::collation::{self, Derivation};
use crate::context::ExprContext;
use crate::error::{FunctionError, Result};
use crate::operators::keys::{collated_key, order_key};
use crate::resolve::coercion::settle_unknown;
use crate::typed_expr::TypedExpr;

/// What `ORDER BY` sorts by; 42883 for types without an order.
pub fn sort_key_expr(cx: &ExprContext<'_>, expr: TypedExpr) -> Result<TypedExpr> {
    let expr = settle_unknown(cx, expr)?;
    collation::of_call("<", std::slice::from_ref(&expr))?;
    let ty = expr.ty;
    // These are equal or not, and no more.
    let has_order = !matches!(ty.scalar, Scalar::Xid | Scalar::Cid);
    let collation = expr.collation.in_database(ty, cx.settings);
    order_key(TypedExpr { collation, ..expr })
        .filter(|_| has_order)
        .ok_or(FunctionError::Unordered(ty))
}

/// The key that identifies equal values in GROUP BY, DISTINCT and the like; 42883 for types without
/// an equality. It need not be of the value's type: who shows a value of the group takes the first.
pub fn group_key_expr(cx: &ExprContext<'_>, expr: TypedExpr) -> Result<TypedExpr> {
    let expr = settle_unknown(cx, expr)?;
    let ty = expr.ty;
    if let Some(rules) = expr.collation.rules().filter(|rules| !rules.is_deterministic) {
        return Ok(collated_key(expr, rules));
    }
    // All values of character(n) end with as many spaces as they need.
    let is_own_key = if ty.is_array {
        has_one_form(ty.scalar)
    } else {
        ty.scalar == Scalar::Char || ty.scalar == Scalar::Bpchar && ty.typmod >= 0
    };
    // A collation that keeps different texts apart does not matter here.
    let expr = TypedExpr { collation: Derivation::Default, ..expr };
    if is_own_key { Ok(expr) } else { order_key(expr).ok_or(FunctionError::Incomparable(ty)) }
}

/// Whether equal values of the type are the same bytes.
fn has_one_form(scalar: Scalar) -> bool {
    let has_several = matches!(
        scalar,
        Scalar::Float4
            | Scalar::Float8
            | Scalar::Numeric
            | Scalar::Interval
            | Scalar::Bpchar
            | Scalar::Citext
            | Scalar::Json
            | Scalar::Jsonb
            | Scalar::Jsonpath
            | Scalar::Xml
            | Scalar::Void
            | Scalar::Vector(_)
            | Scalar::Array(_)
    );
    !has_several && !scalar.is_row() && scalar.range_kind().is_none_or(RangeKind::is_own_key)
}
