//! Parsing integers, floats and numerics from text.

use common::numeric::{MAX_DISPLAY_SCALE, Numeric};
use common::sqlstate::SqlState;

use crate::error::ValueError;
use crate::text::whitespace::trim;

/// The most digits that a numeric has before the point.
const NUMERIC_WHOLE_DIGITS_MAX: usize = 131_072;

/// A whole number of a type by its name.
pub fn parse_integer<T: TryFrom<i64>>(text: &str, type_name: &str) -> Result<T, ValueError> {
    let digits = trim(text);
    let unsigned = digits.strip_prefix(['+', '-']).unwrap_or(digits);
    let junk = unsigned.trim_start_matches(|c: char| c.is_ascii_digit());
    let value =
        digits[..digits.len() - junk.len()].parse::<i64>().ok().and_then(|v| T::try_from(v).ok());
    // Too many digits are reported before what follows them.
    if junk == unsigned || !junk.is_empty() && value.is_some() {
        return Err(ValueError::syntax(type_name, text));
    }
    value.ok_or_else(|| {
        ValueError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type {type_name}"),
        )
    })
}

pub(crate) fn parse_oid(text: &str) -> Result<u32, ValueError> {
    let value = trim(text).parse().map(u64::cast_signed).or_else(|_| parse_integer(text, "oid"))?;
    // A negative number means the same bits, as in C.
    u32::try_from(value)
        .ok()
        .or_else(|| i32::try_from(value).ok().map(i32::cast_unsigned))
        .ok_or_else(|| {
            ValueError::new(
                SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                format!("value \"{text}\" is out of range for type oid"),
            )
        })
}

fn float_out_of_range(text: &str, type_name: &str) -> ValueError {
    ValueError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("\"{text}\" is out of range for type {type_name}"),
    )
}

/// Whether a text is a number in the decimal form, and not only a word that Rust takes for one.
fn is_decimal(text: &str) -> bool {
    let rest = text.strip_prefix(['+', '-']).unwrap_or(text);
    rest.starts_with(|c: char| c.is_ascii_digit() || c == '.')
}

/// Whether a decimal has a digit other than zero before its exponent.
fn is_nonzero(text: &str) -> bool {
    text.bytes().take_while(|b| !b.eq_ignore_ascii_case(&b'e')).any(|b| matches!(b, b'1'..=b'9'))
}

/// A double.
pub fn parse_float8(text: &str) -> Result<f64, ValueError> {
    let number = trim(text);
    if let Some(value) = hexadecimal_float(number) {
        return Ok(value);
    }
    if !is_decimal(number) {
        return special_float(number).ok_or_else(|| ValueError::syntax("double precision", text));
    }
    let value: f64 = number.parse().map_err(|_| ValueError::syntax("double precision", text))?;
    if value.is_infinite() || value == 0.0 && is_nonzero(number) {
        return Err(float_out_of_range(number, "double precision"));
    }
    Ok(value)
}

/// A single float.
pub fn parse_float4(text: &str) -> Result<f32, ValueError> {
    let number = trim(text);
    if !is_decimal(number) {
        return special_float(number)
            .map(|v| v as f32)
            .ok_or_else(|| ValueError::syntax("real", text));
    }
    let value: f32 = number.parse().map_err(|_| ValueError::syntax("real", text))?;
    if value.is_infinite() || value == 0.0 && is_nonzero(number) {
        return Err(float_out_of_range(number, "real"));
    }
    Ok(value)
}

/// `0x1F`, `-0x1.8p3`: what C reads as a number besides.
fn hexadecimal_float(text: &str) -> Option<f64> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let digits = unsigned.strip_prefix("0x").or_else(|| unsigned.strip_prefix("0X"))?;
    let (mantissa, exponent) = digits.split_once(['p', 'P']).unwrap_or((digits, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    if whole.len() + fraction.len() == 0 {
        return None;
    }
    let value = whole
        .chars()
        .chain(fraction.chars())
        .try_fold(0.0, |sum, c| Some(sum * 16.0 + f64::from(c.to_digit(16)?)))?;
    let shift = exponent
        .parse::<i32>()
        .ok()?
        .checked_sub(i32::try_from(fraction.len()).ok()?.checked_mul(4)?)?;
    let value = value * 2.0_f64.powi(shift);
    Some(if text.starts_with('-') { -value } else { value })
}

fn special_float(text: &str) -> Option<f64> {
    match text.to_ascii_lowercase().as_str() {
        "nan" | "+nan" | "-nan" => Some(f64::NAN),
        "infinity" | "+infinity" | "inf" | "+inf" => Some(f64::INFINITY),
        "-infinity" | "-inf" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// A numeric without a modifier.
pub fn parse_numeric(text: &str) -> Result<Numeric, ValueError> {
    let number = trim(text);
    let overflows =
        || ValueError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format");
    if has_too_many_digits(number) {
        return Err(overflows());
    }
    let value: Numeric = match number.parse() {
        Ok(value) => value,
        Err(_) if has_huge_exponent(number) => return Err(overflows()),
        Err(_) => return Err(ValueError::syntax("numeric", text)),
    };
    if let Numeric::Finite(finite) = &value {
        let scale = finite.fractional_digit_count();
        if scale > i64::from(MAX_DISPLAY_SCALE)
            || crate::numeric::decimal::whole_digits(finite) > NUMERIC_WHOLE_DIGITS_MAX as i64
        {
            return Err(overflows());
        }
    }
    Ok(value)
}

/// Whether a text begins with more significant digits than any numeric has. Converting digits takes
/// quadratic time and cannot be interrupted, so these are refused first.
fn has_too_many_digits(text: &str) -> bool {
    let digits_max = NUMERIC_WHOLE_DIGITS_MAX + usize::from(MAX_DISPLAY_SCALE);
    if text.len() <= digits_max {
        return false;
    }
    let significant = text.trim_start_matches(['+', '-', '0', '.']);
    let mantissa = significant.bytes().take_while(|byte| byte.is_ascii_digit() || *byte == b'.');
    mantissa.filter(u8::is_ascii_digit).nth(digits_max).is_some()
}

/// Whether a text would be a number if its exponent were smaller.
fn has_huge_exponent(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.split_once(['e', 'E']) else { return false };
    let digits = exponent.strip_prefix(['+', '-']).unwrap_or(exponent);
    mantissa.parse::<Numeric>().is_ok()
        && !digits.is_empty()
        && digits.bytes().all(|b| b.is_ascii_digit())
}
