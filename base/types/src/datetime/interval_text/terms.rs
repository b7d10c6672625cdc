//! Intervals as a list of terms: `1 year 2.5 days ago`, and the SQL standard's `-1-2 3 4:05:06`.
//!
//! A term is a value and the words after it. Each covers a range of units, and no two ranges may
//! overlap. A number without a unit takes its meaning from the term after it, so terms are
//! evaluated from the last to the first.

use super::amount::{Amount, Quantity};
use crate::datetime::lexer::{Shape, Token, tokens};
use crate::datetime::tokens::{Clock, FieldError, Unit, fraction, leading_i32, leading_int, unit};
use crate::format_settings::IntervalStyle;

/// What the type and the session say about the text.
#[derive(Clone, Copy)]
pub(super) struct Context {
    /// The unit of a bare number at the end.
    pub(super) default_unit: Unit,
    /// Whether `1:30` is minutes and seconds.
    pub(super) pair_is_minutes: bool,
    pub(super) style: IntervalStyle,
}

#[derive(Clone, Copy)]
enum Term {
    /// `4:05:06`, in microseconds.
    Clock(i64),
    Quantity(Quantity, Unit),
}

impl Term {
    /// The smallest and the largest unit that it covers.
    fn units(self) -> (Unit, Unit) {
        match self {
            Self::Clock(_) => (Unit::Microsecond, Unit::Hour),
            Self::Quantity(quantity, Unit::Second) if quantity.fraction != 0.0 => {
                (Unit::Microsecond, Unit::Second)
            }
            Self::Quantity(_, unit) => (unit, unit),
        }
    }

    fn negative(self) -> Self {
        match self {
            Self::Clock(micros) => Self::Clock(-micros.abs()),
            Self::Quantity(Quantity { whole, fraction }, unit) => Self::Quantity(
                Quantity { whole: whole.min(whole.saturating_neg()), fraction: -fraction.abs() },
                unit,
            ),
        }
    }
}

pub(super) fn parse(text: &str, context: Context) -> Result<Amount, FieldError> {
    let text = text.to_ascii_lowercase();
    let tokens = tokens(&text)?;
    // In the standard's style, a leading minus applies to all terms unless another has a sign.
    let is_negative = context.style == IntervalStyle::SqlStandard
        && tokens.split_first().is_some_and(|(first, rest)| {
            first.text.starts_with('-')
                && !rest.iter().any(|token| token.text.starts_with(['+', '-']))
        });
    let (mut total, mut covered) = (Amount::default(), Vec::<(Unit, Unit)>::new());
    for group in tokens.chunk_by(|_, next| next.shape == Shape::Word).rev() {
        let mut units = group
            .iter()
            .filter(|token| token.shape == Shape::Word && token.text != "ago")
            .map(|word| unit(&word.text));
        if units.clone().any(|unit| unit.is_none()) {
            return Err(FieldError::BadFormat);
        }
        let Some(value) = group.first().filter(|token| token.shape != Shape::Word) else {
            continue;
        };
        // A bare number before hours is days. Before anything else it repeats that unit, which is
        // an error.
        let implied = covered.last().map_or(context.default_unit, |&(_, largest)| {
            if largest == Unit::Hour { Unit::Day } else { largest }
        });
        let term = term(value, units.next().flatten().unwrap_or(implied), context)?;
        match if is_negative { term.negative() } else { term } {
            // A clock also replaces the time that has spilled from fractions after it.
            Term::Clock(micros) => total.micros = micros,
            Term::Quantity(quantity, unit) => total.add(quantity, unit)?,
        }
        let (smallest, largest) = term.units();
        if covered.iter().any(|&(from, to)| from <= largest && smallest <= to) {
            return Err(FieldError::BadFormat);
        }
        covered.push((smallest, largest));
    }
    if covered.is_empty() {
        return Err(FieldError::BadFormat);
    }
    total
        .times(if tokens.iter().any(|token| token.text == "ago") { -1 } else { 1 })
        .ok_or(FieldError::FieldOverflow)
}

fn term(token: &Token<'_>, unit: Unit, context: Context) -> Result<Term, FieldError> {
    let sign = if token.text.starts_with('-') { -1 } else { 1 };
    let clock = |text: &str| {
        Clock::parse(text, context.pair_is_minutes)?.micros().ok_or(FieldError::FieldOverflow)
    };
    match token.shape {
        Shape::Clock => return clock(&token.text).map(Term::Clock),
        Shape::Signed if let Ok(micros) = clock(&token.text[1..]) => {
            return Ok(Term::Clock(sign * micros));
        }
        _ => {}
    }
    let (whole, rest) = leading_int(&token.text)?;
    let whole = whole.unwrap_or(0);
    let Some(months) = rest.strip_prefix('-') else {
        let fraction = if rest.is_empty() { 0.0 } else { fraction(rest)?.copysign(sign as f64) };
        return Ok(Term::Quantity(Quantity { whole, fraction }, unit));
    };
    // Years and months: `1-6`.
    let (months, rest) = leading_i32(months)?;
    let whole = match (months.unwrap_or(0), rest) {
        (months @ 0..12, "") => {
            whole.checked_mul(12).and_then(|total| total.checked_add(sign * months))
        }
        (0..12, _) => return Err(FieldError::BadFormat),
        _ => None,
    };
    Ok(Term::Quantity(
        Quantity { whole: whole.ok_or(FieldError::FieldOverflow)?, fraction: 0.0 },
        Unit::Month,
    ))
}
