//! Keys that represent values in bytewise comparisons: in comparisons, sorting and grouping.
//!
//! Most types compare as Arrow does. The others get a key: floats (zeros are equal, NaNs are
//! equal), numerics in byte form (without the display scale), intervals (their length),
//! character(n) (without trailing spaces), citext (in lower case), jsonb and arrays (bytes whose
//! order is theirs).

use std::sync::Arc;

use common::collations::{Collation, CollationDefinition, folded, has_texts, in_effect};
use common::columns::{cell, interval_of};
use common::datum::Datum;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryBuilder, Decimal128Array, Float32Array, Float64Array,
    StringArray,
};
use datafusion::arrow::datatypes::{DataType, Float32Type, Float64Type, IntervalMonthDayNanoType};
use datafusion::error::Result as DataFusionResult;
use datafusion::logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs};
use partition::json_key;
use types::error::ValueError;
use types::text::collation::Rules;

use crate::collation;
use crate::definition::{Call, Definition, columns, columns_typed, row, text};
use crate::error::{FunctionError, Result, internal, raise, raise_row};
use crate::family::Family;
use crate::kernels::on_array;
use crate::literals::constant;
use crate::typed_expr::{DECIMAL128_DIGITS, DecimalForm, TypedExpr};
use crate::vectorised::VectorisedFunction;

static FAMILY: Family = Family::new(definitions);

pub(crate) fn definitions() -> Vec<Definition> {
    vec![
        columns("float_key(float8) float8", float_key).hidden(),
        columns("float_key(float4) float4", float_key).hidden(),
        columns("numeric_key(numeric) bytea", numeric_key).hidden(),
        columns("bpchar_key(bpchar) text", bpchar_key).hidden(),
        row(CITEXT_KEY, |a| text(folded(a.text(0)?))).hidden(),
        columns_typed("interval_key(interval) numeric", interval_key, |_| {
            DataType::Decimal128(DECIMAL128_DIGITS, 0)
        })
        .hidden(),
        columns(VALUE_KEY, byte_key).hidden(),
    ]
}

const CITEXT_KEY: &str = "citext_key(citext) text";

/// The key of a value with parts.
const VALUE_KEY: &str = "value_key(any) bytea";

fn keyed(key: &str, expr: TypedExpr, result: Scalar) -> TypedExpr {
    TypedExpr::new(
        FAMILY.call(key, vec![expr.ty.without_typmod()], result.into(), vec![expr.expr]),
        result,
    )
}

/// Refuses a type whose values ORDER BY cannot sort.
pub fn check_order(ty: SqlType) -> Result<()> {
    if is_unordered(ty.scalar) || !ty.is_array && matches!(ty.scalar, Scalar::Xid | Scalar::Cid) {
        Err(FunctionError::Unordered(ty))
    } else {
        Ok(())
    }
}

/// Refuses a type whose values are neither equal nor different.
pub fn check_equality(ty: SqlType) -> Result<()> {
    if is_unordered(ty.scalar) { Err(FunctionError::Incomparable(ty)) } else { Ok(()) }
}

/// Whether values of a type are neither compared nor sorted.
fn is_unordered(scalar: Scalar) -> bool {
    use Scalar::{Geometry, Json, Jsonpath, Lquery, Ltxtquery, Snapshot, TxidSnapshot, Void, Xml};
    match scalar {
        Scalar::Cstring => true,
        Scalar::Array(of) => is_unordered(of.definition().base.scalar),
        Scalar::Row(of) if !of.definition().is_anonymous() => {
            of.definition().visible().any(|(_, column)| is_unordered(column.ty.scalar))
        }
        _ => matches!(
            scalar,
            Json | Jsonpath
                | Xml
                | Lquery
                | Ltxtquery
                | Void
                | Geometry(_)
                | Snapshot
                | TxidSnapshot
        ),
    }
}

/// The key of an expression whose type is decided; `None` for types without an order.
pub(crate) fn order_key(expr: TypedExpr) -> Option<TypedExpr> {
    if let Some(rules) =
        expr.collation.rules().filter(|_| has_texts(expr.ty) && !is_unordered(expr.ty.scalar))
    {
        return Some(collated_key(expr, rules));
    }
    Some(match expr.ty.scalar {
        scalar if is_unordered(scalar) => return None,
        scalar
            if expr.ty.is_array
                || scalar.is_row()
                || matches!(scalar, Scalar::Jsonb | Scalar::Char | Scalar::Vector(_)) =>
        {
            keyed(VALUE_KEY, expr, Scalar::Bytea)
        }
        Scalar::Range(kind) | Scalar::Multirange(kind) if !kind.is_own_key() => {
            keyed(VALUE_KEY, expr, Scalar::Bytea)
        }
        Scalar::Float4 | Scalar::Float8 if is_plain_float(&expr) => expr,
        Scalar::Float4 => keyed("float_key(float4) float4", expr, Scalar::Float4),
        Scalar::Float8 => keyed("float_key(float8) float8", expr, Scalar::Float8),
        Scalar::Numeric if expr.decimal.is_none() => {
            keyed("numeric_key(numeric) bytea", expr, Scalar::Bytea)
        }
        Scalar::Bpchar => keyed("bpchar_key(bpchar) text", expr, Scalar::Text),
        Scalar::Citext => crate::literals::fold(keyed(CITEXT_KEY, expr, Scalar::Text)),
        Scalar::Interval => {
            let key = FAMILY.call(
                "interval_key(interval) numeric",
                vec![Scalar::Interval.into()],
                Scalar::Numeric.into(),
                vec![expr.expr],
            );
            TypedExpr::decimal(key, DecimalForm { precision: DECIMAL128_DIGITS, scale: 0 })
        }
        _ => expr,
    })
}

/// The key of texts in the order of a locale.
pub(crate) fn collated_key(expr: TypedExpr, rules: &CollationDefinition) -> TypedExpr {
    if expr.ty.is_array || !collation::is_collatable(expr.ty) {
        let key = FAMILY.call_collated(
            VALUE_KEY,
            expr.collation,
            vec![expr.ty],
            Scalar::Bytea.into(),
            vec![expr.expr],
        );
        return TypedExpr::new(key, Scalar::Bytea);
    }
    collation::compared(&compared_text(expr), rules)
}

/// A text without what its type ignores. A domain gives the same expression as its base type, so
/// that both match an index.
pub(super) fn compared_text(expr: TypedExpr) -> TypedExpr {
    let expr = TypedExpr::new(expr.expr, expr.ty.scalar);
    match expr.ty.scalar {
        Scalar::Bpchar => keyed("bpchar_key(bpchar) text", expr, Scalar::Text),
        Scalar::Citext => keyed(CITEXT_KEY, expr, Scalar::Text),
        _ => expr,
    }
}

/// A constant float that is its own key.
fn is_plain_float(expr: &TypedExpr) -> bool {
    match constant(&expr.expr, expr.ty) {
        Some(Datum::Float8(v)) => v != 0.0 && !v.is_nan(),
        Some(Datum::Float4(v)) => v != 0.0 && !v.is_nan(),
        Some(Datum::Null) => true,
        _ => is_float_key(&expr.expr),
    }
}

/// Whether an expression is a float's key already.
fn is_float_key(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.func.name().starts_with("float_key("))
}

/// The expression that a sort key was made of.
pub(crate) fn without_key(key: TypedExpr) -> TypedExpr {
    if let Expr::ScalarFunction(call) = &key.expr
        && let Some(function) = call.func.inner().downcast_ref::<VectorisedFunction>()
        && let (true, [ty, ..], [arg, ..]) = (
            function.is_key() || function.is("collation_class"),
            function.arg_types(),
            call.args.as_slice(),
        )
    {
        return without_key(TypedExpr::new(arg.clone(), *ty).collated(key.collation));
    }
    key
}

fn only(args: &ScalarFunctionArgs) -> DataFusionResult<&ColumnarValue> {
    args.args.first().ok_or_else(|| internal("a key has one argument"))
}

fn float_key(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    on_array(only(args)?, |array| {
        Ok(match array.data_type() {
            DataType::Float32 => {
                let keys: Float32Array = array
                    .as_primitive::<Float32Type>()
                    .unary(|v| if v.is_nan() { f32::NAN } else { v + 0.0 });
                Arc::new(keys) as ArrayRef
            }
            _ => {
                let keys: Float64Array = array
                    .as_primitive::<Float64Type>()
                    .unary(|v| if v.is_nan() { f64::NAN } else { v + 0.0 });
                Arc::new(keys)
            }
        })
    })
}

fn numeric_key(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    on_array(only(args)?, |array| {
        let bytes = crate::casts::kernel::to_bytes(array)?;
        let forms = bytes.as_binary::<i32>();
        let mut builder = BinaryBuilder::with_capacity(forms.len(), forms.value_data().len());
        for form in forms {
            builder.append_option(form.map(|form| &form[..Numeric::sortable_prefix_len(form)]));
        }
        Ok(Arc::new(builder.finish()))
    })
}

fn bpchar_key(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    on_array(only(args)?, |array| {
        let trimmed: StringArray = array
            .as_string::<i32>()
            .iter()
            .map(|text| text.map(|t| t.trim_end_matches(' ')))
            .collect();
        Ok(Arc::new(trimmed))
    })
}

fn interval_key(_: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    on_array(only(args)?, |array| {
        let keys: Decimal128Array = array
            .as_primitive::<IntervalMonthDayNanoType>()
            .unary(|v| interval_of(v).total_micros());
        Ok(Arc::new(keys.with_precision_and_scale(DECIMAL128_DIGITS, 0)?))
    })
}

fn byte_key(call: &Call<'_>, args: &ScalarFunctionArgs) -> DataFusionResult<ColumnarValue> {
    let ty = *call.arg_types.first().ok_or_else(|| internal("a key has one argument"))?;
    on_array(only(args)?, |array| {
        let mut builder = BinaryBuilder::with_capacity(array.len(), array.len() * 16);
        let mut key = Vec::new();
        for row in 0..array.len() {
            let value = cell(array, row, ty).map_err(raise_row)?;
            if value.is_null() {
                builder.append_null();
                continue;
            }
            key.clear();
            write_key_by(&value, ty, call.collation, &mut key).map_err(raise)?;
            builder.append_value(&key);
        }
        Ok(Arc::new(builder.finish()))
    })
}

/// Appends bytes whose order is the values' order. No key is the beginning of another.
pub(crate) fn write_key(value: &Datum, ty: SqlType, out: &mut Vec<u8>) -> Result<(), ValueError> {
    write_key_by(value, ty, None, out)
}

/// The same with texts in the order of a locale.
pub(crate) fn write_key_by(
    value: &Datum,
    ty: SqlType,
    collation: Option<Collation>,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    match value {
        Datum::Null => {}
        Datum::Bool(v) => out.push(u8::from(*v)),
        Datum::Int2(v) => out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 15)).to_be_bytes()),
        Datum::Int4(v) | Datum::Date(v) => {
            out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 31)).to_be_bytes())
        }
        Datum::Int8(v) | Datum::Time(v) | Datum::Timestamp(v) => {
            out.extend_from_slice(&(v.cast_unsigned() ^ (1 << 63)).to_be_bytes())
        }
        Datum::Float4(v) => write_float(f64::from(*v), out),
        Datum::Float8(v) => write_float(*v, out),
        Datum::Numeric(v) => {
            let form = v.sortable();
            out.extend_from_slice(&form[..Numeric::sortable_prefix_len(&form)]);
        }
        Datum::Text(v) if ty.scalar == Scalar::Jsonb => {
            let collated: json_key::WriteString<'_> =
                &|text, out| write_text(text, collation, out).ok();
            json_key::encode_by(v, collation.map(|_| collated), out)
                .ok_or_else(|| ValueError::syntax("jsonb", v.as_str()))?
        }
        Datum::Text(v) if ty.scalar == Scalar::Char => {
            out.push(types::value::text_input::byte_of_char(v))
        }
        Datum::Text(v) if ty.scalar == Scalar::Citext => write_text(&folded(v), collation, out)?,
        Datum::Text(v) => write_text(
            if ty.scalar == Scalar::Bpchar { v.trim_end_matches(' ') } else { v },
            collation,
            out,
        )?,
        Datum::Bytea(v) if let Some(kind) = ty.scalar.range_kind() => {
            let bound = |bytes: &[u8], out: &mut Vec<u8>| {
                let (value, used) = kind.take_value(bytes)?;
                write_key_by(&value, kind.element(), kind.collation(), out).ok().map(|()| used)
            };
            common::ranges::recode(v, ty.scalar, out, bound)
                .ok_or_else(|| ValueError::new(SqlState::DATA_CORRUPTED, "a range is malformed"))?;
        }
        Datum::Bytea(v) if ty.scalar.is_row() => {
            for (ty, value, own) in types::value::record_text::collated_columns(v, ty)? {
                out.push(if value.is_null() { 2 } else { 1 });
                write_key_by(&value, ty, in_effect(own, ty, collation), out)?;
            }
            out.push(0);
        }
        Datum::Bytea(v) if let Scalar::Vector(kind) = ty.scalar => out.extend(kind.sort_key(v)),
        Datum::Bytea(v) => write_bytes(v, out),
        Datum::Uuid(v) => out.extend_from_slice(v),
        Datum::Interval(v) => {
            out.extend_from_slice(&(v.total_micros().cast_unsigned() ^ (1 << 127)).to_be_bytes())
        }
        Datum::Oid(v) => out.extend_from_slice(&v.to_be_bytes()),
        Datum::Array(elements) => {
            for element in elements.iter() {
                out.push(if element.is_null() { 2 } else { 1 });
                write_key_by(element, ty.element(), collation, out)?;
            }
            out.push(0);
            out.push(elements.dimensions().len() as u8);
            for number in elements.shape() {
                out.extend_from_slice(&(number.cast_unsigned() ^ (1 << 31)).to_be_bytes());
            }
        }
    }
    Ok(())
}

fn write_text(
    text: &str,
    collation: Option<Collation>,
    out: &mut Vec<u8>,
) -> Result<(), ValueError> {
    match collation.map(Collation::definition) {
        Some(CollationDefinition { locale: Some(locale), is_deterministic, .. }) => {
            let (write, mut key) =
                (if *is_deterministic { Rules::write_key } else { Rules::write_class }, Vec::new());
            write(&*Rules::of(locale)?, text, &mut key);
            write_bytes(&key, out);
        }
        _ => write_bytes(text.as_bytes(), out),
    }
    Ok(())
}

fn write_float(value: f64, out: &mut Vec<u8>) {
    let bits = if value.is_nan() { f64::NAN.to_bits() } else { (value + 0.0).to_bits() };
    let ordered = if bits >> 63 == 1 { !bits } else { bits | (1 << 63) };
    out.extend_from_slice(&ordered.to_be_bytes());
}

fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    for byte in bytes {
        out.push(*byte);
        if *byte == 0 {
            out.push(0xff);
        }
    }
    out.extend_from_slice(&[0, 0]);
}
