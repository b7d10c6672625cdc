//! `U&'…'` and `U&"…"`, and the clause UESCAPE after them.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::lexer::markers;
use crate::position::{near, position_of};

/// Decodes strings and identifiers with Unicode escapes.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>, source: &str) -> Result<(), Report> {
    // Tokens before `kept` are done; what is between it and `at` has been taken.
    let (mut at, mut kept) = (0, 0);
    while at < tokens.len() {
        if let Some((text, is_name)) = escaped(tokens, at) {
            let (escape, end) = escape_clause(tokens, at + 3, source)?.unwrap_or(('\\', at + 3));
            let span = tokens[at].span.union(&tokens[end - 1].span);
            let text = decoded(&text, escape).map_err(|(report, chars)| {
                match position_of(span.start, source) {
                    Some(begins) => report.at(begins + 3 + chars),
                    None => report,
                }
            })?;
            let token = if is_name {
                Token::make_word(&text, Some('"'))
            } else {
                markers::string_token(text)
            };
            tokens[kept] = TokenWithSpan { token, span };
            // The server never writes its markers as escapes.
            markers::refuse_name(&tokens[kept], source)?;
            at = end;
        } else {
            tokens.swap(kept, at);
            at += 1;
        }
        kept += 1;
    }
    tokens.truncate(kept);
    Ok(())
}

/// The text of `U&'…'` or `U&"…"`, whose three tokens stand side by side, and whether it is a name.
fn escaped(tokens: &[TokenWithSpan], at: usize) -> Option<(String, bool)> {
    let [u, ampersand, text] = tokens.get(at..at + 3)? else { return None };
    let is_u = matches!(&u.token, Token::Word(word)
        if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("u"));
    let side_by_side = u.span.end == ampersand.span.start && ampersand.span.end == text.span.start;
    match &text.token {
        _ if !is_u || !side_by_side || ampersand.token != Token::Ampersand => None,
        Token::Word(word) if word.quote_style == Some('"') => Some((word.value.clone(), true)),
        Token::SingleQuotedString(text) => Some((text.clone(), false)),
        _ => None,
    }
}

/// The escape character that `UESCAPE 'c'` names, and where the clause ends.
fn escape_clause(
    tokens: &[TokenWithSpan],
    start: usize,
    source: &str,
) -> Result<Option<(char, usize)>, Report> {
    let mut significant =
        (start..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_)));
    let is_word = |at: usize| {
        matches!(&tokens[at].token, Token::Word(word)
            if word.quote_style.is_none() && word.value.eq_ignore_ascii_case("uescape"))
    };
    if !significant.next().is_some_and(is_word) {
        return Ok(None);
    }
    let refused = |what: &str, token: &TokenWithSpan| {
        let report = near(token, source);
        report.with(|report| report.message = report.message.replacen("syntax error", what, 1))
    };
    let Some(at) = significant.next() else {
        return Err(refused(
            "UESCAPE must be followed by a simple string literal",
            &TokenWithSpan::wrap(Token::EOF),
        ));
    };
    let Token::SingleQuotedString(text) = &tokens[at].token else {
        return Err(refused("UESCAPE must be followed by a simple string literal", &tokens[at]));
    };
    let mut chars = text.chars();
    let valid = |c: &char| {
        !c.is_ascii_hexdigit() && !matches!(c, '+' | '\'' | '"') && !c.is_ascii_whitespace()
    };
    match (chars.next().filter(valid), chars.next()) {
        (Some(escape), None) => Ok(Some((escape, at + 1))),
        _ => Err(refused("invalid Unicode escape character", &tokens[at])),
    }
}

/// The text, or an error with the number of characters that precede it.
fn decoded(text: &str, escape: char) -> Result<String, (Report, u32)> {
    let position = |rest: &str| {
        u32::try_from(text[..text.len() - rest.len()].chars().count()).unwrap_or(u32::MAX)
    };
    let refused =
        |what: &str, rest: &str| (Report::new(SqlState::SYNTAX_ERROR, what), position(rest));
    let pair = |rest: &str| refused("invalid Unicode surrogate pair", rest);
    let (mut out, mut rest) = (String::with_capacity(text.len()), text);
    let mut high: Option<u32> = None;
    while let Some(c) = rest.chars().next() {
        let begun = rest;
        rest = &rest[c.len_utf8()..];
        if c != escape || rest.starts_with(escape) {
            if high.is_some() {
                return Err(pair(begun));
            }
            out.push(c);
            rest = if c == escape { &rest[escape.len_utf8()..] } else { rest };
            continue;
        }
        let (digits, length) =
            if let Some(tail) = rest.strip_prefix('+') { (tail, 6) } else { (rest, 4) };
        let hex = digits.get(..length).filter(|hex| hex.bytes().all(|b| b.is_ascii_hexdigit()));
        let Some(code) = hex.and_then(|hex| u32::from_str_radix(hex, 16).ok()) else {
            let (report, at) = refused("invalid Unicode escape", begun);
            let hint = "Unicode escapes must be \\XXXX or \\+XXXXXX.";
            return Err((report.with_hint(hint), at));
        };
        rest = &digits[length..];
        let code = match (high.take(), code) {
            (None, 0xd800..0xdc00) => {
                high = Some(code);
                continue;
            }
            (Some(first), 0xdc00..0xe000) => 0x10000 + ((first - 0xd800) << 10) + (code - 0xdc00),
            (Some(_), _) | (None, 0xdc00..0xe000) => return Err(pair(begun)),
            (None, code) => code,
        };
        match char::from_u32(code) {
            Some('\0') | None => return Err(refused("invalid Unicode escape value", begun)),
            Some(c) => out.push(c),
        }
    }
    if high.is_some() { Err(pair("")) } else { Ok(out) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_decoded() {
        assert_eq!(decoded("d\\0061t\\+000061\\\\", '\\').unwrap(), "data\\");
        assert_eq!(decoded("!D83D!DE00", '!').unwrap(), "😀");
        assert_eq!(decoded("!D83Dx", '!').unwrap_err().1, 5);
        assert_eq!(decoded("ab!00", '!').unwrap_err().1, 2);
    }
}
