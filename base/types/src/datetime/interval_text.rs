//! The text forms of intervals, and their type modifiers.
//!
//! Input is either a list of `terms` (`1 year 2 days 03:04`, `1-2 3 4:05`) or an ISO 8601 duration
//! (`iso`); both add up an `amount`. `output` writes the four IntervalStyles.

mod amount;
mod iso;
mod output;
mod terms;

use common::interval::Interval;
use common::sqlstate::SqlState;

pub use self::output::write;
use crate::datetime::calendar::{HOUR, MINUTE, SECOND};
use crate::datetime::tokens::{FieldError, Unit};
use crate::error::ValueError;
use crate::format_settings::IntervalStyle;

/// Bits of the range in an interval's modifier, as `interval year to month` sets them.
const RANGE_MONTH: i32 = 1 << 1;
const RANGE_YEAR: i32 = 1 << 2;
const RANGE_DAY: i32 = 1 << 3;
const RANGE_HOUR: i32 = 1 << 10;
const RANGE_MINUTE: i32 = 1 << 11;
const RANGE_SECOND: i32 = 1 << 12;
/// All fields, and all digits.
const RANGE_FULL: i32 = 0x7fff;
const PRECISION_FULL: i32 = 0xffff;

/// The modifier of `interval first to last (precision)`, with the fields in lower case; `None` when
/// there is no such type.
pub fn typmod(first: Option<&str>, last: Option<&str>, precision: Option<i32>) -> Option<i32> {
    /// From the largest down.
    const FIELDS: [(&str, i32); 6] = [
        ("year", RANGE_YEAR),
        ("month", RANGE_MONTH),
        ("day", RANGE_DAY),
        ("hour", RANGE_HOUR),
        ("minute", RANGE_MINUTE),
        ("second", RANGE_SECOND),
    ];
    let position = |word: &str| FIELDS.iter().position(|(name, _)| *name == word);
    let range = match (first, last) {
        (None, None) if precision.is_none() => return Some(-1),
        (None, _) => RANGE_FULL,
        (Some(first), None) => FIELDS[position(first)?].1,
        (Some(first), Some(last)) => {
            let (from, to) = (position(first)?, position(last)?);
            // Months do not mix with days.
            if from >= to || from < 2 && to >= 2 {
                return None;
            }
            FIELDS[from..=to].iter().map(|(_, bit)| bit).sum()
        }
    };
    Some(range << 16 | precision.unwrap_or(PRECISION_FULL))
}

/// 22008: `interval out of range`.
pub(crate) fn out_of_range() -> ValueError {
    ValueError::new(SqlState::DATETIME_FIELD_OVERFLOW, "interval out of range")
}

/// Reads an interval. `typmod` is the type's modifier (-1 for none); it also determines what a
/// number without a unit means.
pub fn parse(text: &str, typmod: i32, style: IntervalStyle) -> Result<Interval, ValueError> {
    let word = text.trim_ascii();
    if word.strip_prefix(['+', '-']).unwrap_or(word).eq_ignore_ascii_case("infinity") {
        return Ok(Interval::infinity(!word.starts_with('-')));
    }

    let range = if typmod < 0 { RANGE_FULL } else { (typmod >> 16) & RANGE_FULL };
    let context = terms::Context {
        default_unit: default_unit(range),
        pair_is_minutes: range == RANGE_MINUTE | RANGE_SECOND,
        style,
    };
    let found = match (terms::parse(text, context), text.strip_prefix('P')) {
        (Err(FieldError::BadFormat), Some(duration)) => iso::parse(duration),
        (found, _) => found,
    };
    let found = found
        .and_then(|amount| amount.to_interval().ok_or_else(|| FieldError::Other(out_of_range())));
    let interval = found.map_err(|error| match error {
        FieldError::FieldOverflow => FieldError::IntervalOverflow.with_text("interval", text),
        other => other.with_text("interval", text),
    })?;
    apply_typmod(interval, typmod)
}

/// Drops fields that the modifier leaves out, and rounds the seconds.
pub fn apply_typmod(value: Interval, typmod: i32) -> Result<Interval, ValueError> {
    if typmod < 0 || value.infinite_sign().is_some() {
        return Ok(value);
    }
    let mut value = value;
    let range = (typmod >> 16) & RANGE_FULL;
    if range != RANGE_FULL {
        if range & (RANGE_DAY | RANGE_HOUR | RANGE_MINUTE | RANGE_SECOND) == 0 {
            let months = if range == RANGE_YEAR { value.months / 12 * 12 } else { value.months };
            value = Interval { months, days: 0, micros: 0 };
        } else if range == RANGE_DAY {
            value.micros = 0;
        } else if range & RANGE_SECOND == 0 {
            let smallest = if range & RANGE_MINUTE == 0 { HOUR } else { MINUTE };
            value.micros = value.micros / smallest * smallest;
        }
    }
    let precision = typmod & PRECISION_FULL;
    if precision < 6 {
        value.micros = rounded(value.micros, precision).ok_or_else(out_of_range)?;
    }
    Ok(value)
}

/// Refuses a modifier that no type has: one whose fields do not follow each other, or with more
/// than six digits of the second.
pub fn check_typmod(typmod: i32) -> Result<(), ValueError> {
    const FIELDS: [&str; 6] = ["year", "month", "day", "hour", "minute", "second"];
    if typmod < 0 {
        return Ok(());
    }
    let range = (typmod >> 16) & RANGE_FULL;
    let is_range = |first: usize, last: usize| {
        typmod_range(FIELDS[first], (last != first).then_some(FIELDS[last])) == Some(range)
    };
    if range != RANGE_FULL && !(0..6).any(|first| (first..6).any(|last| is_range(first, last))) {
        return Err(ValueError::new(
            SqlState::INTERNAL_ERROR,
            format!("unrecognized interval typmod: {typmod}"),
        ));
    }
    let precision = typmod & PRECISION_FULL;
    if precision != PRECISION_FULL && precision > 6 {
        let message = format!("interval({precision}) precision must be between 0 and 6");
        return Err(ValueError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(())
}

fn typmod_range(first: &str, last: Option<&str>) -> Option<i32> {
    typmod(Some(first), last, None).map(|typmod| (typmod >> 16) & RANGE_FULL)
}

/// Microseconds rounded to a number of digits of the second, half away from zero.
pub(crate) fn rounded(micros: i64, precision: i32) -> Option<i64> {
    let Ok(kept @ 0..=5) = u32::try_from(precision) else { return Some(micros) };
    let scale = 10_i64.pow(6 - kept);
    let half = scale / 2;
    let magnitude = micros.checked_abs()?.checked_add(half)? / scale * scale;
    Some(if micros < 0 { -magnitude } else { magnitude })
}

/// The unit of a number without one.
fn default_unit(range: i32) -> Unit {
    match range {
        RANGE_YEAR => Unit::Year,
        RANGE_MONTH => Unit::Month,
        _ if range == RANGE_YEAR | RANGE_MONTH => Unit::Month,
        RANGE_DAY => Unit::Day,
        _ if range & RANGE_SECOND != 0 => Unit::Second,
        _ if range & RANGE_MINUTE != 0 => Unit::Minute,
        _ if range & RANGE_HOUR != 0 => Unit::Hour,
        _ => Unit::Second,
    }
}

/// An interval split into the fields that are printed; all have the sign of their part.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Parts {
    pub(crate) years: i64,
    pub(crate) months: i64,
    pub(crate) days: i64,
    pub(crate) hours: i64,
    pub(crate) minutes: i64,
    pub(crate) seconds: i64,
    pub(crate) micros: i64,
}

impl From<Interval> for Parts {
    fn from(value: Interval) -> Self {
        Self {
            years: i64::from(value.months / 12),
            months: i64::from(value.months % 12),
            days: i64::from(value.days),
            hours: value.micros / HOUR,
            minutes: value.micros / MINUTE % 60,
            seconds: value.micros / SECOND % 60,
            micros: value.micros % SECOND,
        }
    }
}
