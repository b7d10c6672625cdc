//! Values of megabytes. One pass over such a value, if only to copy it, can take a second, so it is
//! [`interrupt::detached`] from the statement.

pub mod scalars;
pub mod sizes;

use common::columns::{array_from, cell};
use common::datum::Datum;
use common::error::SqlError;
use common::row::RowError;
use common::tasks::interrupt;
use common::types::SqlType;
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::ColumnarValue;
use types::text::strings::append;

/// From this size on, a change of threads costs little beside a copy of the value.
pub(crate) const LARGE_BYTES: usize = 4 << 20;

/// Whether a value is large.
pub fn is_large(value: &Datum) -> bool {
    match value {
        Datum::Text(text) => text.len() >= LARGE_BYTES,
        Datum::Bytea(bytes) => bytes.len() >= LARGE_BYTES,
        _ => false,
    }
}

/// `clone` with interruption points.
pub fn copied(value: &Datum) -> Datum {
    match value {
        Datum::Text(text) if is_large(value) => {
            let mut copy = String::with_capacity(text.len());
            append(&mut copy, text);
            Datum::Text(copy)
        }
        other => other.clone(),
    }
}

/// A column of one row.
pub fn column_of(value: &Datum, ty: SqlType) -> Result<ArrayRef, RowError> {
    if !is_large(value) {
        return array_from(ty, [value]);
    }
    let value = copied(value);
    interrupt::detached(move || array_from(ty, [&value]))
}

/// The value of a constant, or of a column's first row; NULL if it has none.
pub fn into_datum(value: ColumnarValue, ty: SqlType) -> Result<Datum> {
    let is_large = has_large_value(&value);
    let read = move || match value {
        ColumnarValue::Scalar(scalar) => scalars::datum_of(&scalar, ty),
        ColumnarValue::Array(array) if array.is_empty() => Ok(Datum::Null),
        ColumnarValue::Array(array) => {
            cell(&array, 0, ty).map_err(|error| DataFusionError::External(Box::new(error.report())))
        }
    };
    if is_large { interrupt::detached(read) } else { read() }
}

/// The value of a constant, or of a column of one row.
pub fn into_scalar(value: ColumnarValue) -> Result<ScalarValue> {
    let is_large = has_large_value(&value);
    match value {
        ColumnarValue::Scalar(scalar) => Ok(scalar),
        ColumnarValue::Array(array) if is_large => {
            interrupt::detached(move || ScalarValue::try_from_array(&array, 0))
        }
        ColumnarValue::Array(array) => ScalarValue::try_from_array(&array, 0),
    }
}

/// Whether a constant is large, or one value of a column. All types that vary in size are texts or
/// byte strings in Arrow.
pub(crate) fn has_large_value(value: &ColumnarValue) -> bool {
    let offsets = match value {
        ColumnarValue::Scalar(ScalarValue::Utf8(Some(text))) => return text.len() >= LARGE_BYTES,
        ColumnarValue::Scalar(ScalarValue::Binary(Some(bytes))) => {
            return bytes.len() >= LARGE_BYTES;
        }
        ColumnarValue::Array(array) if array.data_type() == &DataType::Utf8 => {
            array.as_string::<i32>().value_offsets()
        }
        ColumnarValue::Array(array) if array.data_type() == &DataType::Binary => {
            array.as_binary::<i32>().value_offsets()
        }
        ColumnarValue::Scalar(_) | ColumnarValue::Array(_) => return false,
    };
    let is_large = |offsets: &[i32]| {
        matches!(offsets, [first, .., last]
        if last.abs_diff(*first) as usize >= LARGE_BYTES)
    };
    is_large(offsets) && offsets.windows(2).any(is_large)
}
