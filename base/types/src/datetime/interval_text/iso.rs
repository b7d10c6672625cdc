//! Intervals as ISO 8601 durations.
//!
//! A duration has a date section and, after `T`, a time section. Each is written in one of three
//! notations, which its first number determines:
//!
//! | Notation | Date | Time |
//! | --- | --- | --- |
//! | Designators | `1Y2M3D` | `4H5M6S` |
//! | Separated | `0001-02-03` | `04:05:06` |
//! | Packed | `00010203` | `040506` |

use super::amount::{Amount, Quantity};
use crate::datetime::tokens::{FieldError, Unit};

/// Beyond this, a double no longer holds every integer with room for a fraction.
const NUMBER_MAX: f64 = 1.0e15;

/// The grammar of a section.
struct Section {
    designators: &'static [(char, Unit)],
    /// The units of the separated and packed notations.
    positions: [Unit; 3],
    separator: char,
    packed_digits: usize,
}

const DATE: Section = Section {
    designators: &[('Y', Unit::Year), ('M', Unit::Month), ('W', Unit::Week), ('D', Unit::Day)],
    positions: [Unit::Year, Unit::Month, Unit::Day],
    separator: '-',
    packed_digits: 8,
};

const TIME: Section = Section {
    designators: &[('H', Unit::Hour), ('M', Unit::Minute), ('S', Unit::Second)],
    positions: [Unit::Hour, Unit::Minute, Unit::Second],
    separator: ':',
    packed_digits: 6,
};

/// Reads what follows the `P`.
pub(super) fn parse(text: &str) -> Result<Amount, FieldError> {
    if text.is_empty() {
        return Err(FieldError::BadFormat);
    }
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut total = Amount::default();
    DATE.read(date, &mut total)?;
    // `T` may be repeated after designators.
    time.split_inclusive('T').try_for_each(|section| TIME.read(section, &mut total))?;
    Ok(total)
}

impl Section {
    fn read(&self, text: &str, total: &mut Amount) -> Result<(), FieldError> {
        if matches!(text, "" | "T") {
            return Ok(());
        }
        let (first, rest) = quantity(text)?;
        if rest.is_empty()
            && text.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit).count()
                == self.packed_digits
        {
            let parts = [
                (first.whole / 10_000, 0.0),
                (first.whole / 100 % 100, 0.0),
                (first.whole % 100, first.fraction),
            ];
            parts.into_iter().zip(self.positions).try_for_each(|((whole, fraction), unit)| {
                total.add(Quantity { whole, fraction }, unit)
            })
        } else if rest.is_empty() || rest.starts_with(self.separator) {
            self.read_separated(text, total)
        } else {
            self.read_designated(text, total)
        }
    }

    fn read_separated(&self, mut text: &str, total: &mut Amount) -> Result<(), FieldError> {
        for unit in self.positions {
            let (value, rest) = quantity(text)?;
            total.add(value, unit)?;
            if rest.is_empty() {
                return Ok(());
            }
            text = rest.strip_prefix(self.separator).ok_or(FieldError::BadFormat)?;
        }
        Err(FieldError::BadFormat)
    }

    fn read_designated(&self, mut text: &str, total: &mut Amount) -> Result<(), FieldError> {
        while !matches!(text, "" | "T") {
            let (value, rest) = quantity(text)?;
            let designated = self
                .designators
                .iter()
                .find_map(|(letter, unit)| Some((*unit, rest.strip_prefix(*letter)?)));
            let (unit, rest) = designated.ok_or(FieldError::BadFormat)?;
            total.add(value, unit)?;
            text = rest;
        }
        Ok(())
    }
}

/// The signed decimal at the start of a text, and the rest.
fn quantity(text: &str) -> Result<(Quantity, &str), FieldError> {
    let rest = text
        .strip_prefix(['+', '-'])
        .unwrap_or(text)
        .trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let value: f64 = text[..text.len() - rest.len()].parse().map_err(|_| FieldError::BadFormat)?;
    if value.abs() > NUMBER_MAX {
        return Err(FieldError::FieldOverflow);
    }
    Ok((Quantity { whole: value as i64, fraction: value.fract() }, rest))
}
