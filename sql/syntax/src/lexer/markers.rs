//! Keeps the parser's markers out of the text that clients send.
//!
//! Token rewrites and stored definitions use names and strings that begin with U+0001: for syntax
//! that `sqlparser` lacks, and for objects by oid ([`common::ids::Oid::reference`]). U+0002 and
//! U+0003 separate the parts of some. In a client's text:
//!
//! - a name with one of these characters is refused;
//! - a string with U+0001 in it becomes an `E'…'` token. That has the same value, but the parser
//!   never takes it for a name or a type modifier, and no rewrite uses it.
//!
//! Trees are printed and parsed again as generated text, so printing must not turn data into
//! syntax. `sqlparser` prints a quote that follows a backslash or another quote without doubling
//! it; strings that have one become `E'…'` tokens too, which it prints correctly.

use common::error::Report;
use common::ids::REFERENCE;
use common::sqlstate::SqlState;
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::position::position_of;
use crate::tokens::{is_keyword, significant};

const MARKERS: [char; 3] = [REFERENCE, '\u{2}', '\u{3}'];

/// Refuses or neutralises the markers in a client's tokens.
pub(crate) fn check(tokens: &mut [TokenWithSpan], source: &str) -> Result<(), Report> {
    let (mut misprinted_name, mut has_marked_string) = (None, false);
    for (at, token) in tokens.iter_mut().enumerate() {
        refuse_name(token, source)?;
        match &mut token.token {
            Token::Word(word) if word.quote_style.is_some() && is_misprinted(&word.value, '"') => {
                misprinted_name = Some(at)
            }
            Token::SingleQuotedString(text) if text.contains(REFERENCE) => {
                token.token = Token::EscapedStringLiteral(std::mem::take(text));
                has_marked_string = true;
            }
            Token::EscapedStringLiteral(text) | Token::NationalStringLiteral(text) => {
                has_marked_string |= text.contains(REFERENCE);
            }
            Token::DollarQuotedString(text) => has_marked_string |= text.value.contains(REFERENCE),
            _ => {}
        }
    }
    // A name has no other way to be printed. Its quotes may pair up with those in a string, whose
    // contents would be a name then.
    match misprinted_name.filter(|_| has_marked_string) {
        Some(at) => Err(invalid_name(&tokens[at], source)),
        None => Ok(()),
    }
}

/// 42602 for a name with a marker in it.
pub(crate) fn refuse_name(token: &TokenWithSpan, source: &str) -> Result<(), Report> {
    match &token.token {
        Token::Word(word) if word.value.contains(MARKERS) => Err(invalid_name(token, source)),
        _ => Ok(()),
    }
}

fn invalid_name(token: &TokenWithSpan, source: &str) -> Report {
    let report = Report::new(SqlState::INVALID_NAME, "invalid character in name")
        .with_detail("The characters U+0001, U+0002 and U+0003 are reserved in names.");
    report.with(|report| report.position = position_of(token.span.start, source))
}

/// The token for a client's string.
pub(crate) fn string_token(text: String) -> Token {
    if text.contains(REFERENCE) {
        Token::EscapedStringLiteral(text)
    } else {
        Token::SingleQuotedString(text)
    }
}

/// Gives the strings of one statement or expression tokens that are printed with the same value.
pub(crate) fn make_printable(tokens: &mut [TokenWithSpan]) {
    // The parser reads the labels of CREATE and ALTER TYPE as names, which an `E'…'` token cannot
    // be. They are never printed.
    let mut first = significant(tokens).map(|(_, token)| token);
    let defines = first
        .next()
        .is_some_and(|verb| is_keyword(verb, Keyword::CREATE) || is_keyword(verb, Keyword::ALTER));
    if defines && first.next().is_some_and(|kind| is_keyword(kind, Keyword::TYPE)) {
        return;
    }
    drop(first);
    for token in tokens {
        if let Token::SingleQuotedString(text) = &mut token.token
            && is_misprinted(text, '\'')
        {
            token.token = Token::EscapedStringLiteral(std::mem::take(text));
        }
    }
}

fn is_misprinted(text: &str, quote: char) -> bool {
    text.match_indices(quote).any(|(at, _)| text[..at].ends_with([quote, '\\']))
}
