//! Converts `sqlparser`'s errors to PostgreSQL's syntax errors.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan};

use crate::dialect::with_parser;
use crate::lexer::tokenize;
use crate::position::{at_end, near, position_of};

/// An error with a code and words of its own at a token: a parser's errors are texts.
pub(crate) fn refusal(sqlstate: SqlState, message: &str, token: &TokenWithSpan) -> ParserError {
    let Location { line, column } = token.span.start;
    ParserError::ParserError(format!(
        "{REFUSAL}{sqlstate}{message} at Line: {line}, Column: {column}"
    ))
}

/// Begins the text of a [`refusal`].
const REFUSAL: char = '\u{1}';

/// What [`refusal`] said.
fn refused(text: &str, source: &str) -> Option<Report> {
    let (message, index) = text.rsplit_once(" at Line: ")?;
    let (line, column) = index.split_once(", Column: ")?;
    let mut report = Report::new(SqlState::parse(message.get(..5)?), message.get(5..)?);
    if report.message.starts_with("unrecognized row security option") {
        report =
            report.with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.");
    }
    let location = Location::new(line.parse().ok()?, column.parse().ok()?);
    Some(match position_of(location, source) {
        Some(position) => report.at(position),
        None => report,
    })
}

/// The parser reports the position in its message only:
/// `Expected: …, found: x at Line: 1, Column: 8`.
fn syntax_error(error: ParserError, source: &str) -> Report {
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
    let position = message.rsplit_once(" at Line: ").and_then(|(_, position)| {
        let (line, column) = position.split_once(", Column: ")?;
        Some(Location::new(line.trim().parse().ok()?, column.trim().parse().ok()?))
    });
    let Some(location) = position else {
        return Report::new(
            SqlState::SYNTAX_ERROR,
            format!("syntax error: {}", message.trim_start_matches("sql parser error: ")),
        );
    };
    let at_location = |token: &TokenWithSpan| token.span.start == location;
    match tokenize(source).ok().and_then(|tokens| tokens.into_iter().find(at_location)) {
        Some(token) => near(&token, source),
        None => at_end(source),
    }
}

/// The error of a statement at which a parser has failed, or stopped too early.
pub(crate) fn error_of(error: Option<ParserError>, parser: &Parser<'_>, source: &str) -> Report {
    let reported = error
        .map(|error| syntax_error(error, source))
        .filter(|report| !report.message.starts_with("syntax error: "));
    reported.unwrap_or_else(|| near(parser.peek_token_ref(), source))
}

/// Runs a grammar rule that must consume all tokens.
pub(crate) fn parse_whole<T>(
    tokens: Vec<TokenWithSpan>,
    source: &str,
    rule: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>,
) -> Result<T, Report> {
    with_parser(tokens, |parser| {
        let tree = rule(parser).map_err(|error| syntax_error(error, source))?;
        match parser.peek_token_ref() {
            next if next.token == Token::EOF => Ok(tree),
            next => Err(near(next, source)),
        }
    })
}
