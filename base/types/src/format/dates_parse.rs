//! `to_date`, `to_timestamp` and jsonpath's `.datetime()`: from the values that a template has read
//! to a date or time.
//!
//! A text may name a day in several ways at once. The later of these overrides the earlier: a
//! Julian day, an ISO week, a month and a day of the month. A day of the year then supplies the
//! month and the day if they are still 1.

use common::datum::Datum;
use common::types::{Scalar, SqlType};

use crate::datetime::calendar::{
    self, Civil, DAY, HOUR, MINUTE, SECOND, civil_from_days, days_from_civil, is_date, is_timestamp,
};
use crate::datetime::interval_text::rounded;
use crate::datetime::moment::Moment;
use crate::datetime::timetz::TimeTz;
use crate::datetime::tokens::FieldError;
use crate::datetime::zone::{self, MAX_OFFSET_HOURS};
use crate::datetime::{overflow, timestamp_out_of_range};
use crate::error::ValueError;
use crate::format::date_keywords::{Key, date_template};
use crate::format::date_pattern::{Rules, Slot, refused};
use crate::format::dates_read::{Values, read};
use crate::format::template::Node;
use crate::format_settings::TimeZone;
use crate::value::typmod;

/// The literal characters that a standard template may have outside quotes.
const SEPARATORS: &str = "-./,':; ";

/// `to_date(text, text)`.
pub fn to_date(text: &str, template: &str) -> Result<i32, ValueError> {
    Reading::new(text, template, Rules::Lenient)?.date(text)
}

/// `to_timestamp(text, text)`; a text without a zone is in `time_zone`.
pub fn to_timestamp(text: &str, template: &str, time_zone: TimeZone) -> Result<i64, ValueError> {
    let reading = Reading::new(text, template, Rules::Lenient)?;
    let instant = reading.local().and_then(|local| match reading.offset {
        Some(offset) => local.checked_sub(i64::from(offset) * SECOND),
        None => zone::to_utc(time_zone, local),
    });
    let instant = instant.filter(|t| is_timestamp(*t)).ok_or_else(timestamp_out_of_range)?;
    let ty = SqlType::with_typmod(Scalar::Timestamptz, reading.precision.unwrap_or(-1));
    match typmod::apply_typmod(Datum::Timestamp(instant), ty, true)? {
        Datum::Timestamp(rounded) => Ok(rounded),
        _ => Ok(instant),
    }
}

/// Reads a text by the SQL standard's rules. The template's fields determine the type.
pub(crate) fn to_moment(text: &str, template: &str) -> Result<Moment, ValueError> {
    let wrong = |message: &str| refused(message.to_owned(), None, None);
    let unquoted: String = template.split('"').step_by(2).collect();
    for node in date_template(&unquoted).iter() {
        if let Node::Char(c) | Node::Space(c) | Node::Separator(c) = node
            && !SEPARATORS.contains(*c)
        {
            return Err(wrong(&format!("invalid datetime format separator: \"{c}\"")));
        }
    }
    let nodes = date_template(template);
    let has = |part: Part| {
        nodes.iter().any(
            |node| matches!(node, Node::Key(keyword, _) if Part::of(keyword.key) == Some(part)),
        )
    };
    let mut reading = Reading::new(text, template, Rules::Standard)?;
    reading.time =
        reading.precision.and_then(|digits| rounded(reading.time, digits)).unwrap_or(reading.time);
    let local = || reading.local().filter(|t| is_timestamp(*t)).ok_or_else(timestamp_out_of_range);
    // The standard rules read every field, so there is an offset exactly if the template has a
    // zone.
    match (has(Part::Date), has(Part::Time), reading.offset) {
        (true, true, Some(offset)) => {
            Ok(Moment::Timestamptz(local()?.saturating_sub(i64::from(offset) * SECOND), offset))
        }
        (true, true, None) => local().map(Moment::Timestamp),
        (true, false, Some(_)) => Err(wrong("datetime format is zoned but not timed")),
        (true, false, None) => reading.date(text).map(Moment::Date),
        (false, true, Some(offset)) => Ok(Moment::Timetz(TimeTz { time: reading.time, offset })),
        (false, true, None) => Ok(Moment::Time(reading.time)),
        (false, false, _) => Err(wrong("datetime format is not dated and not timed")),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Date,
    Time,
}

impl Part {
    fn of(key: Key) -> Option<Self> {
        match key {
            Key::Exact | Key::Zone(_) | Key::Offset | Key::ZoneHour | Key::ZoneMinute => None,
            Key::HalfOfDay(..)
            | Key::Hour24
            | Key::Hour12
            | Key::Minute
            | Key::Second
            | Key::SecondOfDay => Some(Self::Time),
            Key::Fraction(_) | Key::Millisecond | Key::Microsecond => Some(Self::Time),
            _ => Some(Self::Date),
        }
    }
}

/// What a text means.
struct Reading {
    /// Days since 1970-01-01.
    days: i64,
    /// Microseconds since midnight.
    time: i64,
    /// Seconds east of Greenwich.
    offset: Option<i32>,
    precision: Option<i32>,
}

impl Reading {
    fn new(text: &str, template: &str, rules: Rules) -> Result<Self, ValueError> {
        let values = read(text, template, rules)?;
        let (time, days) = (time_of_day(&values)?, day(&values)?);
        let (time, days) =
            time.zip(days).ok_or_else(|| FieldError::FieldOverflow.with_text("timestamp", text))?;
        let offset = values.zone_sign.map(|sign| {
            offset(&values, sign)
                .ok_or_else(|| FieldError::ZoneOverflow.with_text("timestamp", text))
        });
        Ok(Self { days, time, offset: offset.transpose()?, precision: values.precision })
    }

    fn date(&self, text: &str) -> Result<i32, ValueError> {
        i32::try_from(self.days)
            .ok()
            .filter(|_| is_date(self.days))
            .ok_or_else(|| overflow(format!("date out of range: \"{text}\"")))
    }

    fn local(&self) -> Option<i64> {
        self.days.checked_mul(DAY)?.checked_add(self.time)
    }
}

/// The sum of `(count, limit, unit)`; `None` if a count is not in `0..limit`.
fn sum_within_limits(parts: &[(i64, i64, i64)]) -> Option<i64> {
    parts
        .iter()
        .map(|&(count, limit, unit)| (0..limit).contains(&count).then(|| count * unit))
        .sum()
}

fn offset(values: &Values, sign: i64) -> Option<i32> {
    let (hours, minutes) =
        (values.get(Slot::ZoneHour).unwrap_or(0), values.get(Slot::ZoneMinute).unwrap_or(0));
    i32::try_from(
        sign * sum_within_limits(&[(hours, MAX_OFFSET_HOURS + 1, 3600), (minutes, 60, 60)])?,
    )
    .ok()
}

/// `None` if a field is out of range.
fn time_of_day(values: &Values) -> Result<Option<i64>, ValueError> {
    let seconds = values.get(Slot::SecondOfDay).unwrap_or(0);
    let hour = match values.get(Slot::Hour).unwrap_or(seconds / 3600) {
        hour if !values.is_12_hour_clock => hour,
        hour @ 1..=12 => hour % 12 + values.get(Slot::Afternoon).map_or(0, |_| 12),
        hour => {
            let hint = "Use the 24-hour clock, or give an hour between 1 and 12.";
            return Err(refused(
                format!("hour \"{hour}\" is invalid for the 12-hour clock"),
                None,
                Some(hint),
            ));
        }
    };
    Ok(sum_within_limits(&[
        (hour, 24, HOUR),
        (values.get(Slot::Minute).unwrap_or(seconds / 60 % 60), 60, MINUTE),
        (values.get(Slot::Second).unwrap_or(seconds % 60), 60, SECOND),
        (
            values.get(Slot::Millisecond).unwrap_or(0) * 1000
                + values.get(Slot::Microsecond).unwrap_or(0),
            SECOND,
            1,
        ),
    ]))
}

/// The astronomical year. Negative years and centuries are BC, and `BC` reverses the sign.
fn year(values: &Values) -> Option<i64> {
    let era = values.get(Slot::BeforeChrist).map_or(1, |_| -1);
    let in_century =
        |century: i64, year: i64| century.signum() * ((century.abs() - 1) * 100 + year);
    let (signed, is_bc) =
        match (values.get(Slot::Century).map(|century| century * era), values.get(Slot::Year)) {
            (Some(century), Some(year)) if values.is_year_of_century => {
                (in_century(century, if year % 100 == 0 { 100 } else { year % 100 }), century < 0)
            }
            (_, Some(year)) => (year * era, year * era < 0),
            // A century alone means its earliest year.
            (Some(century), None) => {
                (in_century(century, if century < 0 { 100 } else { 1 }), century < 0)
            }
            (None, None) => return None,
        };
    Some(signed + i64::from(is_bc))
}

/// Days since 1970-01-01; `None` if a field is out of range.
fn day(values: &Values) -> Result<Option<i64>, ValueError> {
    let first_day_of = |week: i64| 7 * week - 6;
    let mut known = year(values).map(|year| Civil { year, month: 1, day: 1 });
    if let Some(julian) = values.get(Slot::Julian) {
        known = Some(civil_from_days(julian - calendar::julian_day(0)));
    }
    if let Some(week) = values.get(Slot::IsoWeek) {
        let after_monday = values
            .get(Slot::Weekday)
            .map_or(0, |weekday| if weekday > 1 { weekday - 2 } else { 6 });
        known = Some(iso_day(known.map_or(0, |date| date.year), first_day_of(week) + after_monday));
    }
    let mut date = known.unwrap_or(Civil { year: 0, month: 1, day: 1 });
    date.month = values.get(Slot::Month).unwrap_or(date.month);
    date.day = values
        .get(Slot::WeekOfMonth)
        .map(first_day_of)
        .or(values.get(Slot::Day))
        .unwrap_or(date.day);

    let ordinal = values.get(Slot::Week).map(first_day_of).or(values.get(Slot::DayOfYear));
    if let Some(number) =
        ordinal.or(values.get(Slot::IsoDayOfYear)).filter(|_| date.month.min(date.day) <= 1)
    {
        if date.year == 0 && values.get(Slot::BeforeChrist).is_none() {
            return Err(refused(
                "cannot calculate day of year without year information".to_owned(),
                None,
                None,
            ));
        }
        date = if ordinal.is_some() { completed(date, number) } else { iso_day(date.year, number) };
    }
    // Without a year, 30 February runs on into March.
    let days_max =
        if known.is_some() { calendar::days_in_month(date.year, date.month) } else { 31 };
    let is_valid = (1..=12).contains(&date.month) && (1..=days_max).contains(&date.day);
    Ok(is_valid.then(|| days_from_civil(date.year, date.month, date.day)))
}

/// A day of an ISO year, counted from 1.
fn iso_day(year: i64, number: i64) -> Civil {
    civil_from_days(calendar::iso_year_start(year) + number - 1)
}

/// Fills in the month or day from a day of the year. Days beyond the year are in month 13.
fn completed(date: Civil, day_of_year: i64) -> Civil {
    let days_before =
        |month: i64| days_from_civil(date.year, month, 1) - days_from_civil(date.year, 1, 1);
    let month = (2..=13).rfind(|month| days_before(*month) < day_of_year).unwrap_or(1);
    let unless_given = |given: i64, derived: i64| if given > 1 { given } else { derived };
    Civil {
        year: date.year,
        month: unless_given(date.month, month),
        day: unless_given(date.day, day_of_year - days_before(month)),
    }
}
