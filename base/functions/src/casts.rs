//! Built-in casts: which exist ([`paths`]), and how values ([`values`]) and columns ([`kernel`])
//! are converted. `resolve::coercion` chooses the cast for an expression.

pub(crate) mod kernel;
pub(crate) mod paths;
pub(crate) mod values;

use common::datum::Datum;
use common::types::{Scalar, SqlType};

use crate::literals::{constant, decimal_constant, literal};
use crate::typed_expr::{DecimalForm, TypedExpr};

/// A numeric without modifier in the byte form; any other expression as it is.
pub(crate) fn canonical(expr: TypedExpr) -> TypedExpr {
    if expr.ty.scalar != Scalar::Numeric
        || expr.ty.is_array
        || expr.decimal == DecimalForm::of_type(expr.ty)
    {
        return expr;
    }
    let ty = expr.ty;
    if let Some(value) = constant(&expr.expr, ty) {
        return literal(&value, ty);
    }
    TypedExpr::new(
        kernel::FAMILY.call("numeric_bytes(numeric) numeric", vec![ty], ty, vec![expr.expr]),
        ty,
    )
}

/// A constant; a numeric without modifier in the smallest decimal form.
pub(crate) fn constant_of(value: &Datum, ty: SqlType) -> TypedExpr {
    if let (Datum::Numeric(number), -1) = (value, ty.typmod)
        && let Some((expr, form)) = decimal_constant(number)
    {
        return TypedExpr::decimal(expr, form);
    }
    literal(value, ty)
}

/// The decimal digits that hold every value of an integer type.
pub(crate) fn integer_digits(ty: SqlType) -> Option<u8> {
    match ty.scalar {
        _ if ty.is_array => None,
        Scalar::Int2 => Some(5),
        Scalar::Int4 => Some(10),
        Scalar::Int8 => Some(19),
        _ => None,
    }
}
