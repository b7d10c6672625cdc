//! `min` and `max` of floats are those of integers in the same order: DataFusion's own lose
//! infinities and NaN in groups.

use common::types::Scalar;
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::logical_expr::{Expr, cast};

use crate::definition::{Definition, columns};
use crate::family::Family;
use crate::kernels::unary;

const RANK: &str = "rank_of_float(float8) int8";
const VALUE: &str = "float_of_rank(int8) float8";

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        columns(RANK, |_, a| {
            unary::<Float64Type, Int64Type>(&a.args[0], DataType::Int64, |value| {
                Ok(mirrored(value.to_bits().cast_signed()))
            })
        })
        .hidden(),
        columns(VALUE, |_, a| {
            unary::<Int64Type, Float64Type>(&a.args[0], DataType::Float64, |rank| {
                Ok(f64::from_bits(mirrored(rank).cast_unsigned()))
            })
        })
        .hidden(),
    ]
}

/// The bits of negative floats descend as their values rise.
fn mirrored(bits: i64) -> i64 {
    if bits < 0 { bits ^ i64::MAX } else { bits }
}

pub(crate) fn rank(value: Expr) -> Expr {
    FAMILY.call(
        RANK,
        vec![Scalar::Float8.into()],
        Scalar::Int8.into(),
        vec![cast(value, DataType::Float64)],
    )
}

pub(crate) fn float8_of(rank: Expr) -> Expr {
    FAMILY.call(VALUE, vec![Scalar::Int8.into()], Scalar::Float8.into(), vec![rank])
}

pub(crate) fn float4_of(rank: Expr) -> Expr {
    cast(float8_of(rank), DataType::Float32)
}
