//! Syntax errors as PostgreSQL tells them, and the places that they are at.

use common::error::Report;
use common::sqlstate::SqlState;

use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::parse::tokenize;

/// PostgreSQL's syntax error at a token.
pub(crate) fn near(token: &TokenWithSpan, source: &str) -> Report {
    if token.token == Token::EOF || token.span.start.line == 0 {
        return at_end(source);
    }
    let mut places = Places::new(source);
    let start = places.offset(token.span.start);
    let end = places.offset(token.span.end).max(start);
    let shown = source.get(start..end).filter(|s| !s.is_empty()).map_or_else(|| token.to_string(), str::to_owned);
    Report::new(SqlState::SYNTAX_ERROR, format!("syntax error at or near \"{shown}\"")).at(char_position(source, start))
}

pub(crate) fn at_end(source: &str) -> Report {
    let position = char_position(source, source.trim_end().len());
    Report::new(SqlState::SYNTAX_ERROR, "syntax error at end of input").at(position)
}

/// An error with a code and words of its own at a token: a parser's errors are texts.
pub(crate) fn refusal(sqlstate: SqlState, message: &str, token: &TokenWithSpan) -> ParserError {
    let Location { line, column } = token.span.start;
    ParserError::ParserError(format!("{REFUSAL}{sqlstate}{message} at Line: {line}, Column: {column}"))
}

/// Begins the text of a [`refusal`].
const REFUSAL: char = '\u{1}';

/// What [`refusal`] said.
fn refused(text: &str, source: &str) -> Option<Report> {
    let (message, place) = text.rsplit_once(" at Line: ")?;
    let (line, column) = place.split_once(", Column: ")?;
    let mut report = Report::new(SqlState::parse(message.get(..5)?), message.get(5..)?);
    if report.message.starts_with("unrecognized row security option") {
        report = report.with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.");
    }
    let location = Location::new(line.parse().ok()?, column.parse().ok()?);
    Some(match position_of(location, source) {
        Some(position) => report.at(position),
        None => report,
    })
}

/// The parser tells the place in its message only: `Expected: …, found: x at Line: 1, Column: 8`.
pub(crate) fn syntax_error(error: ParserError, source: &str) -> Report {
    let message = match error {
        ParserError::ParserError(message) if message == "conflicting or redundant options" => {
            return Report::new(SqlState::SYNTAX_ERROR, message);
        }
        ParserError::RecursionLimitExceeded => {
            return Report::new(SqlState::STATEMENT_TOO_COMPLEX, "stack depth limit exceeded")
                .with_hint("The expressions or queries of the statement are nested too deeply.");
        }
        ParserError::TokenizerError(message) | ParserError::ParserError(message) => message,
    };
    if let Some(report) = message.strip_prefix(REFUSAL).and_then(|text| refused(text, source)) {
        return report;
    }
    if message.contains("found: EOF") {
        return at_end(source);
    }
    let place = message.rsplit_once(" at Line: ").and_then(|(_, place)| {
        let (line, column) = place.split_once(", Column: ")?;
        Some(Location::new(line.trim().parse().ok()?, column.trim().parse().ok()?))
    });
    let Some(location) = place else {
        return Report::new(SqlState::SYNTAX_ERROR, format!("syntax error: {}", message.trim_start_matches("sql parser error: ")));
    };
    let at_location = |token: &TokenWithSpan| token.span.start == location;
    match tokenize(source).ok().and_then(|tokens| tokens.into_iter().find(at_location)) {
        Some(token) => near(&token, source),
        None => at_end(source),
    }
}

/// The error of a statement at which a parser has failed, or stopped too early.
pub(crate) fn error_of(error: Option<ParserError>, parser: &Parser<'_>, source: &str) -> Report {
    let told = error.map(|error| syntax_error(error, source)).filter(|report| !report.message.starts_with("syntax error: "));
    told.unwrap_or_else(|| near(parser.peek_token_ref(), source))
}

/// One-based position in characters of a byte offset.
pub(crate) fn char_position(text: &str, offset: usize) -> u32 {
    let before = text.get(..offset).map_or(0, |t| t.chars().count());
    u32::try_from(before + 1).unwrap_or(u32::MAX)
}

/// The position of a span's start in a text; `None` for the empty span of something that was made up.
pub fn position_of(location: Location, text: &str) -> Option<u32> {
    offset_of(location, text).map(|offset| char_position(text, offset))
}

/// The byte offset of such a place.
pub(crate) fn offset_of(location: Location, text: &str) -> Option<usize> {
    (location.line > 0).then(|| Places::new(text).offset(location))
}

/// Turns the tokenizer's lines and columns (in characters) into byte offsets; cheap when asked in ascending order.
pub(crate) struct Places<'a> {
    text: &'a str,
    at: Location,
    offset: usize,
}

impl<'a> Places<'a> {
    pub(crate) fn new(text: &'a str) -> Self {
        Self { text, at: Location::new(1, 1), offset: 0 }
    }

    /// What is written between two places.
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
