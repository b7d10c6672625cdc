//! Numbers with underscores between their digits, and integers of another radix: `1_000`, `0x1F`,
//! `0o17`, `0b101`.
//!
//! They are written as in PostgreSQL 16; 15 has none. The tokenizer splits them into several
//! tokens, of which one is made again, in plain digits.

use num_bigint::BigUint;
use sqlparser::tokenizer::{Span, Token, TokenWithSpan};

use crate::position::OffsetMap;

/// The most digits of another radix; bringing them into ours takes quadratic time.
const RADIX_DIGITS_MAX: usize = 10_000;

/// Makes one token of each such number. One that runs into a word stays as it is, and is refused
/// later.
pub(crate) fn join(tokens: Vec<TokenWithSpan>, text: &str) -> Vec<TokenWithSpan> {
    let may_begin = |rest: &[TokenWithSpan]| match rest {
        [TokenWithSpan { token: Token::HexStringLiteral(_), .. }, ..] => true,
        [number, word, ..] => {
            matches!((&number.token, &word.token), (Token::Number(..), Token::Word(_)))
        }
        _ => false,
    };
    if !(0..tokens.len()).any(|at| may_begin(&tokens[at..])) {
        return tokens;
    }
    let (mut positions, mut joined, mut rest) =
        (OffsetMap::new(text), Vec::with_capacity(tokens.len()), tokens.as_slice());
    while let Some(first) = rest.first() {
        let whole =
            may_begin(rest).then(|| &text[positions.offset(first.span.start)..]).and_then(|text| {
                let (length, digits) = number(text)
                    .filter(|(length, _)| !text[*length..].starts_with(char::is_alphanumeric))?;
                let end = first.span.start.column + u64::try_from(length).ok()?;
                let last = rest.iter().take(length).position(|part| {
                    part.span.end.column == end && part.span.end.line == first.span.start.line
                })?;
                Some((
                    last,
                    TokenWithSpan {
                        token: Token::Number(digits, false),
                        span: Span::new(first.span.start, rest[last].span.end),
                    },
                ))
            });
        let (last, token) = whole.unwrap_or_else(|| (0, first.clone()));
        joined.push(token);
        rest = &rest[last + 1..];
    }
    joined
}

/// The number that a text begins with: its length in bytes, and its decimal digits.
fn number(text: &str) -> Option<(usize, String)> {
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
    let plain = |end: usize| text[..end].replace('_', "");
    if radix != 10 {
        let end = Some(after_digits(2)).filter(|end| *end <= RADIX_DIGITS_MAX)?;
        return Some((end, BigUint::parse_bytes(&plain(end).as_bytes()[2..], radix)?.to_string()));
    }
    let mut end = after_digits(0);
    if bytes.get(end) == Some(&b'.') {
        end = if is_digit(end + 1) { after_digits(end + 1) } else { end + 1 };
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let exponent = end + 1 + usize::from(matches!(bytes.get(end + 1), Some(b'+' | b'-')));
        end = if is_digit(exponent) { after_digits(exponent) } else { end };
    }
    Some((end, plain(end)))
}
