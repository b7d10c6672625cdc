//! Lexemes in the text of a tsvector or a tsquery: in single quotes or bare, with backslashes
//! before special characters.

use std::fmt::{self, Write};

use common::sqlstate::SqlState;

use crate::error::ValueError;

/// 42601.
pub(super) fn syntax_error(type_name: &str, text: &str) -> ValueError {
    ValueError::new(SqlState::SYNTAX_ERROR, format!("syntax error in {type_name}: \"{text}\""))
}

/// The lexeme that a text begins with, and the rest. A bare one ends before white space and, but
/// for its first character, before any of `ends`.
pub(super) fn read<'a>(text: &'a str, ends: &str) -> Option<(String, &'a str)> {
    let quoted = text.strip_prefix('\'');
    let (mut characters, mut lexeme) = (quoted.unwrap_or(text).chars(), String::new());
    let rest = loop {
        let before = characters.as_str();
        match (characters.next(), quoted.is_some()) {
            (None, true) => return None,
            (None, false) => break before,
            (Some('\\'), _) => lexeme.push(characters.next()?),
            (Some('\''), true) if characters.as_str().starts_with('\'') => {
                lexeme.push(characters.next()?)
            }
            (Some('\''), true) => break characters.as_str(),
            (Some(c), false) if c.is_whitespace() || ends.contains(c) && !lexeme.is_empty() => {
                break before;
            }
            (Some(c), _) => lexeme.push(c),
        }
    };
    (!lexeme.is_empty()).then_some((lexeme, rest))
}

pub(super) fn write(lexeme: &str, out: &mut impl Write) -> fmt::Result {
    write!(out, "'{}'", lexeme.replace('\\', "\\\\").replace('\'', "''"))
}
