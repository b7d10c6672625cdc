//! Searches a statement's text by word, for callers that have a name but no tree to find it in.
//!
//! DDL is checked on texts derived from the statement, so its errors have no position. The caller
//! finds one here, from what the error names.

use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::lexer::tokenize;
use crate::position::position_of;

/// The tokens of a text without whitespace. Methods take and return indexes among them.
#[derive(Debug)]
pub struct Outline<'a> {
    source: &'a str,
    tokens: Vec<TokenWithSpan>,
}

impl<'a> Outline<'a> {
    /// The outline of a text; empty if the text has a lexical error.
    pub fn new(source: &'a str) -> Self {
        let mut tokens = tokenize(source).unwrap_or_default();
        tokens.retain(|token| !matches!(token.token, Token::Whitespace(_)));
        Self { source, tokens }
    }

    /// The position of a token, as errors report it.
    pub fn position(&self, at: usize) -> Option<u32> {
        position_of(self.tokens.get(at)?.span.start, self.source)
    }

    /// All identifiers and keywords, case-folded.
    pub fn names(&self) -> impl Iterator<Item = String> {
        self.tokens.iter().filter_map(name_of)
    }

    /// Whether a token is this unquoted word.
    pub fn is(&self, at: usize, word: &str) -> bool {
        matches!(self.token(at), Token::Word(found)
            if found.quote_style.is_none() && found.value.eq_ignore_ascii_case(word))
    }

    /// The `n`-th occurrence of an unquoted word, counted from 0.
    pub fn nth(&self, word: &str, n: usize) -> Option<usize> {
        (0..self.tokens.len()).filter(|at| self.is(*at, word)).nth(n)
    }

    /// The token after the first occurrence of a word.
    pub fn after(&self, word: &str) -> Option<usize> {
        self.nth(word, 0).map(|at| at + 1)
    }

    /// The first token that is no word and is spelled like this.
    pub fn symbol(&self, symbol: &str) -> Option<usize> {
        self.tokens
            .iter()
            .position(|token| !is_word(&token.token) && token.token.to_string() == symbol)
    }

    /// The first string constant with this value.
    pub fn string(&self, value: &str) -> Option<usize> {
        self.tokens.iter().position(
            |token| matches!(&token.token, Token::SingleQuotedString(text) if text == value),
        )
    }

    /// The first call of a function whose lower-case name is accepted.
    pub fn call(&self, accepts: impl Fn(&str) -> bool) -> Option<usize> {
        (0..self.tokens.len()).find(|at| {
            *self.token(at + 1) == Token::LParen
                && matches!(self.token(*at), Token::Word(word)
                    if accepts(&word.value.to_ascii_lowercase()))
        })
    }

    /// In a table definition, the first use of a name, including its schema. The table's own name
    /// and the definition of a column do not count.
    pub fn first_use(&self, name: &str) -> Option<usize> {
        /// The tokens of `CREATE TABLE name`.
        const HEAD: usize = 3;
        let last = name.rsplit('.').next().unwrap_or(name);
        let found = (HEAD..self.tokens.len()).find(|at| {
            name_of(&self.tokens[*at]).is_some_and(|n| n == last) && !self.starts_element(*at)
        });
        found.map(|at| if *self.token(at - 1) == Token::Period { at - 2 } else { at })
    }

    /// In a table definition, the start of the constraint whose parentheses contain a token.
    pub fn element(&self, at: usize) -> usize {
        let mut depth = 0_i32;
        for before in (0..at).rev() {
            match self.token(before) {
                Token::RParen => depth += 1,
                Token::LParen | Token::Comma if depth < 0 => return before + 1,
                Token::LParen => depth -= 1,
                Token::Word(_) if depth < 0 && self.is(before, "add") => return before + 1,
                _ => {}
            }
        }
        at
    }

    /// From the definition of a column on, the second occurrence of any of the words. NOT NULL
    /// counts once.
    pub fn second_of(&self, column: &str, words: &[&str]) -> Option<usize> {
        let is_column =
            |at: usize| self.token(at).to_string().trim_matches('"').to_lowercase() == column;
        let start = (0..self.tokens.len()).find(|at| self.starts_element(*at) && is_column(*at))?;
        let is_one = |at: &usize| {
            words.iter().any(|word| self.is(*at, word))
                && !(self.is(*at, "null") && self.is(at - 1, "not"))
        };
        (start + 1..self.tokens.len()).filter(is_one).nth(1)
    }

    /// Whether a column or a constraint of a table definition starts at a token.
    fn starts_element(&self, at: usize) -> bool {
        let step = |token: &TokenWithSpan| {
            i32::from(token.token == Token::LParen) - i32::from(token.token == Token::RParen)
        };
        let depth: i32 = self.tokens[..at].iter().map(step).sum();
        depth == 1
            && matches!(self.token(at - 1), Token::LParen | Token::Comma)
            && is_word(self.token(at + 1))
    }

    fn token(&self, at: usize) -> &Token {
        self.tokens.get(at).map_or(&Token::EOF, |token| &token.token)
    }
}

fn is_word(token: &Token) -> bool {
    matches!(token, Token::Word(_))
}

fn name_of(token: &TokenWithSpan) -> Option<String> {
    let Token::Word(word) = &token.token else { return None };
    Some(if word.quote_style.is_some() {
        word.value.clone()
    } else {
        word.value.to_ascii_lowercase()
    })
}
