//! Arithmetic of intervals. Months, days and microseconds stay apart; only fractions cascade
//! downwards.

use common::interval::Interval;
use common::sqlstate::SqlState;

use crate::datetime::calendar::{DAY, HOUR, MINUTE, SECOND};
use crate::datetime::interval_text::out_of_range;
use crate::error::ValueError;

const DAYS_IN_MONTH: i32 = 30;
const SECONDS_IN_DAY: f64 = 86_400.0;

fn is_finite(span: &Interval) -> bool {
    span.infinite_sign().is_none()
}

/// Of terms with these infinite signs: `None` if both are finite, and then the sum's sign unless
/// they contradict each other.
pub(crate) fn infinite_sum(a: Option<bool>, b: Option<bool>) -> Option<Option<bool>> {
    a.or(b).map(|sign| (b != Some(!sign)).then_some(sign))
}

/// The interval, for what cannot be done with an infinite one.
pub fn finite(span: Interval, message: &str) -> Result<Interval, ValueError> {
    Some(span)
        .filter(is_finite)
        .ok_or_else(|| ValueError::new(SqlState::DATETIME_FIELD_OVERFLOW, message))
}

/// `a + b`.
pub fn add(a: Interval, b: Interval) -> Result<Interval, ValueError> {
    if let Some(sum) = infinite_sum(a.infinite_sign(), b.infinite_sign()) {
        return sum.map(Interval::infinity).ok_or_else(out_of_range);
    }
    let sum = || {
        Some(Interval {
            months: a.months.checked_add(b.months)?,
            days: a.days.checked_add(b.days)?,
            micros: a.micros.checked_add(b.micros)?,
        })
    };
    sum().filter(is_finite).ok_or_else(out_of_range)
}

/// `a - b`.
pub fn sub(a: Interval, b: Interval) -> Result<Interval, ValueError> {
    if let Some(sum) = infinite_sum(a.infinite_sign(), b.infinite_sign().map(|sign| !sign)) {
        return sum.map(Interval::infinity).ok_or_else(out_of_range);
    }
    let difference = || {
        Some(Interval {
            months: a.months.checked_sub(b.months)?,
            days: a.days.checked_sub(b.days)?,
            micros: a.micros.checked_sub(b.micros)?,
        })
    };
    difference().filter(is_finite).ok_or_else(out_of_range)
}

/// `-a`.
pub fn neg(a: Interval) -> Result<Interval, ValueError> {
    sub(Interval::default(), a)
}

/// `a * factor`.
pub fn mul(a: Interval, factor: f64) -> Result<Interval, ValueError> {
    scaled(a, |part| part * factor)
}

/// `a / divisor`.
pub fn div(a: Interval, divisor: f64) -> Result<Interval, ValueError> {
    if divisor == 0.0 {
        return Err(ValueError::division_by_zero());
    }
    scaled(a, |part| part / divisor)
}

fn scaled(a: Interval, scale: impl Fn(f64) -> f64) -> Result<Interval, ValueError> {
    if let Some(is_positive) = a.infinite_sign() {
        let product = scale(if is_positive { f64::INFINITY } else { f64::NEG_INFINITY });
        return if product.is_nan() {
            Err(out_of_range())
        } else {
            Ok(Interval::infinity(product > 0.0))
        };
    }
    let whole = |value: f64| -> Result<i32, ValueError> {
        let fits = value > f64::from(i32::MIN) - 1.0 && value < f64::from(i32::MAX) + 1.0;
        if fits { Ok(value as i32) } else { Err(out_of_range()) }
    };
    let (exact_months, exact_days) = (scale(f64::from(a.months)), scale(f64::from(a.days)));
    let (months, mut days) = (whole(exact_months)?, whole(exact_days)?);
    let to_micros = |value: f64| (value * 1e6).round_ties_even() / 1e6;
    let days_of_month = to_micros((exact_months - f64::from(months)) * f64::from(DAYS_IN_MONTH));
    let fraction_of_day = exact_days - f64::from(days) + days_of_month - days_of_month.trunc();
    let mut seconds = to_micros(fraction_of_day * SECONDS_IN_DAY);
    let more = |days: i32, by: f64| days.checked_add(by as i32).ok_or_else(out_of_range);
    if seconds.abs() >= SECONDS_IN_DAY {
        let carried = (seconds / SECONDS_IN_DAY).trunc();
        days = more(days, carried)?;
        seconds -= carried * SECONDS_IN_DAY;
    }
    days = more(days, days_of_month.trunc())?;
    let micros = (scale(a.micros as f64) + seconds * SECOND as f64).round_ties_even();
    // The largest double below 2^63 is far from the limit.
    if micros.is_nan() || micros < -(2_f64.powi(63)) || micros >= 2_f64.powi(63) {
        return Err(out_of_range());
    }
    Ok(Interval { months, days, micros: micros as i64 })
}

/// `justify_hours`: 24 hours are a day.
pub fn justify_hours(a: Interval) -> Result<Interval, ValueError> {
    if !is_finite(&a) {
        return Ok(a);
    }
    let (days, micros) = carry(i128::from(a.days) * i128::from(DAY) + i128::from(a.micros), DAY)?;
    Ok(Interval { days, micros, ..a })
}

/// `justify_days`: 30 days are a month.
pub fn justify_days(a: Interval) -> Result<Interval, ValueError> {
    if !is_finite(&a) {
        return Ok(a);
    }
    let (months, days) = carry(
        i128::from(a.months) * i128::from(DAYS_IN_MONTH) + i128::from(a.days),
        i64::from(DAYS_IN_MONTH),
    )?;
    Ok(Interval { months, days: days as i32, ..a })
}

/// `justify_interval`: both, and one sign for all.
pub fn justify_interval(a: Interval) -> Result<Interval, ValueError> {
    if !is_finite(&a) {
        return Ok(a);
    }
    const MONTH: i64 = DAYS_IN_MONTH as i64 * DAY;
    let total = |micros: i64| {
        i128::from(a.months) * i128::from(MONTH)
            + i128::from(a.days) * i128::from(DAY)
            + i128::from(micros)
    };
    // The whole days have to fit by themselves, even if the rest of the time would take one back.
    carry(total(a.micros / DAY * DAY), MONTH)?;
    let (months, rest) = carry(total(a.micros), MONTH)?;
    Ok(Interval { months, days: (rest / DAY) as i32, micros: rest % DAY })
}

/// The whole units in a total and the remainder, both with the total's sign.
fn carry(total: i128, unit: i64) -> Result<(i32, i64), ValueError> {
    let whole = i32::try_from(total / i128::from(unit)).map_err(|_| out_of_range())?;
    Ok((whole, (total % i128::from(unit)) as i64))
}

/// The arguments of `make_interval`.
#[derive(Clone, Copy, Default, PartialEq, Debug)]
pub struct MakeInterval {
    pub years: i32,
    pub months: i32,
    pub weeks: i32,
    pub days: i32,
    pub hours: i32,
    pub minutes: i32,
    pub seconds: f64,
}

/// `make_interval`.
pub fn make_interval(of: MakeInterval) -> Result<Interval, ValueError> {
    if !of.seconds.is_finite() {
        return Err(out_of_range());
    }
    let months = of.years.checked_mul(12).and_then(|m| m.checked_add(of.months));
    let days = of.weeks.checked_mul(7).and_then(|d| d.checked_add(of.days));
    let micros = (of.seconds * SECOND as f64).round_ties_even();
    let clock = i64::from(of.hours) * HOUR + i64::from(of.minutes) * MINUTE;
    let micros =
        (micros.abs() < 2_f64.powi(63)).then(|| clock.checked_add(micros as i64)).flatten();
    let (Some(months), Some(days), Some(micros)) = (months, days, micros) else {
        return Err(out_of_range());
    };
    Ok(Interval { months, days, micros })
}
