//! Sizes in bytes as people write them: `pg_size_pretty` and `pg_size_bytes`.

use bigdecimal::{BigDecimal, RoundingMode, Signed, ToPrimitive};
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use num_bigint::BigInt;

use crate::error::ValueError;
use crate::numeric::decimal::divide_rounded;
use crate::numeric::input::parse_numeric;
use crate::text::whitespace::is_space;

/// The units, each 1024 times the one before.
const UNITS: [&str; 6] = ["bytes", "kB", "MB", "GB", "TB", "PB"];
/// A size goes on to the next unit when it would have more than this many of one.
const PER_UNIT_MAX: u64 = 10 * 1024;

/// `pg_size_pretty(bigint)`.
pub fn pretty(size: i64) -> String {
    pretty_numeric(&Numeric::from(size))
}

/// `pg_size_pretty(numeric)`: in the smallest unit of which it has fewer than 10240, rounded half
/// away from zero. Bytes are not rounded.
pub fn pretty_numeric(size: &Numeric) -> String {
    const LARGEST: usize = UNITS.len() - 1;
    let Numeric::Finite(value) = size else { return format!("{size} {}", UNITS[LARGEST]) };
    if value.abs() < PER_UNIT_MAX {
        return format!("{size} {}", UNITS[0]);
    }
    let (bytes, _) = value.with_scale(0).into_bigint_and_scale();
    let count = |unit: usize| divide_rounded(&bytes, &BigInt::from(1_u64 << (10 * unit)));
    let unit = (1..LARGEST)
        .find(|unit| count(*unit).abs() < BigInt::from(PER_UNIT_MAX))
        .unwrap_or(LARGEST);
    format!("{} {}", count(unit), UNITS[unit])
}

/// `pg_size_bytes`.
pub fn bytes(text: &str) -> Result<i64, ValueError> {
    let trimmed = text.trim_matches(|c: char| c.is_ascii() && is_space(c as u8));
    let number = number_prefix(trimmed);
    if !number.bytes().any(|b| b.is_ascii_digit()) {
        return Err(invalid(text));
    }
    let Numeric::Finite(value) = parse_numeric(number)? else { return Err(invalid(text)) };
    let unit =
        trimmed[number.len()..].trim_start_matches(|c: char| c.is_ascii() && is_space(c as u8));
    let power = if unit.is_empty() {
        0
    } else {
        UNITS.iter().position(|name| name.eq_ignore_ascii_case(unit)).ok_or_else(|| {
            ValueError::Other {
                sqlstate: SqlState::INVALID_PARAMETER_VALUE,
                message: format!("invalid size: \"{text}\""),
                detail: Some(format!("Invalid size unit: \"{unit}\".")),
                hint: Some(
                    "Valid units are \"bytes\", \"kB\", \"MB\", \"GB\", \"TB\", and \"PB\"."
                        .to_owned(),
                ),
            }
        })?
    };
    let total = value * BigDecimal::from(1_u64 << (10 * power));
    // Casting to bigint rounds halves away from zero.
    let rounded = total.with_scale_round(0, RoundingMode::HalfUp);
    rounded.to_i64().ok_or_else(|| ValueError::out_of_range("bigint"))
}

fn invalid(text: &str) -> ValueError {
    ValueError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid size: \"{text}\""))
}

/// The number that a text begins with, with its sign and exponent.
fn number_prefix(text: &str) -> &str {
    let bytes = text.as_bytes();
    let digits = |from: usize| {
        bytes[from.min(bytes.len())..].iter().take_while(|b| b.is_ascii_digit()).count()
    };
    let mut end = usize::from(matches!(bytes.first(), Some(b'+' | b'-')));
    end += digits(end);
    if bytes.get(end) == Some(&b'.') {
        end += 1 + digits(end + 1);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        let exponent = digits(end + 1 + sign);
        if exponent > 0 {
            end += 1 + sign + exponent;
        }
    }
    &text[..end]
}
