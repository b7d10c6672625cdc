//! Positions in SQL text, and syntax errors that point at a token.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::tokenizer::{Token, TokenWithSpan};

pub use sqlparser::tokenizer::Location;

/// PostgreSQL's syntax error at a token.
pub(crate) fn near(token: &TokenWithSpan, source: &str) -> Report {
    if token.token == Token::EOF || token.span.start.line == 0 {
        return at_end(source);
    }
    let mut positions = OffsetMap::new(source);
    let start = positions.offset(token.span.start);
    let end = positions.offset(token.span.end).max(start);
    let shown = source
        .get(start..end)
        .filter(|s| !s.is_empty())
        .map_or_else(|| token.to_string(), str::to_owned);
    Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{shown}\""))
        .at(char_position(source, start))
}

pub(crate) fn at_end(source: &str) -> Report {
    let position = char_position(source, source.trim_end().len());
    Report::new(SqlState::SYNTAX_ERROR, "syntax error at end of input").at(position)
}

/// One-based position in characters of a byte offset.
pub fn char_position(text: &str, offset: usize) -> u32 {
    let before = text.get(..offset).map_or(0, |t| t.chars().count());
    u32::try_from(before + 1).unwrap_or(u32::MAX)
}

/// The position of a span's start in a text; `None` for the empty span of something that was made
/// up.
pub fn position_of(location: Location, text: &str) -> Option<u32> {
    offset_of(location, text).map(|offset| char_position(text, offset))
}

/// The byte offset of such a position.
pub fn offset_of(location: Location, text: &str) -> Option<usize> {
    (location.line > 0).then(|| OffsetMap::new(text).offset(location))
}

/// Turns the tokenizer's lines and columns (in characters) into byte offsets; cheap when asked in
/// ascending order.
pub(crate) struct OffsetMap<'a> {
    text: &'a str,
    at: Location,
    offset: usize,
}

impl<'a> OffsetMap<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: Location::new(1, 1), offset: 0 }
    }

    /// What is written between two positions.
    pub(crate) fn text_of(&mut self, start: Location, end: Location) -> &'a str {
        let text = self.text;
        let start = self.offset(start);
        text.get(start..self.offset(end)).unwrap_or_default()
    }

    pub(crate) fn offset(&mut self, wanted: Location) -> usize {
        if (wanted.line, wanted.column) < (self.at.line, self.at.column) {
            (self.at, self.offset) = (Location::new(1, 1), 0);
        }
        for ch in self.text[self.offset..].chars() {
            if (self.at.line, self.at.column) >= (wanted.line, wanted.column) {
                break;
            }
            self.offset += ch.len_utf8();
            if ch == '\n' {
                self.at = Location::new(self.at.line + 1, 1);
            } else {
                self.at.column += 1;
            }
        }
        self.offset
    }
}
