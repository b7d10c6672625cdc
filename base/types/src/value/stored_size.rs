//! `pg_column_size`: how many bytes PostgreSQL would keep a value in, before it compresses any.

use common::datum::Datum;
use common::types::{Scalar, Shape, SqlType};

use crate::json::parse_json;
use crate::json::stored_size::document;
use crate::network::Inet;
use crate::numeric::decimal::stored_size;
use crate::value::{multirange, range, record_text};

/// The length that comes before values of no fixed width.
const LENGTH: usize = 4;
/// With that length in one byte instead, a value in a row has at most so many.
const SHORT_MAX: usize = 127;

fn aligned(size: usize, to: usize) -> usize {
    size.next_multiple_of(to)
}

/// The bytes of a value; `None` for NULL. `is_stored`: as a column of a row, whose short values
/// save three bytes.
pub fn size(value: &Datum, ty: SqlType, is_stored: bool) -> Option<usize> {
    if value.is_null() {
        return None;
    }
    if let Some(width) = width(ty) {
        return Some(width);
    }
    let size = LENGTH + content(value, ty);
    Some(if is_stored && size - 3 <= SHORT_MAX { size - 3 } else { size })
}

fn width(ty: SqlType) -> Option<usize> {
    if ty.is_array { None } else { usize::try_from(ty.scalar.width()).ok() }
}

/// The multiple at which values of a type begin.
fn alignment(ty: SqlType) -> usize {
    match (ty.scalar, width(ty)) {
        (Scalar::Name | Scalar::Uuid, _) | (_, Some(1)) => 1,
        (_, Some(2)) => 2,
        (Scalar::Macaddr8, _) => 4,
        (_, Some(8 | 12 | 16)) => 8,
        _ => 4,
    }
}

fn content(value: &Datum, ty: SqlType) -> usize {
    match value {
        Datum::Array(array) => array_content(value, array.dimensions().len(), ty.element()),
        Datum::Numeric(number) => stored_size(number),
        Datum::Text(text) => match ty.scalar {
            Scalar::Jsonb => parse_json(text).map_or(0, |value| document(&value)),
            Scalar::Bit | Scalar::Varbit => 4 + text.len().div_ceil(8),
            Scalar::Jsonpath => 4 + text.len(),
            _ => text.len(),
        },
        Datum::Bytea(bytes) => match ty.scalar {
            Scalar::Inet | Scalar::Cidr => {
                2 + Inet::from_bytes(bytes).map_or(0, |inet| usize::from(inet.width() / 8))
            }
            Scalar::Range(kind) => match range::from_bytes(bytes, kind) {
                Some(found) => 5 + bounds([found].into_iter().flatten(), kind.element(), 0),
                None => 5,
            },
            Scalar::Multirange(kind) => multirange::from_bytes(bytes, kind)
                .map_or(8, |ranges| several(ranges, kind.element())),
            // PostgreSQL keeps a word for what is a byte here, and one more; and of a polygon the
            // rectangle around it.
            Scalar::Geometry(Shape::Path) => bytes.len() + 7,
            Scalar::Geometry(Shape::Polygon) => bytes.len() + 32,
            scalar if scalar.is_row() => row(bytes, ty),
            _ => bytes.len(),
        },
        _ => 0,
    }
}

fn array_content(value: &Datum, dimensions: usize, element: SqlType) -> usize {
    let Datum::Array(array) = value else { return 0 };
    if array.is_empty() {
        return 12;
    }
    let nulls = if array.iter().any(Datum::is_null) { array.len().div_ceil(8) } else { 0 };
    let mut end = aligned(16 + 8 * dimensions + nulls, 8);
    for value in array.iter() {
        if let Some(size) = size(value, element, false) {
            end = aligned(end, alignment(element)) + size;
        }
    }
    // Each element's size is counted up to where the next may begin.
    aligned(end, alignment(element)) - LENGTH
}

type Bounds = (range::Bound, range::Bound);

fn bounds(ranges: impl Iterator<Item = Bounds>, element: SqlType, from: usize) -> usize {
    let values = ranges.flat_map(|(lower, upper)| [lower.value, upper.value]).flatten();
    values.fold(from, |end, value| end + size(&value, element, true).unwrap_or(0)) - from
}

fn several(ranges: Vec<Bounds>, element: SqlType) -> usize {
    let count = ranges.len();
    let head = 12 + 4 * count.saturating_sub(1) + count;
    let head = if count == 0 { 12 } else { aligned(head, alignment(element)) };
    head - LENGTH + bounds(ranges.into_iter(), element, 0)
}

fn row(bytes: &[u8], ty: SqlType) -> usize {
    let columns = record_text::visible_columns(bytes, ty).unwrap_or_default();
    let has_nulls = columns.iter().any(|(_, value)| value.is_null());
    let mut end = aligned(23 + if has_nulls { columns.len().div_ceil(8) } else { 0 }, 8);
    for (ty, value) in &columns {
        let Some(size) = size(value, *ty, true) else { continue };
        let is_short = width(*ty).is_none() && size <= SHORT_MAX;
        end = if is_short { end } else { aligned(end, alignment(*ty)) } + size;
    }
    end - LENGTH
}
