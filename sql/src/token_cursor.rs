//! Going through the tokens of what the parser does not know.

use common::error::Report;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::parse::{near, position_of};

/// The tokens that are no blanks, with their places.
pub(crate) fn significant(tokens: &[TokenWithSpan]) -> impl Iterator<Item = (usize, &TokenWithSpan)> {
    tokens.iter().enumerate().filter(|(_, t)| !matches!(t.token, Token::Whitespace(_)))
}

/// A text that is read as that token again.
pub(crate) fn written(token: &TokenWithSpan) -> String {
    match &token.token {
        Token::EscapedStringLiteral(text) if text.contains(common::ids::REFERENCE) => {
            sqlparser::ast::Value::EscapedStringLiteral(text.clone()).to_string()
        }
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) => types::quoting::quote_literal(text),
        Token::Word(word) if word.quote_style.is_some() => format!("\"{}\"", word.value.replace('"', "\"\"")),
        other => other.to_string(),
    }
}

/// A place among a statement's tokens.
pub(crate) struct Cursor<'a> {
    pub(crate) tokens: &'a [TokenWithSpan],
    pub(crate) at: usize,
    /// The text that positions count in.
    pub(crate) source: &'a str,
}

impl Cursor<'_> {
    fn skip_blanks(&mut self) {
        while self.tokens.get(self.at).is_some_and(|t| matches!(t.token, Token::Whitespace(_))) {
            self.at += 1;
        }
    }

    /// The next token that is no blank, if there is one.
    pub(crate) fn peek(&mut self) -> Option<&TokenWithSpan> {
        self.skip_blanks();
        self.tokens.get(self.at)
    }

    /// Takes the next token that is no blank.
    pub(crate) fn next(&mut self) -> Result<&TokenWithSpan, Report> {
        self.skip_blanks();
        self.at += 1;
        self.tokens.get(self.at - 1).ok_or_else(|| near(&TokenWithSpan::wrap(Token::EOF), self.source))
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
        self.skip_blanks();
        matches!(self.tokens.get(self.at).map(|t| &t.token), Some(Token::Word(w)) if w.value.eq_ignore_ascii_case(word))
    }

    /// Takes this word, if it comes next.
    pub(crate) fn take_word(&mut self, word: &str) -> bool {
        let comes = self.peek_is(word);
        self.at += usize::from(comes);
        comes
    }

    /// Where the next token stands in the text.
    pub(crate) fn place(&mut self) -> Option<u32> {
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
