//! LIKE, ILIKE, and SIMILAR TO's patterns as regular expressions.

use std::iter::Peekable;

use common::sqlstate::SqlState;
use common::tasks::interrupt;

use crate::error::ValueError;
use crate::text::letters::{Letters, characters};

/// What patterns and texts of LIKE consist of: characters or bytes.
trait Symbol: Copy + PartialEq {
    const ANY: Self;
    const ONE: Self;
    const ESCAPE: Self;
}

impl Symbol for char {
    const ANY: Self = '%';
    const ONE: Self = '_';
    const ESCAPE: Self = '\\';
}

impl Symbol for u8 {
    const ANY: Self = b'%';
    const ONE: Self = b'_';
    const ESCAPE: Self = b'\\';
}

/// Whether a text is like a pattern whose escape character is the backslash.
pub fn like(text: &str, pattern: &str) -> Result<bool, ValueError> {
    // Only `_` has to know where a character ends.
    if !pattern.contains('_') || text.is_ascii() && pattern.is_ascii() {
        return like_bytes(text.as_bytes(), pattern.as_bytes());
    }
    let (text, pattern): (Vec<char>, Vec<char>) =
        (characters(text).collect(), characters(pattern).collect());
    matches(&text, &pattern)
}

/// As [`like`], whatever the letters' case.
pub fn ilike(text: &str, pattern: &str, letters: Letters) -> Result<bool, ValueError> {
    like(&letters.to_lower(text), &letters.to_lower(pattern))
}

/// As [`like`], for bytes.
pub fn like_bytes(text: &[u8], pattern: &[u8]) -> Result<bool, ValueError> {
    matches(text, pattern)
}

/// Goes through both; on a difference the last `%` takes one symbol more. Only the last one ever
/// needs to.
fn matches<T: Symbol>(text: &[T], pattern: &[T]) -> Result<bool, ValueError> {
    let (mut t, mut p) = (0, 0);
    let mut last_any: Option<(usize, usize)> = None;
    while t < text.len() {
        let step = match pattern.get(p) {
            Some(symbol) if *symbol == T::ANY => {
                last_any = Some((p + 1, t));
                p += 1;
                continue;
            }
            Some(symbol) if *symbol == T::ONE => 1,
            Some(symbol) if *symbol == T::ESCAPE => match pattern.get(p + 1) {
                None => {
                    let message = "LIKE pattern must not end with escape character";
                    return Err(ValueError::new(SqlState::INVALID_ESCAPE_SEQUENCE, message));
                }
                Some(escaped) if *escaped == text[t] => 2,
                Some(_) => 0,
            },
            Some(symbol) if *symbol == text[t] => 1,
            _ => 0,
        };
        match (step, last_any) {
            (0, None) => return Ok(false),
            (0, Some((after_any, taken))) => {
                interrupt::ticks(1 + t - taken);
                last_any = Some((after_any, taken + 1));
                (p, t) = (after_any, taken + 1);
            }
            (step, _) => {
                p += step;
                t += 1;
            }
        }
    }
    Ok(pattern[p..].iter().all(|symbol| *symbol == T::ANY))
}

fn bad_escape_string() -> ValueError {
    ValueError::Other {
        sqlstate: SqlState::INVALID_ESCAPE_SEQUENCE,
        message: "invalid escape string".into(),
        detail: None,
        hint: Some("Escape string must be empty or one character.".into()),
    }
}

/// The only character of an escape string; `None` for an empty one.
fn escape_character(escape: &str) -> Result<Option<char>, ValueError> {
    let mut chars = escape.chars();
    let character = chars.next();
    if chars.next().is_some() { Err(bad_escape_string()) } else { Ok(character) }
}

/// A pattern with another escape character as one with backslashes.
pub fn like_escape(pattern: &str, escape: &str) -> Result<String, ValueError> {
    let escape = escape_character(escape)?;
    if escape == Some('\\') {
        return Ok(pattern.to_owned());
    }
    let mut out = String::with_capacity(pattern.len() + 4);
    let mut escaped = false;
    for c in pattern.chars() {
        if Some(c) == escape && !escaped {
            out.push('\\');
            escaped = true;
            continue;
        }
        if c == '\\' && !escaped {
            out.push('\\');
        }
        out.push(c);
        escaped = false;
    }
    Ok(out)
}

/// As [`like_escape`], for bytes.
pub fn like_escape_bytes(pattern: &[u8], escape: &[u8]) -> Result<Vec<u8>, ValueError> {
    let escape = match escape {
        [] => None,
        [only] => Some(*only),
        _ => return Err(bad_escape_string()),
    };
    if escape == Some(b'\\') {
        return Ok(pattern.to_vec());
    }
    let mut out = Vec::with_capacity(pattern.len() + 4);
    let mut escaped = false;
    for byte in pattern {
        if Some(*byte) == escape && !escaped {
            out.push(b'\\');
            escaped = true;
            continue;
        }
        if *byte == b'\\' && !escaped {
            out.push(b'\\');
        }
        out.push(*byte);
        escaped = false;
    }
    Ok(out)
}

/// A character of a SIMILAR TO pattern.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unit {
    Plain(char),
    Escaped(char),
}

/// The regular expression of a SIMILAR TO pattern, in the spelling that `similar_to_escape`
/// returns.
pub fn similar_to_regexp(pattern: &str, escape: &str) -> Result<String, ValueError> {
    let (escape, mut chars) = (escape_character(escape)?, pattern.chars());
    let next = || {
        chars.next().and_then(|c| {
            if Some(c) == escape { chars.next().map(Unit::Escaped) } else { Some(Unit::Plain(c)) }
        })
    };
    let mut units = std::iter::from_fn(next).peekable();
    // Escaped double quotes divide the pattern into three: the first part is not greedy, and the
    // second is captured.
    let mut dividers = ["){1,1}?(", "){1,1}(?:"].into_iter();
    let mut out = String::from("^(?:");
    while let Some(unit) = units.next() {
        match unit {
            Unit::Escaped('"') => out.push_str(dividers.next().ok_or_else(|| {
                let message = "SQL regular expression may not contain more than two \
                               escape-double-quote separators";
                ValueError::new(SqlState::parse("2200C"), message)
            })?),
            Unit::Escaped(c) | Unit::Plain(c @ ('\\' | '.' | '^' | '$')) => out.extend(['\\', c]),
            Unit::Plain('%') => out.push_str(".*"),
            Unit::Plain('_') => out.push('.'),
            Unit::Plain('(') => out.push_str("(?:"),
            Unit::Plain('[') => copy_bracket_expression(&mut units, &mut out),
            Unit::Plain(c) => out.push(c),
        }
    }
    Ok(out + ")$")
}

/// Copies a bracket expression whose `[` has been read. Nothing in it is a wildcard, and a `]` at
/// its start is a member.
fn copy_bracket_expression(units: &mut Peekable<impl Iterator<Item = Unit>>, out: &mut String) {
    out.push('[');
    out.extend(['^', ']'].into_iter().filter(|c| units.next_if_eq(&Unit::Plain(*c)).is_some()));
    let mut depth = 1_usize;
    while let Some(unit) = units.next_if(|_| depth > 0) {
        match unit {
            Unit::Escaped(c) | Unit::Plain(c @ '\\') => out.extend(['\\', c]),
            Unit::Plain(c) => {
                depth = depth + usize::from(c == '[') - usize::from(c == ']');
                out.push(c);
            }
        }
    }
}
