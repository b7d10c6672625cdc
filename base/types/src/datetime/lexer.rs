//! Splits the text of a date, time or interval into tokens.
//!
//! The token forms are a table of patterns, [`RULES`]; at each position the first that matches
//! wins. Whitespace and other punctuation only separate tokens.

use std::borrow::Cow;

use crate::datetime::tokens::{FieldError, keyword};
use crate::text::whitespace::is_space;

use Piece::{Any, NoKeyword, One, Several};

/// Longer texts and texts with more tokens are rejected.
const TEXT_BYTES_MAX: usize = 153;
const TOKENS_MAX: usize = 25;

/// The form of a token.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Shape {
    /// `12`, `12.5`, `.5`
    Number,
    /// `04:05:06.7`
    Clock,
    /// Parts joined by punctuation: `1999-01-08`, `jan/8/99`, `europe/paris`, `040506-08`
    Compound,
    /// `+02`, `-1:30`, `-1-6`
    Signed,
    /// `january`, `-infinity`
    Word,
}

#[derive(Debug)]
pub(super) struct Token<'a> {
    pub(super) text: Cow<'a, str>,
    pub(super) shape: Shape,
}

/// A set of characters.
type Class = u16;

const DIGIT: Class = 1;
const LETTER: Class = 1 << 1;
const DASH: Class = 1 << 2;
const SLASH: Class = 1 << 3;
const DOT: Class = 1 << 4;
const COLON: Class = 1 << 5;
const PLUS: Class = 1 << 6;
const UNDERSCORE: Class = 1 << 7;
const SPACE: Class = 1 << 8;
const ZONE_NAME: Class = DIGIT | LETTER | DASH | SLASH | DOT | COLON | PLUS | UNDERSCORE;

fn class(byte: u8) -> Class {
    match byte {
        b'0'..=b'9' => DIGIT,
        b'a'..=b'z' => LETTER,
        b'-' => DASH,
        b'/' => SLASH,
        b'.' => DOT,
        b':' => COLON,
        b'+' => PLUS,
        b'_' => UNDERSCORE,
        _ if is_space(byte) => SPACE,
        _ => 0,
    }
}

/// A part of a pattern. Repetitions are greedy and do not backtrack.
#[derive(Clone, Copy)]
enum Piece {
    One(Class),
    /// One or more.
    Several(Class),
    /// Zero or more.
    Any(Class),
    /// What has matched so far is no keyword.
    NoKeyword,
}

#[rustfmt::skip]
const RULES: &[(Shape, &[Piece])] = &[
    (Shape::Clock,    &[Several(DIGIT), One(COLON), Any(DIGIT | COLON | DOT)]),
    (Shape::Compound, &[Several(DIGIT), One(DASH), Several(DIGIT), Any(DIGIT | DASH)]),
    (Shape::Compound, &[Several(DIGIT), One(SLASH), Several(DIGIT), Any(DIGIT | SLASH)]),
    (Shape::Compound, &[Several(DIGIT), One(DOT), Several(DIGIT), Several(DIGIT | DOT)]),
    (Shape::Number,   &[Several(DIGIT), One(DOT), Several(DIGIT)]),
    (Shape::Compound, &[Several(DIGIT), One(DASH), Any(DIGIT | LETTER | DASH)]),
    (Shape::Compound, &[Several(DIGIT), One(SLASH), Any(DIGIT | LETTER | SLASH)]),
    (Shape::Compound, &[Several(DIGIT), One(DOT), Any(DIGIT | LETTER | DOT)]),
    (Shape::Number,   &[Several(DIGIT)]),
    (Shape::Number,   &[One(DOT), Any(DIGIT)]),
    (Shape::Signed,   &[One(PLUS | DASH), Any(SPACE), One(DIGIT), Any(DIGIT | COLON | DOT | DASH)]),
    (Shape::Word,     &[One(PLUS | DASH), Any(SPACE), Several(LETTER)]),
    (Shape::Compound, &[Several(LETTER), One(DASH | SLASH | DOT), Any(ZONE_NAME)]),
    // `est5edt` is one token; `j2451187` and `t0405` are two.
    (Shape::Compound, &[Several(LETTER), NoKeyword, One(DIGIT | PLUS), Any(ZONE_NAME)]),
    (Shape::Word,     &[Several(LETTER)]),
];

/// The length of the pattern's match at the start of the text.
fn matched(pattern: &[Piece], text: &str) -> Option<usize> {
    pattern.iter().try_fold(0, |at, piece| {
        let run = |wanted: Class, limit: usize| {
            text.bytes().skip(at).take(limit).take_while(|byte| class(*byte) & wanted != 0).count()
        };
        match *piece {
            One(wanted) => (run(wanted, 1) == 1).then_some(at + 1),
            Several(wanted) => Some(at + run(wanted, usize::MAX)).filter(|end| *end > at),
            Any(wanted) => Some(at + run(wanted, usize::MAX)),
            NoKeyword => keyword(&text[..at]).is_none().then_some(at),
        }
    })
}

/// The tokens of a text that is in lower case.
pub(super) fn tokens(text: &str) -> Result<Vec<Token<'_>>, FieldError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(FieldError::BadFormat);
    }
    let only_separates = |c: char| {
        c.is_ascii() && is_space(c as u8)
            || c.is_ascii_punctuation() && !matches!(c, '+' | '-' | '.')
    };
    let mut found = Vec::new();
    let mut rest = text.trim_start_matches(only_separates);
    while !rest.is_empty() {
        let first_match =
            RULES.iter().find_map(|(shape, pattern)| Some((*shape, matched(pattern, rest)?)));
        let (shape, length) =
            first_match.filter(|_| found.len() < TOKENS_MAX).ok_or(FieldError::BadFormat)?;
        let mut text = Cow::Borrowed(&rest[..length]);
        // A sign may be separated from what it belongs to.
        if text.bytes().nth(1).is_some_and(is_space) {
            text.to_mut().retain(|c| !is_space(c as u8));
        }
        found.push(Token { text, shape });
        rest = rest[length..].trim_start_matches(only_separates);
    }
    Ok(found)
}
