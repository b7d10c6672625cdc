//! Single values between DataFusion's form and ours. The common types convert directly; any other
//! goes through a column of one row.

use std::any::Any;

use common::columns::cell;
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use datafusion::arrow::array::ArrowPrimitiveType;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::error::Result;

use crate::error::raise_row;
use crate::large_values::LARGE_BYTES;

/// A value of one of the common types of fixed width.
pub fn fixed_scalar(value: &Datum, ty: SqlType) -> Option<ScalarValue> {
    Some(match (value, ty.scalar) {
        _ if ty.is_array => return None,
        (Datum::Bool(value), Scalar::Bool) => ScalarValue::Boolean(Some(*value)),
        (Datum::Int2(value), Scalar::Int2) => ScalarValue::Int16(Some(*value)),
        (Datum::Int4(value), Scalar::Int4) => ScalarValue::Int32(Some(*value)),
        (Datum::Int8(value), Scalar::Int8) => ScalarValue::Int64(Some(*value)),
        (Datum::Oid(value), Scalar::Oid) => ScalarValue::UInt32(Some(*value)),
        (Datum::Date(value), Scalar::Date) => ScalarValue::Date32(Some(*value)),
        (Datum::Timestamp(value), Scalar::Timestamp) => {
            ScalarValue::TimestampMicrosecond(Some(*value), None)
        }
        (Datum::Timestamp(value), Scalar::Timestamptz) => {
            ScalarValue::TimestampMicrosecond(Some(*value), Some("UTC".into()))
        }
        (Datum::Float8(value), Scalar::Float8) if !value.is_nan() => {
            ScalarValue::Float64(Some(*value))
        }
        (Datum::Uuid(value), Scalar::Uuid) => ScalarValue::FixedSizeBinary(16, Some(value.into())),
        _ => return None,
    })
}

/// The same, or a text that is not large.
pub(crate) fn plain_scalar(value: &Datum, ty: SqlType) -> Option<ScalarValue> {
    match (value, ty.scalar) {
        (Datum::Text(text), Scalar::Text | Scalar::Varchar | Scalar::Json | Scalar::Jsonb)
            if !ty.is_array && text.len() < LARGE_BYTES =>
        {
            Some(ScalarValue::Utf8(Some(text.clone())))
        }
        _ => fixed_scalar(value, ty),
    }
}

/// A constant as a value, read as [`cell`] reads a column.
pub(crate) fn datum_of(value: &ScalarValue, ty: SqlType) -> Result<Datum> {
    Ok(match value {
        ScalarValue::Boolean(Some(value)) => Datum::Bool(*value),
        ScalarValue::Int16(Some(value)) => Datum::Int2(*value),
        ScalarValue::Int32(Some(value)) => Datum::Int4(*value),
        ScalarValue::Int64(Some(value)) => Datum::Int8(*value),
        ScalarValue::Float64(Some(value)) => Datum::Float8(*value),
        ScalarValue::UInt32(Some(value)) => Datum::Oid(*value),
        ScalarValue::Date32(Some(value)) => Datum::Date(*value),
        ScalarValue::TimestampMicrosecond(Some(value), _) => Datum::Timestamp(*value),
        ScalarValue::Utf8(Some(text)) => Datum::Text(text.clone()),
        ScalarValue::FixedSizeBinary(_, Some(bytes)) if let Ok(uuid) = bytes[..].try_into() => {
            Datum::Uuid(uuid)
        }
        other => cell(&other.to_array()?, 0, ty).map_err(raise_row)?,
    })
}

/// The number in a constant of one of the common types, if that is `T`.
pub(crate) fn native_of<T: ArrowPrimitiveType>(value: &ScalarValue) -> Option<T::Native> {
    let native: &dyn Any = match (value, T::DATA_TYPE) {
        (ScalarValue::Int16(Some(value)), DataType::Int16) => value,
        (ScalarValue::Int32(Some(value)), DataType::Int32)
        | (ScalarValue::Date32(Some(value)), DataType::Date32) => value,
        (ScalarValue::Int64(Some(value)), DataType::Int64)
        | (
            ScalarValue::TimestampMicrosecond(Some(value), _),
            DataType::Timestamp(TimeUnit::Microsecond, _),
        ) => value,
        (ScalarValue::Float64(Some(value)), DataType::Float64) => value,
        (ScalarValue::Decimal128(Some(value), ..), DataType::Decimal128(..)) => value,
        (ScalarValue::IntervalMonthDayNano(Some(value)), DataType::Interval(_)) => value,
        _ => return None,
    };
    native.downcast_ref().copied()
}

/// A number as a constant, if its type is one of the common ones.
pub(crate) fn of_native(value: &dyn Any, ty: &DataType) -> Option<ScalarValue> {
    Some(match ty {
        DataType::Int16 => ScalarValue::Int16(Some(*value.downcast_ref()?)),
        DataType::Int32 => ScalarValue::Int32(Some(*value.downcast_ref()?)),
        DataType::Int64 => ScalarValue::Int64(Some(*value.downcast_ref()?)),
        DataType::Date32 => ScalarValue::Date32(Some(*value.downcast_ref()?)),
        DataType::Float64 => ScalarValue::Float64(Some(*value.downcast_ref()?)),
        DataType::Decimal128(precision, scale) => {
            ScalarValue::Decimal128(Some(*value.downcast_ref()?), *precision, *scale)
        }
        DataType::Timestamp(TimeUnit::Microsecond, zone) => {
            ScalarValue::TimestampMicrosecond(Some(*value.downcast_ref()?), zone.clone())
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use common::columns::array_from;

    use super::*;

    #[test]
    fn direct_conversions_agree_with_those_through_columns() {
        let values = [
            (Datum::Bool(true), Scalar::Bool),
            (Datum::Int2(-2), Scalar::Int2),
            (Datum::Int4(4), Scalar::Int4),
            (Datum::Int8(i64::MIN), Scalar::Int8),
            (Datum::Oid(7), Scalar::Oid),
            (Datum::Date(i32::MAX), Scalar::Date),
            (Datum::Timestamp(-1), Scalar::Timestamp),
            (Datum::Timestamp(-1), Scalar::Timestamptz),
            (Datum::Float8(-0.0), Scalar::Float8),
            (Datum::Uuid([7; 16]), Scalar::Uuid),
            (Datum::Text("[1]".into()), Scalar::Json),
            (Datum::Text("[1]".into()), Scalar::Jsonb),
            (Datum::Text("ä ".into()), Scalar::Varchar),
        ];
        for (value, scalar) in values {
            let expected =
                ScalarValue::try_from_array(&array_from(scalar.into(), [&value]).unwrap(), 0)
                    .unwrap();
            assert_eq!(plain_scalar(&value, scalar.into()).as_ref(), Some(&expected));
            assert_eq!(datum_of(&expected, scalar.into()).unwrap(), value);
        }
    }
}
