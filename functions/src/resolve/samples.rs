//! The arguments of TABLESAMPLE, which are checked once they are known.

use common::datum::Datum;
use common::sqlstate::SqlState;

use crate::definition::{Definition, fail, row};
use crate::resolve::registry::call_hidden;
use crate::typed_expr::TypedExpr;

const PERCENTAGE: &str = "sample_percentage(float4) float4";
const SEED: &str = "sample_seed(float8) float8";

pub(crate) fn definitions() -> Vec<Definition> {
    let percentage = row(PERCENTAGE, |a| match a.value(0) {
        Datum::Float4(percent) if (0.0..=100.0).contains(percent) => Ok(Datum::Float4(*percent)),
        Datum::Null => {
            fail(SqlState::INVALID_TABLESAMPLE_ARGUMENT, "TABLESAMPLE parameter cannot be null")
        }
        _ => fail(
            SqlState::INVALID_TABLESAMPLE_ARGUMENT,
            "sample percentage must be between 0 and 100",
        ),
    });
    let seed = row(SEED, |a| match a.value(0) {
        Datum::Null => fail(
            SqlState::INVALID_TABLESAMPLE_REPEAT,
            "TABLESAMPLE REPEATABLE parameter cannot be null",
        ),
        seed => Ok(seed.clone()),
    });
    vec![percentage.nullable().hidden(), seed.nullable().hidden()]
}

/// A `real` as the percentage of rows to take: 2202H unless it is from 0 to 100.
pub fn sample_percentage(value: TypedExpr) -> TypedExpr {
    TypedExpr::new(call_hidden(PERCENTAGE, vec![value.ty], value.ty, vec![value.expr]), value.ty)
}

/// A `double precision` as the seed of REPEATABLE: 2202G for NULL.
pub fn sample_seed(value: TypedExpr) -> TypedExpr {
    TypedExpr::new(call_hidden(SEED, vec![value.ty], value.ty, vec![value.expr]), value.ty)
}
