//! Text to tokens, split as PostgreSQL splits them, in one pass over those of `sqlparser`'s
//! tokenizer.
//!
//! The result has no whitespace, and one form for each kind of token:
//!
//! | token | form |
//! | --- | --- |
//! | name or keyword | `Word`, folded and truncated |
//! | string, however it is quoted | `SingleQuotedString`, with its value |
//! | `B'…'`, `X'…'` | `HexStringLiteral`, whose text begins with `b` or `x` |
//! | number | `Number`, in decimal digits |
//! | `$1` | `Placeholder`, with the digits |
//! | operator | `CustomBinaryOperator` |
//!
//! A token's span has bytes for its columns, and the first character's position for its line
//! ([`span_of`]).

pub mod escape_strings;
mod numbers;
mod unicode_escapes;

use std::any::TypeId;
use std::iter::Peekable;
use std::ops::Range;
use std::str::CharIndices;

use common::error::Report;
use common::ids::REFERENCE;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use sqlparser::dialect::{Dialect, PostgreSqlDialect};
use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{self, Location, Token, TokenWithSpan, Tokenizer, Word};

use crate::position::{Span, char_position};

/// The most bytes of a name.
const NAME_BYTES_MAX: usize = 63;
/// A long text may be one string, so room for more tokens is added when they come.
const RESERVED_TOKENS_MAX: usize = 1 << 17;
/// Stored definitions use these in names, so clients may not.
const RESERVED_CHARACTERS: [char; 3] = [REFERENCE, '\u{2}', '\u{3}'];
/// An operator ends in a sign only if it has one of these.
const NON_STANDARD: [char; 10] = ['~', '!', '@', '#', '%', '^', '&', '|', '`', '?'];

/// Who wrote a text.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Client,
    /// A client, inside a string of its statement. Positions in it mean nothing to the client.
    Parameter,
    /// A release of the server printed it. It may name objects by their oids.
    Stored,
}

/// The tokens of a text, and the notices about its names.
pub(crate) fn tokenize(
    source: &str,
    origin: Origin,
) -> Result<(Vec<TokenWithSpan>, Vec<Report>), Report> {
    if source.contains('\0') {
        let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
        return Err(Report::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message));
    }
    let (masked, escaped) = escape_strings::masked(source)?;
    let raw = raw_tokens(&masked, source)?;
    let mut lexer = Lexer {
        source,
        origin,
        tokens: Vec::with_capacity(raw.tokens.len()),
        raw: raw.peekable(),
        escaped: escaped.into_iter(),
        notices: Vec::new(),
        counted: (0, 0),
    };
    while let Some((token, range)) = lexer.raw.next() {
        interrupt::tick();
        lexer.read(token, range)?;
    }
    Ok((lexer.tokens, lexer.notices))
}

/// Printed statements with quotes around each name `begin`. In a BEGIN ATOMIC block, psql would
/// take it for the start of another block.
pub fn with_quoted_begin(statements: &str) -> Option<String> {
    let (tokens, _) = tokenize(statements, Origin::Stored).ok()?;
    let mut quoted = statements.to_owned();
    for span in tokens.iter().rev().map(span_of).filter(|it| it.text(statements) == "begin") {
        quoted.replace_range(span.start()..span.end(), "\"begin\"");
    }
    Some(quoted)
}

/// The bytes of one of these tokens.
pub(crate) fn span_of(token: &TokenWithSpan) -> Span {
    Span::new(token.span.start.column, token.span.end.column, token.span.start.line)
}

/// Whether operators are made of this byte.
pub(crate) fn is_of_operator(byte: u8) -> bool {
    b"+-*/<>=~!@#%^&|`?".contains(&byte)
}

/// 42601 `what at or near "…"`, or `what at end of input` for an empty range.
pub(crate) fn error_near(what: &str, source: &str, range: Range<usize>) -> Report {
    let (message, offset) = match source.get(range.clone()).filter(|text| !text.is_empty()) {
        Some(text) => (format!("{what} at or near \"{text}\""), range.start),
        None => (format!("{what} at end of input"), source.trim_end().len()),
    };
    Report::new(SqlState::SYNTAX_ERROR, message).at(char_position(source, offset))
}

/// What the tokenizer needs to know of PostgreSQL.
#[derive(Debug)]
pub(crate) struct Postgres;

impl Dialect for Postgres {
    // The tokenizer asks for the dialect's type where it has no method for a difference.
    fn dialect(&self) -> TypeId {
        TypeId::of::<PostgreSqlDialect>()
    }

    fn is_delimited_identifier_start(&self, character: char) -> bool {
        character == '"'
    }

    fn is_identifier_start(&self, character: char) -> bool {
        character.is_ascii_alphabetic() || character == '_' || !character.is_ascii()
    }

    fn is_identifier_part(&self, character: char) -> bool {
        self.is_identifier_start(character) || character.is_ascii_digit() || character == '$'
    }

    fn is_custom_operator_part(&self, character: char) -> bool {
        u8::try_from(character).is_ok_and(is_of_operator)
    }

    fn supports_geometric_types(&self) -> bool {
        true
    }

    fn supports_nested_comments(&self) -> bool {
        true
    }

    fn supports_string_escape_constant(&self) -> bool {
        true
    }
}

type Raw = (Token, Range<usize>);

/// The tokenizer's tokens other than whitespace, with their bytes.
struct RawTokens<'a> {
    tokens: std::vec::IntoIter<TokenWithSpan>,
    /// Those after the last token, and where they begin.
    characters: CharIndices<'a>,
    at: Location,
}

impl Iterator for RawTokens<'_> {
    type Item = Raw;

    fn next(&mut self) -> Option<Raw> {
        loop {
            let (TokenWithSpan { token, span }, start) =
                (self.tokens.next()?, self.characters.offset());
            while self.at != span.end
                && let Some((_, character)) = self.characters.next()
            {
                self.at = match character {
                    '\n' => Location { line: self.at.line + 1, column: 1 },
                    _ => Location { column: self.at.column + 1, ..self.at },
                };
            }
            if !matches!(token, Token::Whitespace(_)) {
                return Some((token, start..self.characters.offset()));
            }
        }
    }
}

fn raw_tokens<'a>(masked: &'a str, source: &str) -> Result<RawTokens<'a>, Report> {
    let mut all = Vec::with_capacity((masked.len() / 2).min(RESERVED_TOKENS_MAX));
    let outcome = Tokenizer::new(&Postgres, masked).tokenize_with_location_into_buf_with_mapper(
        &mut all,
        |token| {
            interrupt::tick();
            token
        },
    );
    let (characters, at) = (masked.char_indices(), Location::new(1, 1));
    let mut raw = RawTokens { tokens: all.into_iter(), characters, at };
    if outcome.is_ok() {
        return Ok(raw);
    }
    raw.by_ref().for_each(drop);
    Err(unterminated(source, raw.characters.offset()))
}

/// The error for a token that begins at an offset and has no end.
fn unterminated(source: &str, start: usize) -> Report {
    let what = match source.as_bytes().get(start..).unwrap_or_default() {
        [b'/', b'*', ..] => "unterminated /* comment",
        [b'"', ..] => "unterminated quoted identifier",
        [b'$', ..] => "unterminated dollar-quoted string",
        [b'b' | b'B', b'\'', ..] => "unterminated bit string literal",
        [b'x' | b'X', b'\'', ..] => "unterminated hexadecimal string literal",
        [b'\'', ..] | [_, b'\'', ..] => "unterminated quoted string",
        _ => "syntax error",
    };
    error_near(what, source, start..source.len())
}

struct Lexer<'a> {
    source: &'a str,
    origin: Origin,
    raw: Peekable<RawTokens<'a>>,
    /// The values of the `E'…'` strings that are still to come.
    escaped: std::vec::IntoIter<String>,
    tokens: Vec<TokenWithSpan>,
    notices: Vec<Report>,
    /// The bytes and the characters before the last token.
    counted: (usize, usize),
}

impl Lexer<'_> {
    fn read(&mut self, token: Token, range: Range<usize>) -> Result<(), Report> {
        let rest = self.source.as_bytes().get(range.start..).unwrap_or_default();
        match (token, rest) {
            (_, [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..]) => self.number(range.start)?,
            (_, [b'u' | b'U', b'&', b'\'' | b'"', ..]) => self.with_unicode_escapes(range.start)?,
            (_, [first, ..]) if is_of_operator(*first) => self.operators(range)?,
            (Token::Word(Word { value, quote_style: Some(_), .. }), _) => {
                self.name(value, true, range)?;
            }
            (Token::Word(Word { mut value, .. }), _) => {
                // The first character may have been masked.
                if rest.starts_with(b"_") {
                    value.replace_range(..1, "_");
                }
                value.make_ascii_lowercase();
                self.name(value, false, range)?;
            }
            (Token::SingleQuotedString(text), _) => self.string(text, range),
            (Token::NationalStringLiteral(text), _) => {
                self.name("nchar".to_owned(), false, range.start..range.start + 1)?;
                self.string(text, range.start + 1..range.end);
            }
            (Token::EscapedStringLiteral(_), _) => {
                let value = self.escaped.next().unwrap_or_default();
                self.push(Token::SingleQuotedString(value), range);
            }
            (Token::DollarQuotedString(text), _) => {
                self.push(Token::SingleQuotedString(text.value), range);
            }
            (Token::HexStringLiteral(digits), _) => self.bits('x', &digits, range),
            (Token::SingleQuotedByteStringLiteral(digits), _) => self.bits('b', &digits, range),
            (Token::Placeholder(name), [b'$', b'0'..=b'9', ..]) => {
                if !name[1..].bytes().all(|byte| byte.is_ascii_digit()) {
                    return Err(error_near("trailing junk after parameter", self.source, range));
                }
                self.push(Token::Placeholder(name[1..].to_owned()), range);
            }
            (Token::Placeholder(_), _) => self.push(Token::Char('$'), range.start..range.start + 1),
            (other, _) => self.push(other, range),
        }
        Ok(())
    }

    fn push(&mut self, token: Token, range: Range<usize>) {
        let passed = self.source.get(self.counted.0..range.start).unwrap_or_default();
        self.counted = (range.start, self.counted.1 + passed.chars().count());
        let position = if self.origin == Origin::Client { self.counted.1 + 1 } else { 0 };
        let location = |offset: usize| Location::new(position as u64, offset as u64);
        let span = tokenizer::Span::new(location(range.start), location(range.end));
        self.tokens.push(TokenWithSpan { token, span });
    }

    /// Drops the raw tokens up to an offset, at which one of them must end.
    fn skip_to(&mut self, end: usize) -> Result<(), Report> {
        while let Some((_, range)) = self.raw.next_if(|(_, range)| range.start < end) {
            if range.end > end {
                return Err(error_near("syntax error", self.source, end..range.end));
            }
        }
        Ok(())
    }

    fn name(&mut self, mut name: String, quoted: bool, range: Range<usize>) -> Result<(), Report> {
        if name.is_empty() {
            return Err(error_near("zero-length delimited identifier", self.source, range));
        }
        if quoted && self.origin != Origin::Stored && name.contains(RESERVED_CHARACTERS) {
            return Err(Report::new(SqlState::INVALID_NAME, "invalid character in name")
                .with_detail("The characters U+0001, U+0002 and U+0003 are reserved in names.")
                .at(char_position(self.source, range.start)));
        }
        if name.len() > NAME_BYTES_MAX && !name.starts_with(REFERENCE) {
            let kept = name.floor_char_boundary(NAME_BYTES_MAX);
            let message =
                format!("identifier \"{name}\" will be truncated to \"{}\"", &name[..kept]);
            self.notices.push(Report::new(SqlState::NAME_TOO_LONG, message));
            name.truncate(kept);
        }
        let quote_style = quoted.then_some('"');
        self.push(
            Token::Word(Word { value: name, quote_style, keyword: Keyword::NoKeyword }),
            range,
        );
        Ok(())
    }

    /// A string with those that continue it on later lines, and where they end.
    fn continued(&mut self, mut text: String, mut end: usize) -> (String, usize) {
        let source = self.source;
        while let Some((Token::SingleQuotedString(more), range)) =
            self.raw.next_if(|(next, range)| {
                matches!(next, Token::SingleQuotedString(_))
                    && source.get(end..range.start).is_some_and(escape_strings::goes_on)
            })
        {
            text.push_str(&more);
            end = range.end;
        }
        (text, end)
    }

    fn string(&mut self, text: String, range: Range<usize>) {
        let (text, end) = self.continued(text, range.end);
        self.push(Token::SingleQuotedString(text), range.start..end);
    }

    fn bits(&mut self, radix: char, digits: &str, range: Range<usize>) {
        let (text, end) = self.continued(format!("{radix}{digits}"), range.end);
        self.push(Token::HexStringLiteral(text), range.start..end);
    }

    fn number(&mut self, start: usize) -> Result<(), Report> {
        let (length, digits) = numbers::read(&self.source[start..]);
        let end = start + length;
        let after = &self.source[end..];
        if after.starts_with(|next| Postgres.is_identifier_start(next)) {
            let junk = after.find(|next| !Postgres.is_identifier_part(next)).unwrap_or(after.len());
            let what = "trailing junk after numeric literal";
            return Err(error_near(what, self.source, start..end + junk));
        }
        self.push(Token::Number(digits, false), start..end);
        self.skip_to(end)
    }

    /// Splits a run of operator characters: `a->-1` is `a -> -1`. A comment ends it.
    fn operators(&mut self, first: Range<usize>) -> Result<(), Report> {
        let (bytes, mut start) = (self.source.as_bytes(), first.start);
        let is_comment = |at: usize| matches!(bytes[at..], [b'-', b'-', ..] | [b'/', b'*', ..]);
        let length = (start..bytes.len())
            .take_while(|at| is_of_operator(bytes[*at]) && !is_comment(*at))
            .count();
        // Comments that end are masked, so one that the tokenizer has taken in has no end.
        if start + length < first.end {
            return Err(unterminated(self.source, start + length));
        }
        let (run, end) = (&self.source[start..start + length], start + length);
        // What follows the first operator is signs, each an operator by itself.
        let mut length = match run.contains(NON_STANDARD) {
            true => run.len(),
            false => run.trim_end_matches(['+', '-']).len().max(1),
        };
        while start < end {
            let token = match &self.source[start..start + length] {
                "=>" => Token::RArrow,
                "!=" => Token::CustomBinaryOperator("<>".to_owned()),
                symbol => Token::CustomBinaryOperator(symbol.to_owned()),
            };
            self.push(token, start..start + length);
            (start, length) = (start + length, 1);
        }
        self.skip_to(end)
    }

    /// `U&'…'` or `U&"…"`, with its UESCAPE clause.
    fn with_unicode_escapes(&mut self, start: usize) -> Result<(), Report> {
        self.skip_to(start + 2)?;
        let ((text, end), is_name) = match self.raw.next() {
            Some((Token::SingleQuotedString(text), range)) => {
                (self.continued(text, range.end), false)
            }
            Some((Token::Word(word), range)) => ((word.value, range.end), true),
            _ => return Err(error_near("syntax error", self.source, start..start + 2)),
        };
        let (escape, end) = self.escape_clause()?.unwrap_or(('\\', end));
        let text = unicode_escapes::decoded(&text, escape).map_err(|(report, characters)| {
            report.at(char_position(self.source, start) + 3 + characters)
        })?;
        if is_name {
            return self.name(text, true, start..end);
        }
        self.push(Token::SingleQuotedString(text), start..end);
        Ok(())
    }

    /// The character of `UESCAPE 'c'`, and where the clause ends.
    fn escape_clause(&mut self) -> Result<Option<(char, usize)>, Report> {
        let is_clause = |(token, _): &Raw| {
            matches!(token, Token::Word(word)
                if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("uescape"))
        };
        if self.raw.next_if(is_clause).is_none() {
            return Ok(None);
        }
        let (token, range) = self.raw.next().unwrap_or((Token::EOF, 0..0));
        let Token::SingleQuotedString(text) = token else {
            let what = "UESCAPE must be followed by a simple string literal";
            return Err(error_near(what, self.source, range));
        };
        match text.as_bytes() {
            [byte] if !byte.is_ascii_hexdigit() && !b"+'\" \t\n\r\x0c".contains(byte) => {
                Ok(Some((char::from(*byte), range.end)))
            }
            _ => Err(error_near("invalid Unicode escape character", self.source, range)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<&str> {
        let (tokens, _) = tokenize(text, Origin::Client).unwrap();
        tokens.iter().map(|token| span_of(token).text(text)).collect()
    }

    #[test]
    fn operators_end_where_postgresql_ends_them() {
        assert_eq!(split("a->-1"), ["a", "->", "-", "1"]);
        assert_eq!(split("=+- !=- ==="), ["=", "+", "-", "!=-", "==="]);
        assert_eq!(split("1 |--2\n 3 <@/*é*/4"), ["1", "|", "3", "<@", "4"]);
    }

    #[test]
    fn every_short_run_of_operator_characters_is_read() {
        let symbols = || (0..=127).filter(|byte| is_of_operator(*byte)).map(char::from);
        let mut runs = vec![String::new()];
        for _ in 0..3 {
            runs =
                runs.iter().flat_map(|run| symbols().map(move |it| format!("{run}{it}"))).collect();
            runs.retain(|run| !run.contains("--") && !run.contains("/*"));
            for run in &runs {
                for after in ["b", "1", " b", "'b'"] {
                    assert_eq!(
                        split(&format!("a{run}{after}")).concat(),
                        format!("a{run}{}", after.trim())
                    );
                }
                assert!(tokenize(&format!("a{run}/* b"), Origin::Client).is_err(), "{run}");
            }
        }
    }

    #[test]
    fn spans_count_bytes() {
        assert_eq!(
            split("é E'é\\n'\n'x' (r)._a 0x1F"),
            ["é", "E'é\\n'\n'x'", "(", "r", ")", ".", "_a", "0x1F"]
        );
    }
}
