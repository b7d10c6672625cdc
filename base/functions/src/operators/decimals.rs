//! Numerics that travel as Arrow decimals, and the arithmetic of numerics in either form.
//!
//! The sum, difference, product or remainder of two decimals is a decimal as long as the digits
//! that its type needs fit: then it is computed of the unscaled integers, which cannot overflow;
//! NaN is the largest of these ([`Numeric::UNSCALED_NAN`]). Everything else goes through single
//! values.

use common::datum::Datum;
use common::numeric::Numeric;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::{
    ArrowNativeTypeOp, DataType, Decimal128Type, Decimal256Type, DecimalType, i256,
};
use datafusion::common::ScalarValue;
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::expr::Cast;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use types::error::ValueError;
use types::numeric::decimal;

use crate::casts::{canonical, constant_of};
use crate::definition::{Args, Build, Call, Definition, build, columns_typed, row};
use crate::error::{Result, internal};
use crate::family::Family;
use crate::kernels;
use crate::literals::{constant, decimal_constant, is_null_literal};
use crate::typed_expr::{DECIMAL128_DIGITS, DecimalForm, TypedExpr};

const WIDEN: &str = "decimal_widen(numeric,numeric) numeric";

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        build("+(numeric,numeric) numeric", |b, args| binary(b, args, Op::Add)),
        build("-(numeric,numeric) numeric", |b, args| binary(b, args, Op::Subtract)),
        build("*(numeric,numeric) numeric", |b, args| binary(b, args, Op::Multiply)),
        build("%(numeric,numeric) numeric", |b, args| binary(b, args, Op::Remainder)),
        build("mod(numeric,numeric) numeric", |b, args| binary(b, args, Op::Remainder)),
        row("/(numeric,numeric) numeric", |a| two(a, decimal::div)),
        build("-(numeric) numeric", negated),
        build("+(numeric) numeric", |_, mut args| {
            args.pop().ok_or_else(|| crate::error::FunctionError::Internal("no operand".into()))
        }),
        columns_typed(
            "decimal_add(numeric,numeric) numeric",
            |_, a| on_columns(a, Op::Add),
            |t| result_type(t, Op::Add),
        )
        .hidden(),
        columns_typed(
            "decimal_subtract(numeric,numeric) numeric",
            |_, a| on_columns(a, Op::Subtract),
            |t| result_type(t, Op::Subtract),
        )
        .hidden(),
        columns_typed(
            "decimal_multiply(numeric,numeric) numeric",
            |_, a| on_columns(a, Op::Multiply),
            |t| result_type(t, Op::Multiply),
        )
        .hidden(),
        columns_typed(
            "decimal_remainder(numeric,numeric) numeric",
            |_, a| on_columns(a, Op::Remainder),
            |t| result_type(t, Op::Remainder),
        )
        .hidden(),
        // The sum with a zero of the form that is wanted.
        columns_typed(
            WIDEN,
            |_, a| on_columns(a, Op::Add),
            |t| t.last().cloned().unwrap_or(DataType::Binary),
        )
        .hidden(),
        columns_typed("decimal_negate(numeric) numeric", negate, |t| {
            t.first().cloned().unwrap_or(DataType::Binary)
        })
        .hidden(),
        row("exact_add(numeric,numeric) numeric", |a| two(a, decimal::add)).hidden(),
        row("exact_subtract(numeric,numeric) numeric", |a| two(a, decimal::sub)).hidden(),
        row("exact_multiply(numeric,numeric) numeric", |a| two(a, decimal::mul)).hidden(),
        row("exact_remainder(numeric,numeric) numeric", |a| two(a, decimal::rem)).hidden(),
        row("exact_negate(numeric) numeric", |a| Ok(Datum::Numeric(decimal::neg(a.numeric(0)?))))
            .hidden(),
    ]
}

/// Applies an operation to two numerics.
pub(crate) fn two(
    args: &Args<'_>,
    op: fn(&Numeric, &Numeric) -> Result<Numeric, ValueError>,
) -> Result<Datum, ValueError> {
    op(args.numeric(0)?, args.numeric(1)?).map(Datum::Numeric)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Op {
    Add,
    Subtract,
    Multiply,
    Remainder,
}

/// The digits that the result needs.
fn result_form(op: Op, a: DecimalForm, b: DecimalForm) -> Option<DecimalForm> {
    let (scale_a, scale_b) = (i32::from(a.scale), i32::from(b.scale));
    let scale = scale_a.max(scale_b);
    let whole = a.whole_digits().max(b.whole_digits());
    match op {
        Op::Add | Op::Subtract => DecimalForm::new(whole + scale + 1, scale),
        Op::Multiply => {
            DecimalForm::new(i32::from(a.precision) + i32::from(b.precision), scale_a + scale_b)
        }
        Op::Remainder => DecimalForm::new(whole + scale, scale),
    }
}

fn form_of(ty: &DataType) -> Option<DecimalForm> {
    match ty {
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
            Some(DecimalForm { precision: *precision, scale: *scale })
        }
        _ => None,
    }
}

fn result_type(args: &[DataType], op: Op) -> DataType {
    match args {
        [a, b] => form_of(a)
            .zip(form_of(b))
            .and_then(|(a, b)| result_form(op, a, b))
            .map_or(DataType::Binary, DecimalForm::arrow),
        _ => DataType::Binary,
    }
}

/// The expression as a decimal, if its digits are known to fit one.
pub(crate) fn as_decimal(expr: &TypedExpr) -> Option<TypedExpr> {
    if expr.decimal.is_some() {
        return Some(expr.clone());
    }
    match constant(&expr.expr, expr.ty) {
        Some(Datum::Numeric(value)) => {
            decimal_constant(&value).map(|(expr, form)| TypedExpr::decimal(expr, form))
        }
        _ => None,
    }
}

fn binary(build: &Build<'_>, args: Vec<TypedExpr>, op: Op) -> Result<TypedExpr> {
    let [left, right] = args.as_slice() else {
        return Err(crate::error::FunctionError::Internal(format!(
            "{} takes two operands",
            build.name
        )));
    };
    let numeric: SqlType = Scalar::Numeric.into();
    if let (Some(a), Some(b)) = (as_decimal(left), as_decimal(right))
        && let (Some(form_a), Some(form_b)) = (a.decimal, b.decimal)
        && let Some(form) = result_form(op, form_a, form_b)
    {
        let key = match op {
            Op::Add => "decimal_add(numeric,numeric) numeric",
            Op::Subtract => "decimal_subtract(numeric,numeric) numeric",
            Op::Multiply => "decimal_multiply(numeric,numeric) numeric",
            Op::Remainder => "decimal_remainder(numeric,numeric) numeric",
        };
        return Ok(TypedExpr::decimal(
            FAMILY.call(key, vec![numeric; 2], numeric, vec![a.expr, b.expr]),
            form,
        ));
    }
    let key = match op {
        Op::Add => "exact_add(numeric,numeric) numeric",
        Op::Subtract => "exact_subtract(numeric,numeric) numeric",
        Op::Multiply => "exact_multiply(numeric,numeric) numeric",
        Op::Remainder => "exact_remainder(numeric,numeric) numeric",
    };
    let operands = args.into_iter().map(|a| a.expr).collect();
    Ok(TypedExpr::new(FAMILY.call(key, vec![numeric; 2], numeric, operands), numeric))
}

/// A decimal in a form of more digits.
fn widened(expr: Expr, form: DecimalForm) -> Expr {
    // What was an integer is no NaN, and the planner sees through Arrow's casts.
    if matches!(expr, Expr::Cast(_)) {
        return Expr::Cast(Cast::new(Box::new(expr), form.arrow()));
    }
    let zero =
        Expr::Literal(ScalarValue::new_zero(&form.arrow()).unwrap_or(ScalarValue::Null), None);
    FAMILY.call(WIDEN, vec![Scalar::Numeric.into(); 2], Scalar::Numeric.into(), vec![expr, zero])
}

fn negated(_: &Build<'_>, mut args: Vec<TypedExpr>) -> Result<TypedExpr> {
    let operand =
        args.pop().ok_or_else(|| crate::error::FunctionError::Internal("no operand".into()))?;
    let numeric: SqlType = Scalar::Numeric.into();
    if let Some(Datum::Numeric(value)) = constant(&operand.expr, operand.ty) {
        return Ok(constant_of(&Datum::Numeric(decimal::neg(&value)), numeric));
    }
    let key = if operand.decimal.is_some() {
        "decimal_negate(numeric) numeric"
    } else {
        "exact_negate(numeric) numeric"
    };
    Ok(TypedExpr {
        expr: FAMILY.call(key, vec![numeric], numeric, vec![operand.expr]),
        ty: numeric,
        decimal: operand.decimal,
        ..operand
    })
}

/// The form that holds all of these numerics; `None` when some of them travel as bytes.
pub(crate) fn common_form(exprs: &[TypedExpr]) -> Option<DecimalForm> {
    let mut forms = exprs
        .iter()
        .filter(|e| !is_null_literal(&e.expr))
        .map(|e| as_decimal(e).and_then(|d| d.decimal));
    let first = forms.next()??;
    let (whole, scale) = forms.try_fold(
        (first.whole_digits(), i32::from(first.scale)),
        |(whole, scale), form| {
            form.map(|form| (whole.max(form.whole_digits()), scale.max(i32::from(form.scale))))
        },
    )?;
    DecimalForm::new(whole + scale, scale)
}

/// An expression that has a decimal form, in a form that holds all of its values.
pub(crate) fn in_form(expr: TypedExpr, form: DecimalForm) -> TypedExpr {
    let ty =
        if DecimalForm::of_type(expr.ty) == Some(form) { expr.ty } else { Scalar::Numeric.into() };
    if is_null_literal(&expr.expr) {
        let null = ScalarValue::try_from(&form.arrow()).unwrap_or(ScalarValue::Null);
        return TypedExpr { expr: Expr::Literal(null, None), ty, decimal: Some(form), ..expr };
    }
    if let Some(Datum::Numeric(value)) = constant(&expr.expr, expr.ty)
        && form.precision <= DECIMAL128_DIGITS
        && let Some(unscaled) = value.to_unscaled(form.scale)
    {
        let literal = ScalarValue::Decimal128(Some(unscaled), form.precision, form.scale);
        return TypedExpr { expr: Expr::Literal(literal, None), ty, decimal: Some(form), ..expr };
    }
    match as_decimal(&expr) {
        Some(decimal) if decimal.decimal == Some(form) => TypedExpr { ty, ..decimal },
        Some(decimal) => {
            TypedExpr { expr: widened(decimal.expr, form), ty, decimal: Some(form), ..decimal }
        }
        None => expr,
    }
}

/// Brings two numerics into one form, for comparing them. A constant takes the other's form if that
/// loses nothing.
pub(crate) fn comparable(left: TypedExpr, right: TypedExpr) -> (TypedExpr, TypedExpr) {
    for (one, other) in [(&left, &right), (&right, &left)] {
        if let (Some(form), Some(Datum::Numeric(value))) =
            (one.decimal, constant(&other.expr, other.ty))
            && form.precision <= DECIMAL128_DIGITS
            && value
                .to_unscaled(form.scale)
                .is_some_and(|v| v.unsigned_abs() < 10_u128.pow(u32::from(form.precision)))
        {
            return (in_form(left.clone(), form), in_form(right.clone(), form));
        }
    }
    match common_form(&[left.clone(), right.clone()]) {
        Some(form) => (in_form(left, form), in_form(right, form)),
        None => (in_bytes(left), in_bytes(right)),
    }
}

/// A numeric in the sortable byte form.
fn in_bytes(expr: TypedExpr) -> TypedExpr {
    canonical(TypedExpr { ty: Scalar::Numeric.into(), ..expr })
}

/// A value of a Decimal128 as one of a Decimal256.
#[inline]
pub(crate) fn wide(unscaled: i128) -> i256 {
    if unscaled == Numeric::UNSCALED_NAN { i256::MAX } else { i256::from_i128(unscaled) }
}

fn on_columns(args: &ScalarFunctionArgs, op: Op) -> DataFusionResult<ColumnarValue> {
    if let DataType::Decimal128(..) = args.return_type() {
        return unscaled::<Decimal128Type>(args, op, 10);
    }
    let widen = |arg: &ColumnarValue| match arg.data_type() {
        DataType::Decimal128(precision, scale) => kernels::unary::<Decimal128Type, Decimal256Type>(
            arg,
            DataType::Decimal256(precision, scale),
            |value| Ok(wide(value)),
        ),
        _ => Ok(arg.clone()),
    };
    let args = ScalarFunctionArgs {
        args: args.args.iter().map(widen).collect::<DataFusionResult<_>>()?,
        ..args.clone()
    };
    unscaled::<Decimal256Type>(&args, op, i256::from_i128(10))
}

/// The operation on operands of the result's width.
fn unscaled<T: DecimalType>(
    args: &ScalarFunctionArgs,
    op: Op,
    ten: T::Native,
) -> DataFusionResult<ColumnarValue> {
    let scale = |ty: &DataType| form_of(ty).map_or(0, |form| form.scale);
    let [left, right] = args.args.as_slice() else {
        return Err(internal("an operator has two operands"));
    };
    let [left, right] = [left, right].map(|arg| {
        ten.pow_wrapping(scale(args.return_type()).abs_diff(scale(&arg.data_type())).into())
    });
    match op {
        Op::Add => unless_nan::<T>(args, |a, b| {
            Ok(a.mul_wrapping(left).add_wrapping(b.mul_wrapping(right)))
        }),
        Op::Subtract => unless_nan::<T>(args, |a, b| {
            Ok(a.mul_wrapping(left).sub_wrapping(b.mul_wrapping(right)))
        }),
        Op::Multiply => unless_nan::<T>(args, |a, b| Ok(a.mul_wrapping(b))),
        Op::Remainder => unless_nan::<T>(args, |a, b| {
            a.mul_wrapping(left)
                .mod_checked(b.mul_wrapping(right))
                .map_err(|_| ValueError::division_by_zero())
        }),
    }
}

fn unless_nan<T: DecimalType>(
    args: &ScalarFunctionArgs,
    op: impl Fn(T::Native, T::Native) -> Result<T::Native, ValueError>,
) -> DataFusionResult<ColumnarValue> {
    let nan = T::Native::MAX_TOTAL_ORDER;
    kernels::binary::<T, T, T>(args, args.return_type().clone(), |a, b| {
        if a == nan || b == nan { Ok(nan) } else { op(a, b) }
    })
}

fn negate(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let zero = ColumnarValue::Scalar(ScalarValue::new_zero(args.return_type())?);
    on_columns(
        &ScalarFunctionArgs { args: [&[zero], args.args.as_slice()].concat(), ..args.clone() },
        Op::Subtract,
    )
}
