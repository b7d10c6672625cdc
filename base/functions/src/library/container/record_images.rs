//! Comparison of rows by the form of their columns, not by what they mean: `*=`, `*<` and their
//! relatives. What is equal to the last digit is the same here.

use std::cmp::Ordering;

use common::datum::Datum;
use common::sqlstate::SqlState;
use types::error::ValueError;
use types::value::record_text;

use crate::definition::{Args, Definition, RowFn, fail, row};
use crate::typed_expr::type_word;

/// Symbol and function of each operator.
const OPERATORS: [(&str, &str, RowFn); 6] = [
    ("*=", "record_image_eq", |a| Ok(Datum::Bool(is_same(a)?))),
    ("*<>", "record_image_ne", |a| Ok(Datum::Bool(!is_same(a)?))),
    ("*<", "record_image_lt", |a| Ok(Datum::Bool(compare(a)?.is_lt()))),
    ("*>", "record_image_gt", |a| Ok(Datum::Bool(compare(a)?.is_gt()))),
    ("*<=", "record_image_le", |a| Ok(Datum::Bool(compare(a)?.is_le()))),
    ("*>=", "record_image_ge", |a| Ok(Datum::Bool(compare(a)?.is_ge()))),
];

pub(crate) fn definitions() -> Vec<Definition> {
    let both = |(symbol, function, body): (&str, &str, RowFn)| {
        [symbol, function].map(|name| row(&format!("{name}(record,record) bool"), body))
    };
    OPERATORS.into_iter().flat_map(both).collect()
}

fn is_same(args: &Args<'_>) -> Result<bool, ValueError> {
    compare(args).map(Ordering::is_eq)
}

fn compare(args: &Args<'_>) -> Result<Ordering, ValueError> {
    let left = record_text::visible_columns(args.bytes(0)?, args.ty(0))?;
    let right = record_text::visible_columns(args.bytes(1)?, args.ty(1))?;
    for (at, ((left_type, a), (right_type, b))) in left.iter().zip(&right).enumerate() {
        if left_type.without_alias().oid() != right_type.without_alias().oid() {
            let (a, b) = (type_word(*left_type), type_word(*right_type));
            return fail(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "cannot compare dissimilar column types {a} and {b} at record column {}",
                    at + 1
                ),
            );
        }
        let order = match (a.is_null(), b.is_null()) {
            (false, false) => image(a).cmp(&image(b)),
            (a, b) => a.cmp(&b),
        };
        if order.is_ne() {
            return Ok(order);
        }
    }
    if left.len() != right.len() {
        return fail(
            SqlState::DATATYPE_MISMATCH,
            "cannot compare record types with different numbers of columns",
        );
    }
    Ok(Ordering::Equal)
}

/// The bytes by which PostgreSQL compares a value: a number without its sign's meaning.
fn image(value: &Datum) -> Vec<u8> {
    let word = |value: i64| value.cast_unsigned().to_be_bytes().to_vec();
    match value {
        Datum::Bool(v) => word(i64::from(*v)),
        Datum::Int2(v) => word(i64::from(*v)),
        Datum::Int4(v) | Datum::Date(v) => word(i64::from(*v)),
        Datum::Int8(v) | Datum::Time(v) | Datum::Timestamp(v) => word(*v),
        Datum::Oid(v) => word(i64::from(*v)),
        Datum::Float4(v) => word(i64::from(v.to_bits())),
        Datum::Float8(v) => v.to_bits().to_be_bytes().to_vec(),
        Datum::Numeric(v) => v.sortable(),
        Datum::Text(v) => v.as_bytes().to_vec(),
        Datum::Bytea(v) => v.to_vec(),
        Datum::Uuid(v) => v.to_vec(),
        Datum::Interval(v) => {
            [word(v.micros), word(i64::from(v.days)), word(i64::from(v.months))].concat()
        }
        Datum::Array(v) => {
            let dimensions = v.dimensions().iter().flat_map(|dimension| {
                [word(i64::from(dimension.length)), word(i64::from(dimension.lower))]
            });
            let element = |value: &Datum| {
                let image = image(value);
                [vec![u8::from(value.is_null())], image.len().to_be_bytes().to_vec(), image]
                    .concat()
            };
            dimensions.chain(v.iter().map(element)).flatten().collect()
        }
        Datum::Null => Vec::new(),
    }
}
