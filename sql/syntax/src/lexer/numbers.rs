//! Numbers. As in PostgreSQL 16, they may have underscores between their digits, and integers may
//! have another radix: `1_000`, `0x1F`, `0o17`, `0b101`.

use num_bigint::BigUint;

/// The most digits of another radix; bringing them into ours takes quadratic time.
const RADIX_DIGITS_MAX: usize = 10_000;

/// The number that a text begins with: its length in bytes, and its decimal digits.
pub(super) fn read(text: &str) -> (usize, String) {
    let bytes = text.as_bytes();
    let radix = match bytes {
        [b'0', b'x' | b'X', ..] => 16,
        [b'0', b'o' | b'O', ..] => 8,
        [b'0', b'b' | b'B', ..] => 2,
        _ => 10,
    };
    let is_digit = |at: usize| bytes.get(at).is_some_and(|byte| char::from(*byte).is_digit(radix));
    let after_digits = |mut at: usize| {
        while is_digit(at) || bytes.get(at) == Some(&b'_') && is_digit(at + 1) {
            at += 1;
        }
        at
    };
    let plain = |end: usize| match bytes[..end].contains(&b'_') {
        true => text[..end].replace('_', ""),
        false => text[..end].to_owned(),
    };
    if radix != 10 {
        let end = after_digits(2);
        let digits = Some(end)
            .filter(|end| {
                *end <= RADIX_DIGITS_MAX && !bytes.get(*end).is_some_and(u8::is_ascii_digit)
            })
            .map(plain);
        // Otherwise the letter of the radix is junk after a zero.
        return digits
            .and_then(|digits| BigUint::parse_bytes(&digits.as_bytes()[2..], radix))
            .map_or_else(|| (1, "0".to_owned()), |value| (end, value.to_string()));
    }
    let mut end = after_digits(0);
    if bytes.get(end) == Some(&b'.') {
        end = if is_digit(end + 1) { after_digits(end + 1) } else { end + 1 };
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let exponent = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        end = if is_digit(exponent) { after_digits(exponent) } else { end };
    }
    (end, plain(end))
}
