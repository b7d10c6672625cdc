//! Validation of UTF-8 input.

use common::sqlstate::SqlState;

use crate::error::ValueError;

/// Checks that bytes are a text.
pub fn read_text(bytes: &[u8]) -> Result<&str, ValueError> {
    let bad = |found: &[u8]| {
        let shown: Vec<_> = found.iter().map(|b| format!("0x{b:02x}")).collect();
        ValueError::new(
            SqlState::CHARACTER_NOT_IN_REPERTOIRE,
            format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" ")),
        )
    };
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let from = error.valid_up_to();
        // PostgreSQL shows as many bytes as the first of them announces.
        let announced = match bytes[from] {
            0xc0..=0xdf => 2,
            0xe0..=0xef => 3,
            0xf0..=0xf7 => 4,
            _ => 1,
        };
        bad(&bytes[from..bytes.len().min(from + announced)])
    })?;
    if memchr::memchr(0, bytes).is_some() { Err(bad(&[0])) } else { Ok(text) }
}
