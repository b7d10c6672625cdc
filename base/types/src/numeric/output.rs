//! Printing integers, floats and numerics.

use common::numeric::Numeric;
use num_traits::Signed;

/// Significant digits that a double and a single float are sure to keep.
const FLOAT8_DIGITS: i32 = 15;
const FLOAT4_DIGITS: i32 = 6;

pub(crate) fn put_integer(value: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// `unscaled × 10^-scale`.
pub(crate) fn put_unscaled(unscaled: i128, scale: usize, out: &mut Vec<u8>) {
    if unscaled < 0 {
        out.push(b'-');
    }
    let mut buffer = itoa::Buffer::new();
    let digits = buffer.format(unscaled.unsigned_abs()).as_bytes();
    put_digits(digits, scale, out);
}

/// Digits with a point before the last `scale` of them.
fn put_digits(digits: &[u8], scale: usize, out: &mut Vec<u8>) {
    if scale == 0 {
        return out.extend_from_slice(digits);
    }
    if digits.len() > scale {
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        out.extend_from_slice(whole);
        out.push(b'.');
        out.extend_from_slice(fraction);
    } else {
        out.extend_from_slice(b"0.");
        out.resize(out.len() + scale - digits.len(), b'0');
        out.extend_from_slice(digits);
    }
}

/// Appends a numeric with all the digits of its display scale.
pub fn write_numeric(value: &Numeric, out: &mut Vec<u8>) {
    let finite = match value {
        Numeric::NaN => return out.extend_from_slice(b"NaN"),
        Numeric::Infinity => return out.extend_from_slice(b"Infinity"),
        Numeric::NegativeInfinity => return out.extend_from_slice(b"-Infinity"),
        Numeric::Finite(finite) => finite,
    };
    let (unscaled, scale) = finite.as_bigint_and_scale();
    let scale = usize::try_from(scale).unwrap_or(0);
    if let Ok(small) = i128::try_from(unscaled.as_ref()) {
        return put_unscaled(small, scale, out);
    }
    super::decimal::step_on(&unscaled);
    if unscaled.is_negative() {
        out.push(b'-');
    }
    put_digits(unscaled.magnitude().to_str_radix(10).as_bytes(), scale, out);
}

/// Appends a double: the shortest digits that read back as the same value when `extra_float_digits`
/// is above 0, else 15 plus that many.
pub fn format_float8(value: f64, extra_float_digits: i32, out: &mut Vec<u8>) {
    if put_special_float(value, out) {
        return;
    }
    if extra_float_digits > 0 {
        // Whole numbers up to here print as integers do.
        if value.trunc() == value
            && value.abs() < 1e15
            && (value != 0.0 || value.is_sign_positive())
        {
            return put_integer(value as i64, out);
        }
        return put_shortest(value, f64::MANTISSA_DIGITS, FLOAT8_DIGITS, out);
    }
    let digits = (FLOAT8_DIGITS + extra_float_digits).max(1);
    put_decimal(&format!("{value:.*e}", (digits - 1) as usize), digits, out);
}

/// Appends a single float in the same way.
pub fn format_float4(value: f32, extra_float_digits: i32, out: &mut Vec<u8>) {
    if put_special_float(f64::from(value), out) {
        return;
    }
    if extra_float_digits > 0 {
        return put_shortest(value, f32::MANTISSA_DIGITS, FLOAT4_DIGITS, out);
    }
    let digits = (FLOAT4_DIGITS + extra_float_digits).max(1);
    put_decimal(&format!("{value:.*e}", (digits - 1) as usize), digits, out);
}

/// Appends the shortest decimal that is nearer to a float than to any other. One that lies midway
/// between two would be read back as the even one, but PostgreSQL does not write it: 1e23 is
/// `9.999999999999999e+22`.
fn put_shortest<F: ryu::Float + std::str::FromStr + Into<f64>>(
    value: F,
    mantissa_bits: u32,
    limit: i32,
    out: &mut Vec<u8>,
) {
    /// Midpoints are short only where they are whole, and have the fives of their power of ten in
    /// the mantissa.
    const MIDWAY_MAX: f64 = 1e41;
    let (mut buffer, wide): (_, f64) = (ryu::Buffer::new(), value.into());
    let shortest = buffer.format_finite(value);
    if !((1_u64 << mantissa_bits) as f64..MIDWAY_MAX).contains(&wide.abs()) {
        return put_decimal(shortest, limit, out);
    }
    let is_inside = |text: &str| {
        let step = bigdecimal::BigDecimal::new(1.into(), 1);
        let reads_back = |near: bigdecimal::BigDecimal| {
            near.to_string().parse::<F>().is_ok_and(|read| read.into() == wide)
        };
        text.parse::<bigdecimal::BigDecimal>()
            .is_ok_and(|exact| reads_back(&exact - &step) && reads_back(exact + step))
    };
    let longer = (0..=FLOAT8_DIGITS as usize + 1).map(|digits| format!("{wide:.digits$e}"));
    let inside = std::iter::once(shortest.to_owned()).chain(longer).find(|text| is_inside(text));
    put_decimal(inside.as_deref().unwrap_or(shortest), limit, out);
}

fn put_special_float(value: f64, out: &mut Vec<u8>) -> bool {
    if value.is_nan() {
        out.extend_from_slice(b"NaN");
    } else if value.is_infinite() {
        out.extend_from_slice(if value > 0.0 { b"Infinity" } else { b"-Infinity" });
    } else {
        return false;
    }
    true
}

/// Lays out a decimal as C's `%g` does: plain when its exponent is from -4 to `limit` - 1, else
/// with an exponent of two digits.
fn put_decimal(text: &str, limit: i32, out: &mut Vec<u8>) {
    let unsigned = text.strip_prefix('-').unwrap_or(text);
    if unsigned.len() != text.len() {
        out.push(b'-');
    }
    let (mantissa, exponent) = unsigned.split_once('e').unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits: Vec<u8> = whole.bytes().chain(fraction.bytes()).collect();
    // Where the point is, counted from the first digit.
    let mut point = whole.len() as i32 + exponent.parse::<i32>().unwrap_or(0);
    let zeros = digits.iter().take_while(|d| **d == b'0').count().min(digits.len() - 1);
    digits.drain(..zeros);
    point -= zeros as i32;
    while digits.len() > 1 && digits.last() == Some(&b'0') {
        digits.pop();
    }
    if digits == b"0" {
        return out.push(b'0');
    }
    let exponent = point - 1;
    if (-4..limit).contains(&exponent) {
        let length = digits.len() as i32;
        if point >= length {
            out.extend_from_slice(&digits);
            out.resize(out.len() + (point - length) as usize, b'0');
        } else {
            put_digits(&digits, (length - point) as usize, out);
        }
        return;
    }
    out.push(digits[0]);
    if digits.len() > 1 {
        out.push(b'.');
        out.extend_from_slice(&digits[1..]);
    }
    out.push(b'e');
    out.push(if exponent < 0 { b'-' } else { b'+' });
    if exponent.abs() < 10 {
        out.push(b'0');
    }
    put_integer(exponent.abs(), out);
}
