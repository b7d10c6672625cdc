//! A value that a column is compared with, as a value of the column's own type: `id > 2.5` is
//! `id > 2` for an integer.

use std::borrow::Cow;

use batch::inverted::key_of;
use common::datum::Datum;
use common::numeric::Numeric;
use common::ranges::recode;
use common::types::{Scalar, SqlType};
use types::datetime::calendar::DAY;
use types::datetime::{
    date_to_timestamp, is_finite_timestamp, timestamp_to_date, timestamptz_to_timestamp,
};
use types::format_settings::TimeZone;
use types::numeric::decimal;

/// From here on, several bigints are one double.
const DOUBLE_EXACT_MAX: f64 = 9_007_199_254_740_992.0;

/// The byte that values begin with in a key; NULLs have a lower or a higher one.
pub(super) const VALUE: u8 = 2;

/// So many elements of an array are read from its sort key.
const ELEMENTS_MAX: usize = 16;

/// Where a value stands among those of a type.
#[derive(Debug, PartialEq)]
pub(crate) enum Fit<'a> {
    Exactly(Cow<'a, Datum>),
    /// Between this and the next.
    After(Datum),
    BelowAll,
    AboveAll,
}

/// Fits a value that is not NULL; `None` where several values of the type may compare as equal to
/// it.
pub(crate) fn fit(value: &Datum, ty: SqlType) -> Option<Fit<'_>> {
    let is_integer = matches!(ty.scalar, Scalar::Int2 | Scalar::Int4 | Scalar::Int8);
    Some(match value {
        Datum::Int2(number) if is_integer => integer((*number).into(), true, ty),
        Datum::Int4(number) if is_integer => integer((*number).into(), true, ty),
        Datum::Int8(number) if is_integer => integer((*number).into(), true, ty),
        Datum::Int2(number) if ty.scalar == Scalar::Numeric => {
            exactly(Datum::Numeric(Numeric::from_unscaled((*number).into(), 0)))
        }
        Datum::Int4(number) if ty.scalar == Scalar::Numeric => {
            exactly(Datum::Numeric(Numeric::from_unscaled((*number).into(), 0)))
        }
        Datum::Int8(number) if ty.scalar == Scalar::Numeric => {
            exactly(Datum::Numeric(Numeric::from_unscaled((*number).into(), 0)))
        }
        Datum::Numeric(number) if is_integer => numeric(number, ty)?,
        Datum::Bytea(key) if is_integer => numeric(&batch::describe::numeric_of_key(key)?, ty)?,
        Datum::Bytea(key) if ty.scalar == Scalar::Numeric => {
            exactly(Datum::Numeric(batch::describe::numeric_of_key(key)?))
        }
        Datum::Float8(number) if is_integer => double(*number, ty)?,
        Datum::Float8(number) if ty.scalar == Scalar::Float4 => real(*number),
        Datum::Timestamp(micros) if ty.scalar == Scalar::Date => day(*micros)?,
        other => Fit::Exactly(Cow::Borrowed(other)),
    })
}

fn exactly(value: Datum) -> Fit<'static> {
    Fit::Exactly(Cow::Owned(value))
}

fn at_or_after(floor: Datum, is_exact: bool) -> Fit<'static> {
    if is_exact { exactly(floor) } else { Fit::After(floor) }
}

fn integer(floor: i128, is_exact: bool, ty: SqlType) -> Fit<'static> {
    let narrow = match ty.scalar {
        Scalar::Int2 => floor.try_into().map(Datum::Int2),
        Scalar::Int4 => floor.try_into().map(Datum::Int4),
        _ => floor.try_into().map(Datum::Int8),
    };
    narrow.map_or(if floor < 0 { Fit::BelowAll } else { Fit::AboveAll }, |floor| {
        at_or_after(floor, is_exact)
    })
}

fn numeric(number: &Numeric, ty: SqlType) -> Option<Fit<'static>> {
    if let Some(whole) = number.to_unscaled(0) {
        return Some(integer(whole, true, ty));
    }
    Some(match decimal::floor(number).ok()?.to_unscaled(0) {
        Some(floor) => integer(floor, false, ty),
        None if *number < Numeric::zero() => Fit::BelowAll,
        None => Fit::AboveAll,
    })
}

#[allow(
    clippy::cast_possible_truncation,
    clippy::float_cmp,
    reason = "the number is whole, and saturates beyond all integer types"
)]
fn double(number: f64, ty: SqlType) -> Option<Fit<'static>> {
    if number.is_nan() {
        return Some(Fit::AboveAll);
    }
    let is_ambiguous =
        ty.scalar == Scalar::Int8 && number.is_finite() && number.abs() >= DOUBLE_EXACT_MAX;
    (!is_ambiguous).then(|| integer(number.floor() as i128, number.floor() == number, ty))
}

#[allow(clippy::cast_possible_truncation, clippy::float_cmp, reason = "the rounding is looked at")]
fn real(number: f64) -> Fit<'static> {
    let near = number as f32;
    let floor = if f64::from(near) > number { near.next_down() } else { near };
    at_or_after(Datum::Float4(floor), number.is_nan() || f64::from(near) == number)
}

fn day(micros: i64) -> Option<Fit<'static>> {
    // These two stand for all dates beyond the timestamps.
    if micros == i64::MIN + 1 || micros == i64::MAX - 1 {
        return None;
    }
    let date = timestamp_to_date(micros);
    Some(at_or_after(Datum::Date(date), date_to_timestamp(date) == Ok(micros)))
}

/// The earliest and the latest local time that may compare as equal to an instant. They differ
/// around a change of the zone's offset.
pub(crate) fn local_times(instant: i64, zone: TimeZone) -> Option<(i64, i64)> {
    if instant == i64::MIN || instant == i64::MAX {
        return Some((instant, instant));
    }
    let local = |days: i64| {
        let near = instant.checked_add(days * DAY).filter(|near| {
            is_finite_timestamp(*near) && near.unsigned_abs() < i64::MAX.unsigned_abs() / 2
        })?;
        Some(timestamptz_to_timestamp(near, zone) - days * DAY)
    };
    let all = [local(-2)?, local(0)?, local(2)?];
    Some((all.into_iter().min()?, all.into_iter().max()?))
}

/// The range, or the first elements of the array, that a sort key (`value_key`) was made of.
pub(crate) fn of_sort_key(mut key: &[u8], ty: SqlType) -> Option<Datum> {
    if !ty.is_array {
        let (kind, mut range) = (ty.scalar.range_kind()?, Vec::new());
        recode(key, ty.scalar, &mut range, |rest, out| {
            let (bound, used) = in_sort_key(rest, kind.element())?;
            kind.put_value(&bound, out).map(|()| used)
        })?;
        return Some(Datum::Bytea(range.into()));
    }
    let mut elements = Vec::new();
    while elements.len() < ELEMENTS_MAX {
        let (element, used) = match key.split_first()? {
            (0, _) => break,
            (1, rest) => in_sort_key(rest, ty.element())?,
            _ => (Datum::Null, 0),
        };
        elements.push(element);
        key = key.get(1 + used..)?;
    }
    Some(Datum::Array(elements.into_iter().collect()))
}

/// The scalar that some bytes of a sort key begin with, and its length. It is written as in a
/// stored key, except that a text is a bytea and a real is a double.
fn in_sort_key(bytes: &[u8], ty: SqlType) -> Option<(Datum, usize)> {
    let is_text = ty.scalar.category() == 'S' || matches!(ty.scalar, Scalar::Bit | Scalar::Varbit);
    let written = match ty.scalar {
        Scalar::Float4 => Scalar::Float8,
        _ if is_text => Scalar::Bytea,
        same => same,
    };
    let (mut values, used) = key_of([SqlType::from(written)]).decode(&[&[VALUE], bytes].concat());
    let value = match values.pop()? {
        Datum::Bytea(text) if is_text => Datum::Text(String::from_utf8(text.to_vec()).ok()?),
        Datum::Float8(number) if ty.scalar == Scalar::Float4 => Datum::Float4(number as f32),
        other => other,
    };
    Some((value, used - 1))
}

/// The text that all which match a pattern of LIKE begin with.
pub(crate) fn fixed_start(pattern: &str) -> String {
    let (mut start, mut chars) = (String::new(), pattern.chars());
    while let Some(next) = chars.next().filter(|next| !matches!(next, '%' | '_')) {
        start.extend(if next == '\\' { chars.next() } else { Some(next) });
    }
    start
}
