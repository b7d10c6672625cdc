//! The counts of LIMIT and OFFSET, which must not be negative.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::{Expr, lit};
use types::error::ValueError;

use crate::definition::{Definition, fail, row};
use crate::effects::has_subquery;
use crate::error::Result;
use crate::literals::constant;
use crate::resolve::registry::call_hidden;
use crate::typed_expr::TypedExpr;

const CHECKED: &str = "row_count(int8,text) int8";

pub(crate) fn definitions() -> Vec<Definition> {
    vec![row(CHECKED, |a| checked(a.int8(0)?, a.text(1)?)).hidden()]
}

/// A bigint as the count of a clause, `LIMIT` or `OFFSET`: 2201W or 2201X when it is negative, now
/// or once it is known.
pub fn row_count(count: TypedExpr, clause: &str) -> Result<TypedExpr> {
    if let Some(Datum::Int8(known)) = constant(&count.expr, count.ty) {
        checked(known, clause)?;
    }
    // What parameters decide is looked at when the limit becomes an operator.
    if !is_computed(&count.expr) {
        return Ok(count);
    }
    Ok(TypedExpr::new(with_check(count.expr, clause), count.ty))
}

/// A [`row_count`] for a limit that becomes a condition, so that no operator checks its parameters.
pub fn row_count_in_condition(count: Expr, clause: &str) -> Expr {
    let is_checked = is_computed(&count) || constant(&count, Scalar::Int8.into()).is_some();
    if is_checked { count } else { with_check(count, clause) }
}

fn is_computed(count: &Expr) -> bool {
    has_subquery(count) || count.contains_outer() || count.is_volatile()
}

fn with_check(count: Expr, clause: &str) -> Expr {
    let ty = Scalar::Int8.into();
    call_hidden(CHECKED, vec![ty, Scalar::Text.into()], ty, vec![count, lit(clause)])
}

fn checked(count: i64, clause: &str) -> Result<Datum, ValueError> {
    let code = if clause == "LIMIT" {
        SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE
    } else {
        SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE
    };
    if count < 0 {
        fail(code, format!("{clause} must not be negative"))
    } else {
        Ok(Datum::Int8(count))
    }
}
