//! Text to tokens, split as PostgreSQL splits them.
//!
//! `sqlparser`'s tokenizer makes the first pass. The child modules correct it:
//!
//! | module | subject |
//! | --- | --- |
//! | `escape_strings`, `unicode_escapes` | `E'…'`, `U&'…'` and `U&"…"` |
//! | `numbers` | `1_000`, `0x1F` |
//! | `operators` | where an operator ends |
//! | `markers` | keeps the markers of [`crate::rewrite`] out of a client's text |

pub mod escape_strings;
pub(crate) mod markers;
mod numbers;
mod operators;
mod unicode_escapes;

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::keywords::Keyword as K;
use sqlparser::tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, Whitespace};

use crate::dialect::PartitaDialect;
use crate::position::{OffsetMap, char_position, near, position_of};
use crate::tokens::significant;

/// Comments of a text that may begin right after an operator which `sqlparser` takes them for a
/// part of.
const COMMENTS_MAX: usize = 100;

/// The most bytes of a name.
const NAME_BYTES_MAX: usize = 63;

pub(crate) fn tokenize(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    tokens_and_notices(text).map(|(tokens, _)| tokens)
}

/// The tokens of a text, and the notices about its names.
pub(crate) fn tokens_and_notices(text: &str) -> Result<(Vec<TokenWithSpan>, Vec<Report>), Report> {
    reserve_stack_for_visitors();
    let mut tokens = join_adjacent_strings(numbers::join(with_operators(text)?, text));
    let mut notices = Vec::new();
    for token in &mut tokens {
        if let Token::DollarQuotedString(text) = &mut token.token {
            token.token = Token::SingleQuotedString(std::mem::take(&mut text.value));
        }
        let Token::Word(word) = &mut token.token else { continue };
        if word.value.is_empty() && word.quote_style == Some('"') {
            let report = Report::new(
                SqlState::SYNTAX_ERROR,
                "zero-length delimited identifier at or near \"\"\"\"",
            );
            return Err(
                report.at(char_position(text, OffsetMap::new(text).offset(token.span.start)))
            );
        }
        notices.extend(truncate_name(&mut word.value));
    }
    free_names(&mut tokens);
    unicode_escapes::normalise(&mut tokens, text)?;
    Ok((tokens, notices))
}

/// The tokens of a text, as `sqlparser` sees them.
fn raw_tokens(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    let dialect = PartitaDialect::default();
    let (plain, values) = escape_strings::without_values(text)?;
    let mut tokens =
        Tokenizer::new(&dialect, &plain).tokenize_with_location().map_err(|error| {
            let mut offset = OffsetMap::new(text).offset(error.location);
            let is_dollar = error.message.contains("dollar");
            if error.message.contains("comment") {
                offset = text.rfind("/*").unwrap_or(offset);
            } else if is_dollar && !text[offset..].starts_with('$') {
                // The quote that opens stands last.
                let after = text.rfind('$').unwrap_or(offset);
                offset = text[..after].rfind('$').unwrap_or(offset);
            }
            let rest = &text[offset..];
            let what = if error.message.contains("comment") {
                "unterminated /* comment"
            } else if rest.starts_with('"') {
                "unterminated quoted identifier"
            } else if is_dollar || rest.starts_with('$') {
                "unterminated dollar-quoted string"
            } else if error.message.contains("nterminated")
                || error.message.contains("Expected close delimiter")
            {
                "unterminated quoted string"
            } else {
                "syntax error"
            };
            Report::new(SqlState::SYNTAX_ERROR, format!("{what} at or near \"{rest}\""))
                .at(char_position(text, offset))
        })?;
    escape_strings::fill(&mut tokens, values);
    Ok(tokens)
}

/// The tokens of a text with its operators as PostgreSQL has them.
fn with_operators(text: &str) -> Result<Vec<TokenWithSpan>, Report> {
    let mut tokens = raw_tokens(text)?;
    let mut first = 0;
    for _ in 0..COMMENTS_MAX {
        let Some(comment) = operators::normalise(&mut tokens, first, text) else { break };
        first = tokens.len();
        let placed = |position: Location| match position.line {
            1 => Location::new(comment.line, comment.column + position.column - 1),
            line => Location::new(comment.line + line - 1, position.column),
        };
        let rest = raw_tokens(&text[OffsetMap::new(text).offset(comment)..])?;
        tokens.extend(rest.into_iter().map(|t| TokenWithSpan {
            span: Span::new(placed(t.span.start), placed(t.span.end)),
            ..t
        }));
    }
    Ok(tokens)
}

/// Truncates a name that is too long; the text carried by the parser's markers has no limit.
fn truncate_name(name: &mut String) -> Option<Report> {
    if name.len() <= NAME_BYTES_MAX || name.starts_with(common::ids::REFERENCE) {
        return None;
    }
    let whole = name.clone();
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    Some(Report::new(
        SqlState::NAME_TOO_LONG,
        format!("identifier \"{whole}\" will be truncated to \"{name}\""),
    ))
}

/// Strings separated only by whitespace that contains a line break are one string.
fn join_adjacent_strings(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    use Token::{
        EscapedStringLiteral, HexStringLiteral, NationalStringLiteral,
        SingleQuotedByteStringLiteral, SingleQuotedString,
    };
    let mut joined: Vec<TokenWithSpan> = Vec::with_capacity(tokens.len());
    let (mut last, mut has_break) = (0, false);
    for token in tokens {
        if let (SingleQuotedString(more), true, Some(before)) =
            (&token.token, has_break, joined.get_mut(last))
            && let SingleQuotedString(text)
            | EscapedStringLiteral(text)
            | NationalStringLiteral(text)
            | HexStringLiteral(text)
            | SingleQuotedByteStringLiteral(text) = &mut before.token
        {
            text.push_str(more);
            (before.span.end, has_break) = (token.span.end, false);
            joined.truncate(last + 1);
            continue;
        }
        match &token.token {
            Token::Whitespace(Whitespace::Newline | Whitespace::SingleLineComment { .. }) => {
                has_break = true
            }
            Token::Whitespace(Whitespace::Space | Whitespace::Tab) => {}
            _ => (last, has_break) = (joined.len(), false),
        }
        joined.push(token);
    }
    joined
}

/// Two strings side by side in one line, and a number that runs into a word, are errors.
pub(crate) fn refuse_neighbours(tokens: &[TokenWithSpan], source: &str) -> Result<(), Report> {
    let mut before: Option<&TokenWithSpan> = None;

    for token in tokens {
        match (before.map(|t| &t.token), &token.token) {
            (
                Some(Token::SingleQuotedString(_) | Token::EscapedStringLiteral(_)),
                Token::SingleQuotedString(_),
            ) => {
                return Err(near(token, source));
            }
            (Some(Token::Number(digits, _)), Token::Word(word))
                if before.is_some_and(|t| t.span.end == token.span.start) =>
            {
                return Err(junk(
                    &format!("{digits}{}", word.value),
                    before.unwrap_or(token),
                    source,
                ));
            }
            (_, Token::Number(digits, true)) => {
                return Err(junk(&format!("{digits}L"), token, source));
            }
            (_, Token::Placeholder(name))
                if name.get(1..).is_some_and(|n| {
                    n.starts_with(|c: char| c.is_ascii_digit()) && n.contains(char::is_alphabetic)
                }) =>
            {
                return Err(near(token, source).with(|fields| {
                    fields.message = format!("trailing junk after parameter at or near \"{name}\"")
                }));
            }
            (_, Token::HexStringLiteral(_)) => {
                let rest = &source[OffsetMap::new(source).offset(token.span.start)..];
                if rest.starts_with('0') {
                    return Err(junk(
                        rest.split(|c: char| !c.is_alphanumeric() && c != '_')
                            .next()
                            .unwrap_or(rest),
                        token,
                        source,
                    ));
                }
            }
            _ => {}
        }
        if !matches!(token.token, Token::Whitespace(_)) {
            before = Some(token);
        }
    }
    Ok(())
}

fn junk(what: &str, token: &TokenWithSpan, source: &str) -> Report {
    let report = Report::new(
        SqlState::SYNTAX_ERROR,
        format!("trailing junk after numeric literal at or near \"{what}\""),
    );
    match position_of(token.span.start, source) {
        Some(position) => report.at(position),
        None => report,
    }
}

/// Makes plain names of the words that are no keywords where they stand.
fn free_names(tokens: &mut [TokenWithSpan]) {
    let positions: Vec<usize> = significant(tokens).map(|(at, _)| at).collect();
    for (position, &at) in positions.iter().enumerate() {
        let token =
            |position: usize| positions.get(position).map_or(&Token::EOF, |at| &tokens[*at].token);
        let keyword =
            |token: &Token| if let Token::Word(word) = token { word.keyword } else { K::NoKeyword };
        let (before, next) = (token(position.wrapping_sub(1)), token(position + 1));
        let ends_item =
            matches!(next, Token::EOF | Token::SemiColon | Token::Comma | Token::RParen)
                || keyword(next) == K::FROM;
        let is_name = match keyword(token(position)) {
            K::NoKeyword => false,
            _ if *before == Token::Period => true,
            _ if (keyword(token(position.wrapping_sub(2))), keyword(before))
                == (K::INSERT, K::INTO) =>
            {
                true
            }
            K::REPLACE => keyword(before) == K::UPDATE,
            // Of other databases.
            K::TOP
            | K::DIV
            | K::GLOB
            | K::MEMBER
            | K::MINUS
            | K::REGEXP
            | K::RLIKE
            | K::XOR
            | K::UNSIGNED
            | K::SIGNED => true,
            K::PIVOT | K::UNPIVOT | K::TRY_CAST | K::SAFE_CAST | K::TRY_CONVERT => true,
            // Functions like others.
            K::CEIL | K::FLOOR | K::SUBSTR | K::CONVERT => true,
            K::CUBE | K::ROLLUP | K::TRIM | K::UNNEST => *next != Token::LParen,
            // A label.
            K::TABLE | K::SELECT if keyword(before) == K::AS => {
                matches!(next, Token::EOF | Token::Comma | Token::RParen)
                    || keyword(token(position)) == K::TABLE && keyword(next) == K::FROM
            }
            K::AND
            | K::OR
            | K::IS
            | K::IN
            | K::BETWEEN
            | K::LIKE
            | K::ILIKE
            | K::SIMILAR
            | K::COLLATE => ends_item,
            K::TABLE | K::SELECT => {
                ends_item && matches!(before, Token::Number(..) | Token::SingleQuotedString(_))
            }
            _ => false,
        };
        if let (true, Token::Word(word)) = (is_name, &mut tokens[at].token) {
            word.keyword = K::NoKeyword;
        }
    }
}

/// `sqlparser`'s visitors move to a new stack when less than a minimum is left. Its default is
/// smaller than one of their frames in an unoptimised build (200 kB). Every tree begins as tokens,
/// so the minimum is raised here.
fn reserve_stack_for_visitors() {
    static RAISED: std::sync::Once = std::sync::Once::new();
    RAISED.call_once(|| recursive::set_minimum_stack_size(512 << 10));
}
