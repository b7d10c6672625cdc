//! Assembles phrases into a date, a time and a zone. Each field can be given once.

use common::sqlstate::SqlState;

use crate::datetime::calendar::{DAY, SECOND, julian_day, split};
use crate::datetime::date_parts::{DateParts, Day, Month, Year, fill, number};
use crate::datetime::phrases::{Phrase, Zone};
use crate::datetime::tokens::{
    Clock, FieldError, Keyword, Unit, fraction_micros, leading_i32, offset_seconds,
};
use crate::datetime::zone;
use crate::error::ValueError;
use crate::format_settings::{FormatSettings, TimeZone};

/// Indexes of a [`Clock`]'s parts.
const HOURS: usize = 0;
const MINUTES: usize = 1;
const SECONDS: usize = 2;
const MICROS: usize = 3;

/// What the text is read as.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Target {
    /// A date or a timestamp.
    Date,
    /// A time of day, in which numbers are never parts of a date.
    Time,
}

/// The fields that have been given so far.
pub(super) struct Draft<'a> {
    settings: &'a FormatSettings,
    target: Target,
    date: DateParts,
    clock: [Option<i64>; 4],
    zone: Option<Zone>,
    /// The keywords that qualify other fields or replace them all, at most one of a kind.
    modifiers: Vec<Keyword>,
    /// `epoch` or an infinity, unless a later phrase has overruled it.
    constant: Option<Keyword>,
}

/// The checked fields.
pub(super) struct Fields {
    /// `epoch`, `infinity` or `-infinity`, which makes the rest irrelevant.
    pub(super) constant: Option<Keyword>,
    /// Days since 1970-01-01, if the date is complete.
    pub(super) days: Option<i64>,
    /// Missing parts are 0.
    pub(super) clock: Clock,
    pub(super) has_whole_clock: bool,
    pub(super) zone: Option<Zone>,
    /// `DST` was given without a fixed offset.
    pub(super) has_stray_dst: bool,
}

impl<'a> Draft<'a> {
    pub(super) fn new(target: Target, settings: &'a FormatSettings) -> Self {
        Self {
            settings,
            target,
            date: DateParts::default(),
            clock: [None; 4],
            zone: None,
            modifiers: Vec::new(),
            constant: None,
        }
    }

    pub(super) fn add(&mut self, phrase: Phrase<'_>) -> Result<(), FieldError> {
        let wants_date = self.target == Target::Date && !self.date.is_complete();
        let wants_day =
            self.target == Target::Date && (self.date.month.is_none() || self.date.day.is_none());
        match phrase {
            Phrase::Digits(text) if wants_date && text.len() < 6 => {
                self.date.add_number(text, self.settings.date_order)
            }
            Phrase::Digits(text) if wants_date => self.date.set_packed(text),
            // Nothing is left for the number to be, but an overflow is reported as such.
            Phrase::Digits(text) if self.target == Target::Date && self.has_whole_clock() => {
                number(text).and(Err(FieldError::BadFormat))
            }
            Phrase::Decimal(text) if wants_date => self.add_date(text),
            Phrase::Digits(text) | Phrase::Decimal(text) => self.set_packed_time(text),
            Phrase::Compound(text) if wants_day => self.add_date(text),
            Phrase::Compound(text) if text.starts_with(|c: char| c.is_ascii_alphabetic()) => {
                fill(&mut self.zone, named_zone(text)?)
            }
            Phrase::Compound(text) | Phrase::TimeWithOffset(text) => {
                let (time, offset) = text.split_at(
                    text.find('-')
                        .filter(|_| !self.has_whole_clock())
                        .ok_or(FieldError::BadFormat)?,
                );
                let offset = offset_seconds(offset)?;
                if wants_date && time.len() >= 6 {
                    self.date.set_packed(time)
                } else {
                    self.set_packed_time(time)
                }?;
                fill(&mut self.zone, Zone::Offset(offset))
            }
            Phrase::Clock(text) => {
                let clock = Clock::parse(text, false)?;
                if self.target == Target::Date {
                    clock.time_of_day()?;
                }
                self.set_clock(clock)
            }
            Phrase::Offset(text) => fill(&mut self.zone, Zone::Offset(offset_seconds(text)?)),
            Phrase::Labelled(unit, text) => self.add_labelled(unit, text),
            Phrase::JulianWithOffset(text) => {
                let (day, offset) = leading_i32(text)?;
                let day = day.ok_or(FieldError::BadFormat)?;
                self.set_all(day - julian_day(0), 0, offset_seconds(offset)?)
            }
            Phrase::Keyword(keyword) => self.add_keyword(keyword),
            Phrase::Zone(zone) => fill(&mut self.zone, zone),
            Phrase::Invalid => Err(FieldError::BadFormat),
        }
    }

    /// Adds a date with punctuation. Only other parts of the date and a standard-time zone may come
    /// before it.
    pub(super) fn add_date(&mut self, text: &str) -> Result<(), FieldError> {
        self.date.add_compound(text, self.settings.date_order)?;
        let is_first = self.clock == [None; 4]
            && self.modifiers.is_empty()
            && !matches!(self.zone, Some(Zone::SummerOffset(_)));
        if is_first { Ok(()) } else { Err(FieldError::BadFormat) }
    }

    fn has_whole_clock(&self) -> bool {
        self.clock.iter().all(Option::is_some)
    }

    fn set_clock(&mut self, clock: Clock) -> Result<(), FieldError> {
        self.clock.iter_mut().zip(clock.0).try_for_each(|(field, value)| fill(field, value))
    }

    fn set_all(&mut self, days: i64, time: i64, offset: i64) -> Result<(), FieldError> {
        self.date
            .set_days(days)
            .and(self.set_clock(Clock::of(time)))
            .and(fill(&mut self.zone, Zone::Offset(offset)))
    }

    /// `hhmm` or `hhmmss`, with a fraction or without.
    fn set_packed_time(&mut self, text: &str) -> Result<(), FieldError> {
        let (digits, fraction) = text.split_at(text.find('.').unwrap_or(text.len()));
        let micros = if fraction.is_empty() { 0 } else { fraction_micros(fraction)? };
        let packed = match digits.len() {
            4 => number(digits)? * 100,
            6 => number(digits)?,
            _ => return Err(FieldError::BadFormat),
        };
        self.set_clock(Clock([packed / 10_000, packed / 100 % 100, packed % 100, micros]))
    }

    fn add_labelled(&mut self, unit: Unit, text: &str) -> Result<(), FieldError> {
        self.constant = None;
        let (value, fraction) = leading_i32(text)?;
        let value = value.unwrap_or(0);
        match (unit, fraction) {
            (Unit::Time, _) => self.set_packed_time(text),
            (Unit::Julian, "") => self.date.set_days(value - julian_day(0)),
            (Unit::Julian, _) => {
                let part_of_day: f64 = fraction.parse().map_err(|_| FieldError::BadFormat)?;
                self.date
                    .set_days(value - julian_day(0))
                    .and(self.set_clock(Clock::of((part_of_day * DAY as f64) as i64)))
            }
            (Unit::Year, "") => fill(&mut self.date.year, Year::Full(value)),
            // After a month and an hour, `m` is the minute.
            (Unit::Month, "") if self.date.month.is_some() && self.clock[HOURS].is_some() => {
                fill(&mut self.clock[MINUTES], value)
            }
            (Unit::Month, "") => fill(&mut self.date.month, Month::Number(value)),
            (Unit::Day, "") => fill(&mut self.date.day, Day::OfMonth(value)),
            (Unit::Hour, "") => fill(&mut self.clock[HOURS], value),
            (Unit::Minute, "") => fill(&mut self.clock[MINUTES], value),
            (Unit::Second, "") => fill(&mut self.clock[SECONDS], value),
            (Unit::Second, _) => fill(&mut self.clock[SECONDS], value)
                .and(fill(&mut self.clock[MICROS], fraction_micros(fraction)?)),
            _ => Err(FieldError::BadFormat),
        }
    }

    fn add_keyword(&mut self, keyword: Keyword) -> Result<(), FieldError> {
        match keyword {
            Keyword::Ignored | Keyword::Unit(_) => Ok(()),
            Keyword::IsoTime if self.target == Target::Time || self.date.is_complete() => Ok(()),
            Keyword::IsoTime => Err(FieldError::BadFormat),
            Keyword::Am | Keyword::Pm => self.add_modifier(keyword, &[Keyword::Am, Keyword::Pm]),
            Keyword::Ad | Keyword::Bc => self.add_modifier(keyword, &[Keyword::Ad, Keyword::Bc]),
            Keyword::DaylightSaving => {
                if let Some(Zone::Offset(offset) | Zone::SummerOffset(offset)) = &mut self.zone {
                    *offset += 3600;
                }
                self.add_modifier(keyword, &[keyword])
            }
            Keyword::Zulu => {
                self.constant = None;
                self.set_clock(Clock::of(0)).and(fill(&mut self.zone, Zone::Offset(0)))
            }
            Keyword::Now => self.set_from_now(None),
            // The other keywords name days.
            _ if self.target == Target::Time => Err(FieldError::BadFormat),
            Keyword::Yesterday => self.set_from_now(Some(-1)),
            Keyword::Today => self.set_from_now(Some(0)),
            Keyword::Tomorrow => self.set_from_now(Some(1)),
            Keyword::Month(month) => self.date.add_month_name(month),
            Keyword::Weekday => self.add_modifier(keyword, &[keyword]),
            Keyword::Epoch | Keyword::Infinity | Keyword::NegativeInfinity => {
                self.constant = Some(keyword);
                self.add_modifier(
                    keyword,
                    &[Keyword::Epoch, Keyword::Infinity, Keyword::NegativeInfinity],
                )
            }
        }
    }

    fn add_modifier(&mut self, keyword: Keyword, kind: &[Keyword]) -> Result<(), FieldError> {
        if self.modifiers.iter().any(|earlier| kind.contains(earlier)) {
            return Err(FieldError::BadFormat);
        }
        self.modifiers.push(keyword);
        Ok(())
    }

    /// Sets the date that is so many days from the start of the transaction, or that instant
    /// itself.
    fn set_from_now(&mut self, days: Option<i64>) -> Result<(), FieldError> {
        self.constant = None;
        let now = self.settings.transaction_micros;
        let offset = i64::from(zone::offset_at(self.settings.time_zone, now));
        let (today, time) = split(now + offset * SECOND);
        match days {
            Some(days) => self.date.set_days(today + days),
            None => self.set_all(today, time, offset),
        }
    }

    /// Applies the modifiers and checks the ranges of the date.
    pub(super) fn finish(self) -> Result<Fields, FieldError> {
        let has = |keyword: Keyword| self.modifiers.contains(&keyword);
        let days = self.date.resolve(has(Keyword::Bc))?;
        let mut clock = self.clock.map(Option::unwrap_or_default);
        clock[HOURS] = match clock[HOURS] {
            hour if !has(Keyword::Am) && !has(Keyword::Pm) => hour,
            hour @ ..=12 => hour % 12 + 12 * i64::from(has(Keyword::Pm)),
            _ => return Err(FieldError::FieldOverflow),
        };
        Ok(Fields {
            constant: self.constant,
            days,
            clock: Clock(clock),
            has_whole_clock: self.has_whole_clock(),
            zone: self.zone,
            has_stray_dst: has(Keyword::DaylightSaving)
                && !matches!(self.zone, Some(Zone::Offset(_) | Zone::SummerOffset(_))),
        })
    }
}

fn named_zone(name: &str) -> Result<Zone, FieldError> {
    zone::named(name)
        .map(TimeZone::Named)
        .or_else(|| zone::posix(name))
        .map(Zone::Rules)
        .ok_or_else(|| {
            FieldError::Other(ValueError::new(
                SqlState::INVALID_PARAMETER_VALUE,
                format!("time zone \"{name}\" not recognized"),
            ))
        })
}
