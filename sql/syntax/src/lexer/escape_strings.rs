//! Strings with backslashes, `E'…'`: what they say, and where they are wrong, in PostgreSQL's
//! words.
//!
//! The tokenizer knows fewer escapes and reports no errors in them. It also takes a comment after
//! an operator for a part of that, and refuses some operators, and an underscore after `).`. So it
//! is given a text of the same length in which these are masked.

use std::borrow::Cow;
use std::ops::Range;

use common::error::Report;
use common::sqlstate::SqlState;

use crate::position::char_position;

/// How a string that stands between single quotes is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Kind {
    Plain,
    Escapes,
    /// `U&'…'`, `B'…'`, `X'…'`.
    Other,
}

/// A string in a text, by bytes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Literal {
    kind: Kind,
    /// The opening quote.
    open: usize,
    /// The closing quote.
    close: usize,
    /// It stands on a line after the one before, and goes on with it.
    continues: bool,
}

/// The strings of a text, and the other parts that are masked, each with its filler.
#[derive(Default)]
struct Parts {
    literals: Vec<Literal>,
    masks: Vec<(Range<usize>, u8)>,
}

/// The text for the tokenizer, and the values of the strings with escapes in it.
pub(super) fn masked(text: &str) -> Result<(Cow<'_, str>, Vec<String>), Report> {
    let is_mark =
        |pair: &[u8]| matches!(pair, b"e'" | b"E'" | b"--" | b"/*" | b"._") || is_misread(pair);
    if !text.as_bytes().windows(2).any(is_mark) {
        return Ok((Cow::Borrowed(text), Vec::new()));
    }
    let Parts { literals, mut masks } = parts(text, false);
    let mut values = Vec::new();
    for chain in literals.chunk_by(|_, next| next.continues) {
        if let (Some(first), Some(last)) = (chain.first(), chain.last())
            && first.kind == Kind::Escapes
        {
            values.push(chain.iter().map(|part| value(text, *part)).collect::<Result<_, _>>()?);
            masks.push((first.open + 1..last.close, b'x'));
        }
    }
    let mut bytes = text.as_bytes().to_vec();
    for (range, filler) in masks {
        bytes[range].fill(filler);
    }
    let masked =
        String::from_utf8(bytes).map_err(|_| Report::internal("a mask splits a character"));
    Ok((Cow::Owned(masked?), values))
}

/// Whether a text begins with an operator that the tokenizer refuses, or with `&>`, after which it
/// drops a character.
fn is_misread(text: &[u8]) -> bool {
    matches!(text, [b'|', b'&' | b'>', ..] | [b'@', b'-', ..] | [b'&', b'>', ..])
}

/// A text that was written with `standard_conforming_strings` off, in the words of the standard:
/// plain strings with backslashes become `E'…'`.
pub fn conforming(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let mut out = String::with_capacity(text.len() + 8);
    let mut from = 0;
    let literals = parts(text, true).literals;
    for chain in literals.chunk_by(|_, next| next.continues) {
        let has_escapes = |literal: &Literal| text[literal.open..literal.close].contains('\\');
        if chain[0].kind == Kind::Plain && chain.iter().any(has_escapes) {
            out.push_str(&text[from..chain[0].open]);
            out.push('E');
            from = chain[0].open;
        }
    }
    out.push_str(&text[from..]);
    Cow::Owned(out)
}

/// The parts of a text, up to the first that does not end. `escapes`: plain strings have escapes
/// too.
fn parts(text: &str, escapes: bool) -> Parts {
    let bytes = text.as_bytes();
    let is_word = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'$') || b >= 0x80;
    let find = |from: usize, what: &str| text.get(from..)?.find(what).map(|at| from + at);
    let (mut out, mut masks) = (Vec::<Literal>::new(), Vec::new());
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let rest = &bytes[at..];
        let next = match byte {
            b'\'' => {
                let before =
                    |back: usize| at.checked_sub(back).map_or(b' ', |position| bytes[position]);
                let earlier = out.last().filter(|literal| goes_on(&text[literal.close + 1..at]));
                let kind = match before(1) {
                    _ if let Some(earlier) = earlier => earlier.kind,
                    b'e' | b'E' if !is_word(before(2)) => Kind::Escapes,
                    b'b' | b'B' | b'x' | b'X' if !is_word(before(2)) => Kind::Other,
                    b'&' if matches!(before(2), b'u' | b'U') => Kind::Other,
                    _ => Kind::Plain,
                };
                let continues = earlier.is_some();
                closing_quote(bytes, at, kind == Kind::Escapes || kind == Kind::Plain && escapes)
                    .map(|close| {
                        out.push(Literal { kind, open: at, close, continues });
                        close + 1
                    })
            }
            b'"' => find(at + 1, "\"").map(|end| end + 1),
            b'-' | b'/' if rest.starts_with(b"--") || rest.starts_with(b"/*") => {
                end_of_comment(bytes, at).inspect(|end| masks.push((at..*end, b' ')))
            }
            b'.' if rest.starts_with(b"._") => {
                masks.push((at + 1..at + 2, b'x'));
                Some(at + 2)
            }
            b'|' | b'@' | b'&' if is_misread(rest) => {
                masks.push((at..at + 1, b'+'));
                Some(at + 1)
            }
            b'$' if at == 0 || !is_word(bytes[at - 1]) => {
                let tag = 1 + rest[1..].iter().take_while(|b| is_word(**b) && **b != b'$').count();
                match text.get(at..=at + tag).filter(|tag| tag.ends_with('$')) {
                    Some(mark) => find(at + mark.len(), mark).map(|end| end + mark.len()),
                    None => Some(at + 1),
                }
            }
            _ => Some(at + 1),
        };
        match next {
            Some(next) => at = next,
            None => break,
        }
    }
    Parts { literals: out, masks }
}

/// Whether a string after this goes on with the one before it: there is a line's end, and nothing
/// but comments.
pub(super) fn goes_on(between: &str) -> bool {
    let says_nothing = |line: &str| {
        let line = line.trim_start();
        line.is_empty() || line.starts_with("--")
    };
    between.split(['\n', '\r']).all(says_nothing) && between.contains(['\n', '\r'])
}

fn closing_quote(bytes: &[u8], open: usize, escapes: bool) -> Option<usize> {
    let mut at = open + 1;
    loop {
        match bytes.get(at)? {
            b'\\' if escapes => at += 2,
            b'\'' if bytes.get(at + 1) == Some(&b'\'') => at += 2,
            b'\'' => return Some(at),
            _ => at += 1,
        }
    }
}

fn end_of_comment(bytes: &[u8], begin: usize) -> Option<usize> {
    if bytes[begin] == b'-' {
        let line = bytes[begin..].iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        return Some(line.map_or(bytes.len(), |length| begin + length));
    }
    let mut depth = 0_usize;
    let mut at = begin;
    loop {
        match bytes.get(at..at + 2)? {
            b"/*" => (depth, at) = (depth + 1, at + 2),
            b"*/" if depth == 1 => return Some(at + 2),
            b"*/" => (depth, at) = (depth - 1, at + 2),
            _ => at += 1,
        }
    }
}

/// What a string with escapes says.
fn value(text: &str, literal: Literal) -> Result<String, Report> {
    let mut out: Vec<u8> = Vec::with_capacity(literal.close - literal.open);
    let mut at = literal.open + 1;
    let mut high: Option<u32> = None;
    let near = |what: &str, from: usize, to: usize| {
        let message = format!("{what} at or near \"{}\"", text.get(from..to).unwrap_or_default());
        Report::new(SqlState::SYNTAX_ERROR, message).at(char_position(text, from))
    };
    while at <= literal.close {
        let Some(first) = text[at..].chars().next() else { break };
        let escape =
            if first == '\\' && at < literal.close { unicode_escape(text, at)? } else { None };
        if let Some((code, end)) = escape {
            let character = match (high.take(), code) {
                (None, 0xd800..=0xdbff) => {
                    high = Some(code);
                    at = end;
                    continue;
                }
                (Some(high), 0xdc00..=0xdfff) => {
                    char::from_u32(0x10000 + ((high - 0xd800) << 10) + (code - 0xdc00))
                }
                (Some(_), _) | (None, 0xdc00..=0xdfff) => {
                    return Err(near("invalid Unicode surrogate pair", at, end));
                }
                (None, _) => char::from_u32(code).filter(|c| *c != '\0'),
            };
            let character =
                character.ok_or_else(|| near("invalid Unicode escape value", at, end))?;
            out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
            at = end;
            continue;
        }
        if high.is_some() {
            return Err(near("invalid Unicode surrogate pair", at, at + first.len_utf8()));
        }
        if at == literal.close {
            break;
        }
        at = put_next(text, at, &mut out);
    }
    types::text::encodings::checked_utf8(&out).map_err(Report::from)
}

/// `\uXXXX` or `\UXXXXXXXX` with where it ends; `None` for anything else.
fn unicode_escape(text: &str, at: usize) -> Result<Option<(u32, usize)>, Report> {
    let length = match text.as_bytes().get(at + 1) {
        Some(b'u') => 4,
        Some(b'U') => 8,
        _ => return Ok(None),
    };
    let end = at + 2 + length;
    let digits =
        text.get(at + 2..end).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
    match digits.and_then(|digits| u32::from_str_radix(digits, 16).ok()) {
        Some(code) => Ok(Some((code, end))),
        None => Err(Report::new(SqlState::INVALID_ESCAPE_SEQUENCE, "invalid Unicode escape")
            .with_hint("Unicode escapes must be \\uXXXX or \\UXXXXXXXX.")
            .at(char_position(text, at))),
    }
}

/// Appends a character or an escape that is none of Unicode; answers where the next begins.
fn put_next(text: &str, at: usize, out: &mut Vec<u8>) -> usize {
    let bytes = text.as_bytes();
    let digits = |from: usize, most: usize, base: u32| {
        let count =
            bytes[from..].iter().take(most).take_while(|b| char::from(**b).is_digit(base)).count();
        // Octal digits may say more than a byte holds.
        u32::from_str_radix(&text[from..from + count], base)
            .ok()
            .map(|code| (code as u8, from + count))
    };
    let character = match bytes[at] {
        b'\'' => {
            out.push(b'\'');
            return at + 2;
        }
        b'\\' => text[at + 1..].chars().next().unwrap_or('\\'),
        _ => {
            let length = text[at..].chars().next().map_or(1, char::len_utf8);
            out.extend_from_slice(&bytes[at..at + length]);
            return at + length;
        }
    };
    let number = match character {
        '0'..='7' => digits(at + 1, 3, 8),
        'x' => digits(at + 2, 2, 16),
        _ => None,
    };
    if let Some((byte, end)) = number {
        out.push(byte);
        return end;
    }
    let meant = match character {
        'b' => '\u{8}',
        'f' => '\u{c}',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        other => other,
    };
    out.extend_from_slice(meant.encode_utf8(&mut [0; 4]).as_bytes());
    at + 1 + character.len_utf8()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> Result<Vec<String>, String> {
        masked(text).map(|(_, values)| values).map_err(|report| report.message.clone())
    }

    #[test]
    fn escapes_are_read() {
        assert_eq!(
            values(r"select E'a\tb\x41\101\'\\''\q', 'E\t', e'\ud83d\ude00'").unwrap(),
            ["a\tbAA'\\'q", "😀"]
        );
        assert_eq!(
            values("select 'it''s e', $$E'\\u$$, \"E'\\u\" -- E'\\u'\n /* E'\\u' */").unwrap(),
            Vec::<String>::new()
        );
        assert_eq!(values("select E'a\\n' -- so\n  '\\tb', '\\t'").unwrap(), ["a\n\tb"]);
        assert_eq!(values(r"select E'\u06'").unwrap_err(), "invalid Unicode escape");
        assert_eq!(
            values(r"select E'\udb99'").unwrap_err(),
            "invalid Unicode surrogate pair at or near \"'\""
        );
        assert_eq!(
            values(r"select E'\xff'").unwrap_err(),
            "invalid byte sequence for encoding \"UTF8\": 0xff"
        );
    }

    #[test]
    fn backslashes_count_without_the_standard() {
        assert_eq!(conforming(r"select 'a\'b', 'c', E'\n'"), r"select E'a\'b', 'c', E'\n'");
        assert_eq!(conforming("select 'a'\n'\\tb'"), "select E'a'\n'\\tb'");
    }
}
