//! The sum of an interval's quantities while it is read.
//!
//! The whole part of a quantity goes to the component that its unit is a multiple of. Its fraction
//! spills into smaller components: that of a year into whole months, that of a month (30 days) or a
//! week into days and microseconds.

use common::interval::Interval;

use crate::datetime::calendar::{DAY, HOUR, MINUTE, SECOND};
use crate::datetime::tokens::{FieldError, Unit};

/// A number in an interval. Both parts have the same sign.
#[derive(Clone, Copy, Debug)]
pub(super) struct Quantity {
    pub(super) whole: i64,
    pub(super) fraction: f64,
}

/// Years are kept apart from months until the end, because the two overflow with different errors.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amount {
    years: i32,
    months: i32,
    days: i32,
    pub(super) micros: i64,
}

impl Amount {
    const ZERO: Self = Self { years: 0, months: 0, days: 0, micros: 0 };

    /// The length of a unit; `None` if intervals do not have it.
    fn of_one(unit: Unit) -> Option<Self> {
        let (micros, years) =
            (|micros| Self { micros, ..Self::ZERO }, |years| Self { years, ..Self::ZERO });
        Some(match unit {
            Unit::Microsecond => micros(1),
            Unit::Millisecond => micros(1000),
            Unit::Second => micros(SECOND),
            Unit::Minute => micros(MINUTE),
            Unit::Hour => micros(HOUR),
            Unit::Day => Self { days: 1, ..Self::ZERO },
            Unit::Week => Self { days: 7, ..Self::ZERO },
            Unit::Month => Self { months: 1, ..Self::ZERO },
            Unit::Year => years(1),
            Unit::Decade => years(10),
            Unit::Century => years(100),
            Unit::Millennium => years(1000),
            Unit::Quarter | Unit::Julian | Unit::Time | Unit::Unusable => return None,
        })
    }

    pub(super) fn add(&mut self, quantity: Quantity, unit: Unit) -> Result<(), FieldError> {
        let one = Self::of_one(unit).ok_or(FieldError::BadFormat)?;
        let sum = one
            .times(quantity.whole)
            .and_then(|whole| self.plus(whole)?.plus(one.part(quantity.fraction)));
        *self = sum.ok_or(FieldError::FieldOverflow)?;
        Ok(())
    }

    fn plus(self, other: Self) -> Option<Self> {
        Some(Self {
            years: self.years.checked_add(other.years)?,
            months: self.months.checked_add(other.months)?,
            days: self.days.checked_add(other.days)?,
            micros: self.micros.checked_add(other.micros)?,
        })
    }

    pub(super) fn times(self, factor: i64) -> Option<Self> {
        let narrow = |count: i32| i32::try_from(i64::from(count).checked_mul(factor)?).ok();
        Some(Self {
            years: narrow(self.years)?,
            months: narrow(self.months)?,
            days: narrow(self.days)?,
            micros: self.micros.checked_mul(factor)?,
        })
    }

    /// A fraction of one unit.
    fn part(self, fraction: f64) -> Self {
        let months = (fraction * f64::from(self.years) * 12.0).round_ties_even() as i32;
        let days = fraction * f64::from(self.months * 30 + self.days);
        // Even a fraction of a day that has rounded up to 1 is a time.
        let whole_days = if self.days == 1 { 0.0 } else { days.trunc() };
        let micros = (days - whole_days) * DAY as f64 + fraction * self.micros as f64;
        // Half a microsecond rounds towards zero.
        let micros = if micros.fract().abs() == 0.5 { micros.trunc() } else { micros.round() };
        Self { years: 0, months, days: whole_days as i32, micros: micros as i64 }
    }

    /// `None` if the months overflow.
    pub(super) fn to_interval(self) -> Option<Interval> {
        let months = i32::try_from(i64::from(self.years) * 12 + i64::from(self.months)).ok()?;
        Some(Interval { months, days: self.days, micros: self.micros })
    }
}
