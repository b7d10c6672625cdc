//! The arguments of TABLESAMPLE, which are checked once they are known.

use common::datum::Datum;
use common::sqlstate::SqlState;

use crate::definition::{Definition, fail, row};
use crate::resolve::registry::call_hidden;
use crate::typed_expr::TypedExpr;

const PERCENTAGE: &str = "sample_percentage(float4) float4";
const SIZE: &str = "sample_size(int8) int8";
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
    let size = row(SIZE, |a| match a.value(0) {
        Datum::Int8(rows @ 0..) => Ok(Datum::Int8(*rows)),
        Datum::Null => {
            fail(SqlState::INVALID_TABLESAMPLE_ARGUMENT, "TABLESAMPLE parameter cannot be null")
        }
        _ => fail(SqlState::INVALID_TABLESAMPLE_ARGUMENT, "sample size must not be negative"),
    });
    [percentage, seed, size].map(|definition| definition.nullable().hidden()).into()
}

/// A `real` as the percentage of rows to take: 2202H unless it is from 0 to 100.
pub fn sample_percentage(value: TypedExpr) -> TypedExpr {
    TypedExpr::new(call_hidden(PERCENTAGE, vec![value.ty], value.ty, vec![value.expr]), value.ty)
}

/// A `double precision` as the seed of REPEATABLE: 2202G for NULL.
pub fn sample_seed(value: TypedExpr) -> TypedExpr {
    TypedExpr::new(call_hidden(SEED, vec![value.ty], value.ty, vec![value.expr]), value.ty)
}

/// A `bigint` as the number of rows to take: 2202H if it is negative or NULL.
pub fn sample_size(value: TypedExpr) -> TypedExpr {
    TypedExpr::new(call_hidden(SIZE, vec![value.ty], value.ty, vec![value.expr]), value.ty)
}
