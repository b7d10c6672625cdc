//! The year, month and day of a date that is being read.
//!
//! Bare numbers fill whichever of month, day and year is free, in that order. Only the first number
//! is special: it is the year if it has three or more digits or DateStyle says YMD, and the day if
//! DateStyle says DMY. Three digits after a lone year are a day of the year.

use crate::datetime::calendar::{Civil, civil_from_days, days_from_civil, days_in_month};
use crate::datetime::tokens::{FieldError, Keyword, keyword};
use crate::format_settings::DateOrder;

#[derive(Clone, Copy, Debug)]
pub(super) enum Year {
    /// Counted from 1 in its era.
    Full(i64),
    /// One or two digits, which mean 1970 to 2069 unless the era is BC.
    Short(i64),
    /// Computed, so that the era does not apply.
    Astronomical(i64),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Month {
    Number(i64),
    Name(i64),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Day {
    OfMonth(i64),
    OfYear(i64),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DateParts {
    pub(super) year: Option<Year>,
    pub(super) month: Option<Month>,
    pub(super) day: Option<Day>,
}

/// Sets a field; to give one twice is a syntax error.
pub(super) fn fill<T>(field: &mut Option<T>, value: T) -> Result<(), FieldError> {
    field.replace(value).map_or(Ok(()), |_| Err(FieldError::BadFormat))
}

/// A run of digits that fits 32 bits.
pub(super) fn number(digits: &str) -> Result<i64, FieldError> {
    digits.parse::<i32>().map(i64::from).map_err(|_| FieldError::FieldOverflow)
}

fn written_year(digits: &str) -> Result<Year, FieldError> {
    number(digits).map(if digits.len() <= 2 { Year::Short } else { Year::Full })
}

impl DateParts {
    pub(super) fn is_complete(&self) -> bool {
        self.year.is_some() && self.month.is_some() && self.day.is_some()
    }

    fn set(&mut self, year: Year, month: i64, day: i64) -> Result<(), FieldError> {
        fill(&mut self.year, year)
            .and(fill(&mut self.month, Month::Number(month)))
            .and(fill(&mut self.day, Day::OfMonth(day)))
    }

    /// Sets the whole date, in days since 1970-01-01.
    pub(super) fn set_days(&mut self, days: i64) -> Result<(), FieldError> {
        let Civil { year, month, day } = civil_from_days(days);
        self.set(Year::Astronomical(year), month, day)
    }

    /// Sets the whole date from six or more ASCII digits: `990108`, `19990108`.
    pub(super) fn set_packed(&mut self, digits: &str) -> Result<(), FieldError> {
        let (year, month_and_day) = digits.split_at(digits.len() - 4);
        let month_and_day = number(month_and_day)?;
        self.set(written_year(year)?, month_and_day / 100, month_and_day % 100)
    }

    pub(super) fn add_number(&mut self, digits: &str, order: DateOrder) -> Result<(), FieldError> {
        let (value, is_long) = (number(digits)?, digits.len() > 2);
        match (self.year, self.month, self.day) {
            (None, None | Some(Month::Name(_)), None) if is_long || order == DateOrder::Ymd => {
                self.year = Some(written_year(digits)?)
            }
            (None, None, None) if order == DateOrder::Dmy => self.day = Some(Day::OfMonth(value)),
            (Some(_), None, None) if digits.len() == 3 && (1..=366).contains(&value) => {
                (self.month, self.day) = (Some(Month::Number(1)), Some(Day::OfYear(value)));
            }
            // `08 Jan 1999` under YMD.
            (Some(Year::Short(day)), Some(Month::Name(_)), None) if is_long => {
                (self.year, self.day) = (Some(Year::Full(value)), Some(Day::OfMonth(day)));
            }
            (Some(_), _, Some(_)) => return Err(FieldError::BadFormat),
            (_, None, _) => self.month = Some(Month::Number(value)),
            (_, _, None) => self.day = Some(Day::OfMonth(value)),
            (None, ..) => self.year = Some(written_year(digits)?),
        }
        Ok(())
    }

    /// A name displaces a number that was taken for the month, which becomes the day: `8 Jan`.
    pub(super) fn add_month_name(&mut self, month: i64) -> Result<(), FieldError> {
        match self.month.replace(Month::Name(month)) {
            None => Ok(()),
            Some(Month::Number(day @ 1..=31)) => fill(&mut self.day, Day::OfMonth(day)),
            Some(_) => Err(FieldError::BadFormat),
        }
    }

    /// Adds the parts of `1999-01-08` or `8/jan/99`, which have to complete the date.
    pub(super) fn add_compound(&mut self, text: &str, order: DateOrder) -> Result<(), FieldError> {
        let parts = || CompoundParts(text);
        let is_word = |part: &&str| !part.starts_with(|c: char| c.is_ascii_digit());
        for word in parts().filter(is_word) {
            match keyword(word) {
                Some(Keyword::Month(month)) => fill(&mut self.month, Month::Name(month))?,
                Some(Keyword::Ignored) => {}
                _ => return Err(FieldError::BadFormat),
            }
        }
        let mut numbers = parts().filter(|part| !is_word(part));
        while let Some(digits) = numbers.next() {
            // A packed time is not allowed here either, but an overflow right after it is the error
            // that is reported.
            if self.is_complete() && matches!(digits.len(), 4 | 6) {
                return numbers.next().map_or(Ok(0), number).and(Err(FieldError::BadFormat));
            }
            self.add_number(digits, order)?;
        }
        if self.is_complete() { Ok(()) } else { Err(FieldError::BadFormat) }
    }

    /// Checks the parts that are present. Returns days since 1970-01-01 if all are.
    pub(super) fn resolve(self, is_bc: bool) -> Result<Option<i64>, FieldError> {
        let year = match self.year {
            None => None,
            Some(Year::Astronomical(year)) => Some(year),
            Some(Year::Short(year)) if !is_bc => Some(1970 + (year + 30) % 100),
            Some(Year::Short(year @ 1..) | Year::Full(year @ 1..)) => {
                Some(if is_bc { 1 - year } else { year })
            }
            Some(Year::Short(_) | Year::Full(_)) => return Err(FieldError::FieldOverflow),
        };
        match (year, self.month.map(|(Month::Number(month) | Month::Name(month))| month), self.day)
        {
            (_, Some(..=0 | 13..), _) | (_, _, Some(Day::OfMonth(..=0 | 32..))) => {
                Err(FieldError::MonthDayOverflow)
            }
            (Some(year), Some(month), Some(Day::OfMonth(day)))
                if day > days_in_month(year, month) =>
            {
                Err(FieldError::FieldOverflow)
            }
            (Some(year), Some(month), Some(Day::OfMonth(day) | Day::OfYear(day))) => {
                Ok(Some(days_from_civil(year, month, day)))
            }
            _ => Ok(None),
        }
    }
}

/// The runs of letters and of digits in an ASCII text. The character after a run is a separator,
/// whatever it is; more than one at the end yields an empty part.
struct CompoundParts<'a>(&'a str);

impl<'a> Iterator for CompoundParts<'a> {
    type Item = &'a str;

    fn next(&mut self) -> Option<&'a str> {
        if self.0.is_empty() {
            return None;
        }
        let text = self.0.trim_start_matches(|c: char| !c.is_ascii_alphanumeric());
        let run = |belongs: fn(&u8) -> bool| text.bytes().take_while(belongs).count();
        let length = run(u8::is_ascii_digit).max(run(u8::is_ascii_alphabetic));
        self.0 = text.get(length + 1..).unwrap_or("");
        Some(&text[..length])
    }
}
