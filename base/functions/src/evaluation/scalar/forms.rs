//! The Arrow form that a single value would have in a column.

use std::borrow::Cow;

use common::columns::arrow_interval;
use common::datum::Datum;
use common::numeric::Numeric;
use common::types::{Scalar, SqlType};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::ColumnarValue;

use crate::error::{internal, raise_row};
use crate::large_values::scalars::plain_scalar;
use crate::large_values::{column_of, into_datum, is_large};

/// The error is boxed, so that the results of nodes stay small.
pub(super) type Evaluated<T> = Result<T, Box<DataFusionError>>;

/// The SQL type and the Arrow type of a node.
#[derive(Clone)]
pub(super) struct Form {
    pub(super) ty: SqlType,
    pub(super) arrow: DataType,
}

impl Form {
    /// That of a column.
    pub(super) fn of(ty: impl Into<SqlType>) -> Self {
        let ty = ty.into();
        Self { ty, arrow: ty.arrow() }
    }

    /// Whether its values are the same `Datum`s for a reader that expects `ty`. Only bytes can be
    /// read in several ways.
    pub(super) fn reads_as(&self, ty: SqlType) -> bool {
        let kind = |ty: SqlType| (ty.is_array, ty.scalar == Scalar::Numeric);
        self.arrow != DataType::Binary || kind(self.ty) == kind(ty)
    }

    /// The scale of all its values, if they are decimals.
    pub(super) fn scale(&self) -> Option<i8> {
        match self.arrow {
            DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(scale),
            _ => None,
        }
    }

    /// The value as it would come out of a column.
    #[inline]
    pub(super) fn normalised<'a>(&self, value: Cow<'a, Datum>) -> Evaluated<Cow<'a, Datum>> {
        Ok(Cow::Owned(match &*value {
            Datum::Float4(float) if float.is_nan() => Datum::Float4(f32::NAN),
            Datum::Float8(float) if float.is_nan() => Datum::Float8(f64::NAN),
            Datum::Numeric(Numeric::Finite(decimal)) => match self.scale().map(i64::from) {
                Some(scale) if scale != decimal.fractional_digit_count() => {
                    Datum::Numeric(Numeric::finite(decimal.with_scale(scale)))
                }
                _ => return Ok(value),
            },
            Datum::Bytea(_) if self.ty.is_array => into_datum(self.columnar(&value)?, self.ty)?,
            _ => return Ok(value),
        }))
    }

    /// The value as an argument of a column kernel.
    pub(super) fn columnar(&self, value: &Datum) -> Result<ColumnarValue> {
        if let Some(plain) = plain_scalar(value, self.ty) {
            return Ok(ColumnarValue::Scalar(plain));
        }
        Ok(ColumnarValue::Scalar(match (value, &self.arrow) {
            (Datum::Null, arrow) => ScalarValue::try_from(arrow)?,
            (Datum::Float8(float), _) => ScalarValue::Float64(Some(*float)),
            (Datum::Timestamp(micros), DataType::Timestamp(_, zone)) => {
                ScalarValue::TimestampMicrosecond(Some(*micros), zone.clone())
            }
            (Datum::Interval(interval), _) => {
                ScalarValue::IntervalMonthDayNano(Some(arrow_interval(*interval)))
            }
            (Datum::Numeric(number), DataType::Decimal128(precision, scale)) => {
                let unscaled = number.to_unscaled(*scale);
                let unscaled = unscaled.ok_or_else(|| internal("a numeric exceeds its form"))?;
                ScalarValue::Decimal128(Some(unscaled), *precision, *scale)
            }
            _ => {
                let column = column_of(value, self.ty).map_err(raise_row)?;
                if is_large(value) {
                    return Ok(ColumnarValue::Array(column));
                }
                ScalarValue::try_from_array(&column, 0)?
            }
        }))
    }

    /// Whether [`Self::columnar`] can produce it.
    pub(super) fn is_convertible(&self) -> bool {
        matches!(self.arrow, DataType::Decimal128(..)) || self.arrow == self.ty.arrow()
    }
}
