//! `to_char` of numbers.
//!
//! A template has one of three notations. For the positional one, the number is rounded and aligned
//! to the template's columns ([`Layout`]), and the columns are then merged with the template's
//! other items.

use bigdecimal::BigDecimal;
use common::numeric::Numeric;
use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::format::number_layout::{Cell, Layout};
use crate::format::number_template::{Item, Key, Notation, NumberTemplate, number_template};
use crate::format::template::{Ordinal, ordinal_ending};
use crate::numeric::decimal;

/// The significant digits that a float4 and a float8 show.
const FLOAT4_DIGITS: usize = 6;
const FLOAT8_DIGITS: usize = 15;
/// The length of the longest Roman numeral.
const ROMAN_WIDTH: usize = 15;

/// `to_char(integer, text)`.
pub fn int4_to_char(value: i32, template: &str) -> Result<String, ValueError> {
    to_char(Number::Int4(value), template)
}

/// `to_char(bigint, text)`.
pub fn int8_to_char(value: i64, template: &str) -> Result<String, ValueError> {
    to_char(Number::Int8(value), template)
}

/// `to_char(numeric, text)`.
pub fn numeric_to_char(value: &Numeric, template: &str) -> Result<String, ValueError> {
    to_char(Number::Numeric(value), template)
}

/// `to_char(real, text)`.
pub fn float4_to_char(value: f32, template: &str) -> Result<String, ValueError> {
    to_char(Number::Float4(value), template)
}

/// `to_char(double precision, text)`.
pub fn float8_to_char(value: f64, template: &str) -> Result<String, ValueError> {
    to_char(Number::Float8(value), template)
}

fn to_char(number: Number<'_>, template: &str) -> Result<String, ValueError> {
    if template.is_empty() {
        return Ok(String::new());
    }
    let template = number_template(template)?;
    match template.notation {
        Notation::Positional => {
            let (text, fraction_digits) = number.positional(&template)?;
            write_positional(&Layout::new(&text, fraction_digits, &template), &template)
        }
        Notation::Roman => Ok(write_roman(&roman_numeral(number.nearest_integer()?), &template)),
        Notation::Scientific => Ok(match number.scientific(template.fraction_digits)? {
            Some((mantissa, exponent)) => format!(
                "{}{mantissa}e{exponent:+03}",
                if mantissa.starts_with('-') { "" } else { " " }
            ),
            None => format!(
                " {}.{}",
                "#".repeat(template.integer_digits),
                "#".repeat(template.fraction_digits + "e+00".len())
            ),
        }),
    }
}

#[derive(Clone, Copy)]
enum Number<'a> {
    Int4(i32),
    Int8(i64),
    Numeric(&'a Numeric),
    Float4(f32),
    Float8(f64),
}

impl Number<'_> {
    /// The number scaled by `V` and rounded, and how many fraction digits it was rounded to.
    fn positional(self, template: &NumberTemplate) -> Result<(String, usize), ValueError> {
        let (shift, places) = (saturated(template.shift), template.fraction_digits);
        let scaled = |value: i64| {
            10_i64.checked_pow(shift.unsigned_abs()).and_then(|factor| value.checked_mul(factor))
        };
        let integer = |value: Option<i64>, type_name: &str| {
            let value = value.ok_or_else(|| ValueError::out_of_range(type_name))?;
            Ok((
                if places == 0 {
                    value.to_string()
                } else {
                    format!("{value}.{}", "0".repeat(places))
                },
                places,
            ))
        };
        match self {
            // The factor has to fit the type too.
            Self::Int4(value) => integer(
                10_i32
                    .checked_pow(shift.unsigned_abs())
                    .and_then(|f| value.checked_mul(f))
                    .map(i64::from),
                "integer",
            ),
            Self::Int8(value) => integer(scaled(value), "bigint"),
            Self::Numeric(value) if shift == 0 => {
                Ok((decimal::round(value, saturated(places))?.to_string(), places))
            }
            Self::Numeric(value) => {
                let factor =
                    decimal::pow(&Numeric::from(10_i64), &Numeric::from(i64::from(shift)))?;
                Ok((decimal::round(&decimal::mul(value, &factor)?, 0)?.to_string(), 0))
            }
            Self::Float4(value) => Ok(rounded_float(
                f64::from(value * 10_f64.powi(shift) as f32),
                FLOAT4_DIGITS,
                places,
            )),
            Self::Float8(value) => {
                Ok(rounded_float(value * 10_f64.powi(shift), FLOAT8_DIGITS, places))
            }
        }
    }

    /// Exact types have to fit an `integer`; floats saturate.
    fn nearest_integer(self) -> Result<i32, ValueError> {
        match self {
            Self::Int4(value) => Ok(value),
            Self::Int8(value) => {
                i32::try_from(value).map_err(|_| ValueError::out_of_range("integer"))
            }
            Self::Numeric(value) => decimal::to_int4(&decimal::round(value, 0)?),
            Self::Float4(value) => Ok(value.round_ties_even() as i32),
            Self::Float8(value) => Ok(value.round_ties_even() as i32),
        }
    }

    /// The mantissa and the exponent; `None` for NaN and the infinities.
    fn scientific(self, places: usize) -> Result<Option<(String, i64)>, ValueError> {
        match self {
            Self::Int4(value) => Self::Float8(f64::from(value)).scientific(places),
            Self::Int8(value) => Number::Numeric(&Numeric::from(value)).scientific(places),
            Self::Float4(value) => Self::Float8(f64::from(value)).scientific(places),
            Self::Float8(value) => {
                let text = format!("{value:.places$e}");
                Ok(text.split_once('e').and_then(|(mantissa, exponent)| {
                    Some((mantissa.to_owned(), exponent.parse().ok()?))
                }))
            }
            Self::Numeric(Numeric::Finite(value)) => {
                let (unscaled, scale) = decimal::parts(value);
                let digits = decimal::digit_count(unscaled.magnitude());
                let exponent = if digits == 0 { 0 } else { digits - 1 - scale };
                // The exponent is fixed before rounding, so 9.99 may become `10.0e+00`.
                let mantissa = Numeric::finite(BigDecimal::new(unscaled, scale + exponent));
                Ok(Some((decimal::round(&mantissa, saturated(places))?.to_string(), exponent)))
            }
            Self::Numeric(_) => Ok(None),
        }
    }
}

fn saturated(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}

/// A float with at most `places` fraction digits, and none beyond its `significant` digits; and how
/// many that is.
fn rounded_float(value: f64, significant: usize, places: usize) -> (String, usize) {
    let text = |places: usize| format!("{value:.places$}").replace("inf", "Infinity");
    let places = places.min(significant.saturating_sub(text(0).trim_start_matches('-').len()));
    (text(places), places)
}

fn write_positional(layout: &Layout, template: &NumberTemplate) -> Result<String, ValueError> {
    let padding = if template.has(Key::Fill) { None } else { Some(' ') };
    let sign_at = |sign: Option<(usize, char)>, column: usize| {
        sign.filter(|(at, _)| *at == column).map(|(_, sign)| sign)
    };
    let mut out = String::with_capacity(template.items.len() + 2);
    let (mut column, mut previous, mut end) = (0, Cell::Padding, None);
    for item in &template.items {
        match *item {
            Item::Literal(c) => out.push(c),
            Item::Pattern(key @ (Key::Nine | Key::Zero | Key::Point)) => {
                out.extend(sign_at(layout.prefix, column));
                previous = layout.cell(column, key);
                match previous {
                    Cell::Padding => out.extend(padding),
                    Cell::Digit(c) | Cell::Mark(c) => out.push(c),
                    // A later `TH` can still fail.
                    Cell::End => end = end.or(Some(out.len())),
                }
                out.extend(sign_at(layout.suffix, column));
                column += 1;
            }
            Item::Pattern(Key::Comma) if matches!(previous, Cell::Digit(_)) => out.push(','),
            Item::Pattern(Key::Minus | Key::PlusMinus) if layout.is_negative => out.push('-'),
            Item::Pattern(Key::Plus | Key::PlusMinus) if !layout.is_negative => out.push('+'),
            Item::Pattern(Key::Comma | Key::Minus | Key::Plus) => out.extend(padding),
            Item::Pattern(Key::Currency) => out.push(' '),
            Item::Pattern(Key::Ending(form)) if !template.has(Key::Point) => {
                out.push_str(ending(layout, form)?)
            }
            Item::Pattern(_) => {}
        }
    }
    out.truncate(end.unwrap_or(out.len()));
    Ok(out)
}

/// Negative numbers and those that overflow the template have no ordinal suffix.
fn ending(layout: &Layout, form: Ordinal) -> Result<&'static str, ValueError> {
    match layout.text.as_bytes() {
        _ if layout.is_negative => Ok(""),
        [b'#', ..] => Ok(""),
        [.., b'0'..=b'9'] => Ok(ordinal_ending(&layout.text, form)),
        _ => Err(ValueError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("\"{}\" is not a number", layout.text),
        )),
    }
}

fn roman_numeral(value: i32) -> String {
    #[rustfmt::skip]
    const SYMBOLS: [(usize, &str); 13] = [
        (1000, "M"), (900, "CM"), (500, "D"), (400, "CD"), (100, "C"), (90, "XC"), (50, "L"),
        (40, "XL"), (10, "X"), (9, "IX"), (5, "V"), (4, "IV"), (1, "I"),
    ];
    let Ok(mut rest @ 1..4000) = usize::try_from(value) else { return "#".repeat(ROMAN_WIDTH) };
    let mut numeral = String::new();
    for (worth, symbol) in SYMBOLS {
        numeral.extend(std::iter::repeat_n(symbol, rest / worth));
        rest %= worth;
    }
    numeral
}

/// A Roman numeral has no columns and no sign; `SG` ends the output.
fn write_roman(numeral: &str, template: &NumberTemplate) -> String {
    let width = if template.has(Key::Fill) { 0 } else { ROMAN_WIDTH };
    let mut out = String::new();
    for item in template.items.iter().take_while(|item| **item != Item::Pattern(Key::PlusMinus)) {
        match *item {
            Item::Literal(c) => out.push(c),
            Item::Pattern(Key::UpperRoman) => out.push_str(&format!("{numeral:>width$}")),
            Item::Pattern(Key::LowerRoman) => {
                out.push_str(&format!("{:>width$}", numeral.to_ascii_lowercase()))
            }
            Item::Pattern(Key::Comma | Key::Minus | Key::Plus) if width > 0 => out.push(' '),
            Item::Pattern(Key::Currency) => out.push(' '),
            Item::Pattern(_) => {}
        }
    }
    out
}
