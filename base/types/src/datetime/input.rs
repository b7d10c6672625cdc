//! Parsing date, time, timestamp and their variants with time zone. The accepted forms are those of
//! PostgreSQL's manual (section 8.5.1 and appendix B).
//!
//! The text is split into tokens (`lexer`), the tokens are classified (`phrases`), and the phrases
//! fill the fields of a `draft`, with the rules for ambiguous dates in `date_parts`. This file
//! checks that the type has the fields that it needs, and converts them. Plain ISO dates and
//! timestamps take a shortcut.

use chrono_tz::Tz;
use common::sqlstate::SqlState;

use crate::datetime::calendar::{
    DATE_INFINITY, DATE_NEGATIVE_INFINITY, DAY, HOUR, INFINITY, MINUTE, NEGATIVE_INFINITY, SECOND,
    days_from_civil, days_in_month, is_date, is_timestamp, split,
};
use crate::datetime::draft::{Draft, Fields, Target};
use crate::datetime::lexer::{Shape, tokens};
use crate::datetime::phrases::{Phrase, Zone, phrases};
use crate::datetime::timetz::TimeTz;
use crate::datetime::tokens::{FieldError, Keyword};
use crate::datetime::zone;
use crate::error::ValueError;
use crate::format_settings::{FormatSettings, TimeZone};

const DAYS_OF_400_YEARS: i64 = 146_097;

/// Reads a date.
pub fn parse_date(text: &str, settings: &FormatSettings) -> Result<i32, ValueError> {
    if let Some((days, "")) = iso_date(text) {
        return Ok(days as i32);
    }
    let fields = read_dated(text, settings).map_err(|error| error.with_text("date", text))?;
    match fields.constant {
        Some(Keyword::Infinity) => Ok(DATE_INFINITY),
        Some(Keyword::NegativeInfinity) => Ok(DATE_NEGATIVE_INFINITY),
        Some(_) => Ok(0),
        None => fields
            .days
            .filter(|days| is_date(*days))
            .and_then(|days| days.try_into().ok())
            .ok_or_else(|| out_of_range("date", text)),
    }
}

/// Reads a time of day.
pub fn parse_time(text: &str, settings: &FormatSettings) -> Result<i64, ValueError> {
    read_time(text, settings).map(|(time, _)| time).map_err(|error| error.with_text("time", text))
}

/// Reads a time of day with time zone; the default is the session's zone.
pub fn parse_timetz(text: &str, settings: &FormatSettings) -> Result<TimeTz, ValueError> {
    let (time, fields) =
        read_time(text, settings).map_err(|error| error.with_text("time with time zone", text))?;
    // Daylight saving time depends on the date: the text's, or today's.
    let day = fields.days.unwrap_or_else(|| {
        split(zone::to_local(settings.time_zone, settings.transaction_micros)).0
    });
    // Far in the future, the rules repeat with the calendar.
    let local = day.min(day % DAYS_OF_400_YEARS + DAYS_OF_400_YEARS).saturating_mul(DAY) + time;
    let offset = match fields.zone.unwrap_or(Zone::Rules(settings.time_zone)) {
        Zone::Offset(offset) | Zone::SummerOffset(offset) => {
            i32::try_from(offset).map_err(|_| out_of_range("time", text))?
        }
        Zone::Rules(zone) => zone::offset_at_local(zone, local),
        Zone::Abbreviation(tz, name) => zone::offset_of_abbreviation(tz, name, local),
    };
    Ok(TimeTz { time, offset })
}

/// Reads a timestamp without time zone; a zone in the text is ignored.
pub fn parse_timestamp(text: &str, settings: &FormatSettings) -> Result<i64, ValueError> {
    if let Some((micros, _)) = iso_timestamp(text) {
        return Ok(micros);
    }
    let fields = read_dated(text, settings).map_err(|error| error.with_text("timestamp", text))?;
    instant(&fields, Zone::Offset(0), text)
}

/// Reads a timestamp with time zone; the default is the session's zone.
pub fn parse_timestamptz(text: &str, settings: &FormatSettings) -> Result<i64, ValueError> {
    let to_utc = |(local, offset): (i64, Option<i64>)| match offset {
        Some(offset) => Some(local - offset),
        None => zone::to_utc(settings.time_zone, local),
    };
    if let Some(instant) = iso_timestamp(text).and_then(to_utc) {
        return Ok(instant);
    }
    let fields = read_dated(text, settings)
        .map_err(|error| error.with_text("timestamp with time zone", text))?;
    instant(&fields, fields.zone.unwrap_or(Zone::Rules(settings.time_zone)), text)
}

fn instant(fields: &Fields, zone: Zone, text: &str) -> Result<i64, ValueError> {
    let local =
        fields.days.and_then(|days| days.checked_mul(DAY)?.checked_add(fields.clock.micros()?));
    let to_utc = |local: i64| match zone {
        Zone::Offset(offset) | Zone::SummerOffset(offset) => local.checked_sub(offset * SECOND),
        Zone::Rules(zone) => zone::to_utc(zone, local),
        Zone::Abbreviation(tz, name) => {
            let near = zone::to_utc(TimeZone::Named(tz), local)?;
            local.checked_sub(i64::from(zone::offset_of_abbreviation(tz, name, near)) * SECOND)
        }
    };
    match fields.constant {
        Some(Keyword::Infinity) => Ok(INFINITY),
        Some(Keyword::NegativeInfinity) => Ok(NEGATIVE_INFINITY),
        Some(_) => Ok(0),
        None => local
            .and_then(to_utc)
            .filter(|t| is_timestamp(*t))
            .ok_or_else(|| out_of_range("timestamp", text)),
    }
}

fn read(text: &str, target: Target, settings: &FormatSettings) -> Result<Fields, FieldError> {
    let text = text.to_ascii_lowercase();
    let tokens = tokens(&text)?;
    let (mut draft, mut phrases) = (Draft::new(target, settings), phrases(&tokens).peekable());
    // A time may begin with a date, if a clock follows it or a zone name ends the text.
    if let (Target::Time, [first, second, ..], Some(last)) =
        (target, tokens.as_slice(), tokens.last())
    {
        let is_date = |phrase: &Phrase<'_>| match phrase {
            Phrase::Compound(_) => last.shape == Shape::Compound || second.shape == Shape::Clock,
            Phrase::Decimal(_) => last.shape == Shape::Compound,
            _ => false,
        };
        if phrases.next_if(is_date).is_some() {
            draft.add_date(&first.text)?;
        }
    }
    phrases.try_for_each(|phrase| draft.add(phrase))?;
    draft.finish()
}

/// Reads a text that has to have a whole date or a constant.
fn read_dated(text: &str, settings: &FormatSettings) -> Result<Fields, FieldError> {
    let fields = read(text, Target::Date, settings)?;
    if fields.constant.is_some() || fields.days.is_some() && !fields.has_stray_dst {
        Ok(fields)
    } else {
        Err(FieldError::BadFormat)
    }
}

/// Reads a text that has to have a time of day, and returns that in microseconds too.
fn read_time(text: &str, settings: &FormatSettings) -> Result<(i64, Fields), FieldError> {
    let fields = read(text, Target::Time, settings)?;
    let time = fields.clock.time_of_day()?;
    let lacks_date = fields.days.is_none()
        && matches!(fields.zone, Some(Zone::Rules(TimeZone::Named(tz))) if !has_one_offset(tz));
    if !fields.has_whole_clock || fields.has_stray_dst || lacks_date {
        Err(FieldError::BadFormat)
    } else {
        Ok((time, fields))
    }
}

fn has_one_offset(tz: Tz) -> bool {
    // A zone that had the same offset in every season of the last decades.
    let zone = TimeZone::Named(tz);
    let at = |year: i64, month: i64| zone::offset_at(zone, days_from_civil(year, month, 1) * DAY);
    let first = at(1800, 1);
    (1900..2040).all(|year| at(year, 1) == first && at(year, 7) == first)
}

fn out_of_range(type_name: &str, text: &str) -> ValueError {
    ValueError::new(
        SqlState::DATETIME_FIELD_OVERFLOW,
        format!("{type_name} out of range: \"{text}\""),
    )
}

/// The commonest form of a date, and what comes after it.
fn iso_date(text: &str) -> Option<(i64, &str)> {
    let bytes = text.as_bytes();
    let (date, _) = bytes.split_first_chunk::<10>()?;
    if date[4] != b'-' || date[7] != b'-' {
        return None;
    }
    let (year, month, day) = (digits(&date[..4])?, digits(&date[5..7])?, digits(&date[8..])?);
    let is_valid =
        year >= 1 && (1..=12).contains(&month) && day >= 1 && day <= days_in_month(year, month);
    is_valid.then(|| (days_from_civil(year, month, day), &text[10..]))
}

fn digits(bytes: &[u8]) -> Option<i64> {
    bytes.iter().try_fold(0, |sum, b| b.is_ascii_digit().then(|| sum * 10 + i64::from(b - b'0')))
}

/// `YYYY-MM-DD[ HH:MM:SS[.ffffff][offset]]`: the local time and the offset, in microseconds.
fn iso_timestamp(text: &str) -> Option<(i64, Option<i64>)> {
    let (days, rest) = iso_date(text)?;
    if rest.is_empty() {
        return Some((days * DAY, None));
    }
    let (time, rest) = rest.as_bytes().split_first_chunk::<9>()?;
    let (fraction, zone) =
        rest.split_at(rest.iter().take_while(|b| matches!(b, b'.' | b'0'..=b'9')).count());
    if !matches!(time[0], b' ' | b'T') || time[3] != b':' || time[6] != b':' {
        return None;
    }
    let (hour, minute, second) = (digits(&time[1..3])?, digits(&time[4..6])?, digits(&time[7..])?);
    if hour > 23 || minute > 59 || second > 59 {
        return None;
    }
    let micros = match fraction {
        [] => 0,
        [b'.', rest @ ..] if (1..=6).contains(&rest.len()) => {
            digits(rest)? * 10_i64.pow(6 - rest.len() as u32)
        }
        _ => return None,
    };
    let offset = if zone.is_empty() { None } else { Some(iso_offset(zone)?) };
    Some((days * DAY + hour * HOUR + minute * MINUTE + second * SECOND + micros, offset))
}

/// `Z`, `±HH` or `±HH:MM`, in microseconds east of Greenwich.
fn iso_offset(zone: &[u8]) -> Option<i64> {
    let (hours, minutes) = match zone {
        [b'Z'] => return Some(0),
        [b'+' | b'-', _, _] => (digits(&zone[1..])?, 0),
        [b'+' | b'-', _, _, b':', _, _] => (digits(&zone[1..3])?, digits(&zone[4..])?),
        _ => return None,
    };
    let sign = if zone[0] == b'-' { -1 } else { 1 };
    (hours <= 15 && minutes <= 59).then_some(sign * (hours * HOUR + minutes * MINUTE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shortcut_agrees_with_the_general_parser() {
        let settings = FormatSettings::default();
        let zones = "Z z +00 -00 +05:30 -09:45 +15:59 +16 -03:60 +0530 +5 +05:30:15 + ZZ -0a";
        for date in ["0001-01-01 00:00:00", "2024-02-29T13:07:59", "9999-12-31 23:59:59"] {
            for fraction in ["", ".", ".5", ".000123", ".1234567", ".1.2", "1"] {
                for zone in zones.split(' ').chain([""]) {
                    let text = format!("{date}{fraction}{zone}");
                    for parse in [parse_timestamp, parse_timestamptz] {
                        // The shortcut takes no leading space.
                        let general = parse(&format!(" {text}"), &settings).ok();
                        assert_eq!(parse(&text, &settings).ok(), general, "{text}");
                    }
                }
            }
        }
    }
}
