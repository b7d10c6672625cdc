//! Helpers for reading tokens: in a list, through a [`Cursor`], or through `sqlparser`'s `Parser`.

use std::ops::Range;

use common::error::Report;
use sqlparser::ast::{Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::position::{near, position_of};

/// The tokens that are not whitespace, with their positions.
pub(crate) fn significant(
    tokens: &[TokenWithSpan],
) -> impl Iterator<Item = (usize, &TokenWithSpan)> {
    tokens.iter().enumerate().filter(|(_, t)| !matches!(t.token, Token::Whitespace(_)))
}

/// The contents of each outermost pair of parentheses. An unclosed one extends to the end.
pub(crate) fn parenthesized(tokens: &[TokenWithSpan]) -> Vec<Range<usize>> {
    let (mut ranges, mut depth) = (Vec::<Range<usize>>::new(), 0_usize);
    for (at, token) in tokens.iter().enumerate() {
        match (&token.token, depth, ranges.last_mut()) {
            (Token::LParen, 0, _) => ranges.push(at + 1..tokens.len()),
            (Token::RParen, 1, Some(range)) => range.end = at,
            _ => {}
        }
        depth = (depth + usize::from(token.token == Token::LParen))
            .saturating_sub(usize::from(token.token == Token::RParen));
    }
    ranges
}

/// A text that is read as that token again.
pub(crate) fn written(token: &TokenWithSpan) -> String {
    match &token.token {
        Token::EscapedStringLiteral(text) if text.contains(common::ids::REFERENCE) => {
            sqlparser::ast::Value::EscapedStringLiteral(text.clone()).to_string()
        }
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => {
            types::text::quoting::quote_literal(text)
        }
        Token::Word(word) if word.quote_style.is_some() => {
            format!("\"{}\"", word.value.replace('"', "\"\""))
        }
        other => other.to_string(),
    }
}

/// A position among a statement's tokens.
pub(crate) struct Cursor<'a> {
    pub(crate) tokens: &'a [TokenWithSpan],
    pub(crate) at: usize,
    /// The text that positions count in.
    pub(crate) source: &'a str,
}

impl Cursor<'_> {
    fn skip_whitespace(&mut self) {
        while self.tokens.get(self.at).is_some_and(|t| matches!(t.token, Token::Whitespace(_))) {
            self.at += 1;
        }
    }

    /// The next token that is not whitespace, if there is one.
    pub(crate) fn peek(&mut self) -> Option<&TokenWithSpan> {
        self.skip_whitespace();
        self.tokens.get(self.at)
    }

    /// Takes the next token that is not whitespace.
    pub(crate) fn next(&mut self) -> Result<&TokenWithSpan, Report> {
        self.skip_whitespace();
        self.at += 1;
        self.tokens
            .get(self.at - 1)
            .ok_or_else(|| near(&TokenWithSpan::wrap(Token::EOF), self.source))
    }

    /// A syntax error at the token that was taken last.
    pub(crate) fn error_before(&self) -> Report {
        near(&self.tokens[self.at - 1], self.source)
    }

    /// Takes a word, in upper case.
    pub(crate) fn next_word(&mut self) -> Result<String, Report> {
        match &self.next()?.token {
            Token::Word(word) => Ok(word.value.to_ascii_uppercase()),
            _ => Err(self.error_before()),
        }
    }

    /// Takes this word.
    pub(crate) fn word(&mut self, expected: &str) -> Result<(), Report> {
        if self.next_word()? == expected { Ok(()) } else { Err(self.error_before()) }
    }

    /// Whether this word comes next.
    pub(crate) fn peek_is(&mut self, word: &str) -> bool {
        self.skip_whitespace();
        matches!(self.tokens.get(self.at).map(|t| &t.token), Some(Token::Word(w))
            if w.value.eq_ignore_ascii_case(word))
    }

    /// Takes this word, if it comes next.
    pub(crate) fn take_word(&mut self, word: &str) -> bool {
        let comes = self.peek_is(word);
        self.at += usize::from(comes);
        comes
    }

    /// Where the next token stands in the text.
    pub(crate) fn position(&mut self) -> Option<u32> {
        let start = self.peek()?.span.start;
        position_of(start, self.source)
    }

    /// The tokens of one parenthesised list, without its parentheses.
    pub(crate) fn parenthesised(&mut self) -> Result<Vec<TokenWithSpan>, Report> {
        if self.next()?.token != Token::LParen {
            return Err(self.error_before());
        }
        let start = self.at;
        let mut depth = 1;
        while depth > 0 {
            match self.next()?.token {
                Token::LParen => depth += 1,
                Token::RParen => depth -= 1,
                _ => {}
            }
        }
        Ok(self.tokens[start..self.at - 1].to_vec())
    }
}

/// Whether a token is this keyword.
pub(crate) fn is_keyword(token: &TokenWithSpan, keyword: Keyword) -> bool {
    matches!(&token.token, Token::Word(word) if word.keyword == keyword)
}

/// Whether one of these words, without quotes, is at a position among the significant tokens.
pub(crate) fn is_word_at(tokens: &[TokenWithSpan], at: usize, words: &[&str]) -> bool {
    let Some(Token::Word(word)) = significant(tokens).nth(at).map(|(_, token)| &token.token) else {
        return false;
    };
    word.quote_style.is_none() && words.iter().any(|it| word.value.eq_ignore_ascii_case(it))
}

/// Takes a word that is no keyword of the parser's.
pub(crate) fn accepts(parser: &mut Parser<'_>, word: &str) -> bool {
    let found = matches!(&parser.peek_token_ref().token, Token::Word(w)
        if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word));
    if found {
        parser.next_token();
    }
    found
}

/// Whether it is a reserved keyword that is not quoted.
pub(crate) fn is_reserved(ident: &Ident) -> bool {
    ident.quote_style.is_none() && types::text::keywords::is_reserved(&ident.value)
}

/// The name of a relation, which no reserved keyword is.
pub(crate) fn relation_name(parser: &mut Parser<'_>) -> Result<ObjectName, ParserError> {
    let next = parser.peek_token();
    let name = parser.parse_object_name(false)?;
    match name.0.first().and_then(|part| part.as_ident()) {
        Some(first) if is_reserved(first) => parser.expected("a name", next),
        _ => Ok(name),
    }
}

/// The name of a column or a constraint, which no reserved keyword is.
pub(crate) fn plain_name(parser: &mut Parser<'_>) -> Result<Ident, ParserError> {
    let next = parser.peek_token();
    let name = parser.parse_identifier()?;
    if is_reserved(&name) { parser.expected("a name", next) } else { Ok(name) }
}
