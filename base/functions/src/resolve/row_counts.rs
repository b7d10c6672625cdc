//! The counts of LIMIT and OFFSET, which must not be negative.

use common::datum::Datum;
use common::sqlstate::SqlState;
use common::types::Scalar;
use datafusion::logical_expr::lit;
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
    if !has_subquery(&count.expr) && !count.expr.contains_outer() && !count.expr.is_volatile() {
        return Ok(count);
    }
    Ok(TypedExpr::new(
        call_hidden(
            CHECKED,
            vec![count.ty, Scalar::Text.into()],
            count.ty,
            vec![count.expr, lit(clause)],
        ),
        count.ty,
    ))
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
