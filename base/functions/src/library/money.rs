//! The arithmetic of `money`.

use common::datum::Datum;
use common::types::Scalar;
use types::error::ValueError;
use types::numeric::{decimal, money};

use crate::definition::{Args, Definition, RowFn, row, text};

/// Hundredths in a unit.
const SCALE: i64 = 100;

pub(crate) fn definitions() -> Vec<Definition> {
    let mut out = vec![
        row("+(money,money) money", |a| amount(a.int8(0)?.checked_add(a.int8(1)?))),
        row("-(money,money) money", |a| amount(a.int8(0)?.checked_sub(a.int8(1)?))),
        row("/(money,money) float8", |a| match a.int8(1)? {
            0 => Err(ValueError::division_by_zero()),
            divisor => Ok(Datum::Float8(a.int8(0)? as f64 / divisor as f64)),
        }),
        row("cash_words(money) text", |a| text(money::words(a.int8(0)?))),
    ];
    for ty in ["int2", "int4", "int8"] {
        out.push(row(&format!("*(money,{ty}) money"), |a| {
            amount(a.int8(0)?.checked_mul(whole(a, 1)?))
        }));
        out.push(row(&format!("*({ty},money) money"), |a| {
            amount(a.int8(1)?.checked_mul(whole(a, 0)?))
        }));
        out.push(row(&format!("/(money,{ty}) money"), |a| match whole(a, 1)? {
            0 => Err(ValueError::division_by_zero()),
            divisor => amount(a.int8(0)?.checked_div(divisor)),
        }));
    }
    let quotient: RowFn = |a| match float(a, 1)? {
        0.0 => Err(ValueError::division_by_zero()),
        divisor => rounded(a.int8(0)? as f64 / divisor),
    };
    for ty in ["float4", "float8"] {
        out.push(row(&format!("*(money,{ty}) money"), |a| {
            rounded(a.int8(0)? as f64 * float(a, 1)?)
        }));
        out.push(row(&format!("*({ty},money) money"), |a| {
            rounded(a.int8(1)? as f64 * float(a, 0)?)
        }));
        out.push(row(&format!("/(money,{ty}) money"), quotient));
    }
    out
}

fn amount(value: Option<i64>) -> Result<Datum, ValueError> {
    value.map(Datum::Int8).ok_or_else(|| ValueError::out_of_range("money"))
}

/// The nearest amount, of two the even one.
fn rounded(value: f64) -> Result<Datum, ValueError> {
    let value = value.round_ties_even();
    amount((value >= i64::MIN as f64 && value < -(i64::MIN as f64)).then_some(value as i64))
}

fn whole(args: &Args<'_>, index: usize) -> Result<i64, ValueError> {
    match args.value(index) {
        Datum::Int2(value) => Ok(i64::from(*value)),
        Datum::Int4(value) => Ok(i64::from(*value)),
        _ => args.int8(index),
    }
}

fn float(args: &Args<'_>, index: usize) -> Result<f64, ValueError> {
    if let Datum::Float4(value) = args.value(index) {
        Ok(f64::from(*value))
    } else {
        args.float8(index)
    }
}

/// A number as an amount, or an amount as a number; `None` when the types are others.
pub(crate) fn cast(value: &Datum, from: Scalar, to: Scalar) -> Option<Result<Datum, ValueError>> {
    let hundredths = |value: i64| {
        value.checked_mul(SCALE).map(Datum::Int8).ok_or_else(|| ValueError::out_of_range("bigint"))
    };
    Some(match (value, from, to) {
        (Datum::Int8(amount), Scalar::Money, Scalar::Numeric) => {
            Ok(Datum::Numeric(common::numeric::Numeric::from_unscaled(i128::from(*amount), 2)))
        }
        (Datum::Int4(value), _, Scalar::Money) => hundredths(i64::from(*value)),
        (Datum::Int8(value), _, Scalar::Money) => hundredths(*value),
        (Datum::Numeric(value), _, Scalar::Money) => decimal::mul(value, &SCALE.into())
            .and_then(|value| decimal::to_int8(&value))
            .map(Datum::Int8),
        _ => return None,
    })
}
