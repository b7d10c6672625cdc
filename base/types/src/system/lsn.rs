//! `pg_lsn`: positions in the server's log, as two halves in hexadecimal: `16/B374D848`. They
//! travel as eight bytes, highest first.

use std::io::Write;

use bigdecimal::BigDecimal;
use common::numeric::Numeric;
use common::sqlstate::SqlState;
use num_traits::ToPrimitive;

use crate::error::ValueError;
use crate::numeric::decimal;

/// Reads a position.
pub fn parse(text: &str) -> Result<u64, ValueError> {
    let half = |text: &str| {
        let is_half = (1..=8).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_hexdigit());
        if is_half { u64::from_str_radix(text, 16).ok() } else { None }
    };
    let halves = text.split_once('/').and_then(|(high, low)| half(high).zip(half(low)));
    halves.map(|(high, low)| high << 32 | low).ok_or_else(|| ValueError::syntax("pg_lsn", text))
}

/// Appends the text of a position.
pub fn write(bytes: &[u8], out: &mut Vec<u8>) {
    let position = from_bytes(bytes);
    // Writing to a vector cannot fail.
    let _ = write!(out, "{:X}/{:X}", position >> 32, position & u64::from(u32::MAX));
}

/// The position of a value.
pub fn from_bytes(bytes: &[u8]) -> u64 {
    bytes.first_chunk::<8>().map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// The bytes from one position to another.
pub fn distance(from: u64, to: u64) -> Numeric {
    Numeric::finite(BigDecimal::from(i128::from(to) - i128::from(from)))
}

/// A position so many bytes further on, or back.
pub fn moved(position: u64, by: &Numeric, back: bool) -> Result<u64, ValueError> {
    if matches!(by, Numeric::NaN) {
        let message =
            if back { "cannot subtract NaN from pg_lsn" } else { "cannot add NaN to pg_lsn" };
        return Err(ValueError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
    }
    let position = Numeric::finite(BigDecimal::from(position));
    let moved = if back { decimal::sub(&position, by)? } else { decimal::add(&position, by)? };
    let Numeric::Finite(moved) = decimal::round(&moved, 0)? else {
        return Err(ValueError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            "cannot convert infinity to pg_lsn",
        ));
    };
    moved.to_u64().ok_or_else(|| ValueError::out_of_range("pg_lsn"))
}
