//! `SEARCH … SET …` and `CYCLE … SET … USING …` of recursive WITH queries.
//!
//! The parser does not know them: their tokens become a name after the query, in a position that
//! the parser has for other dialects. `parse::expand` reads that name and rewrites the query.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::is_keyword;

/// Begins the name that the clauses become, and separates its parts.
pub(crate) const MARK: char = '\u{1}';
/// Between the two clauses.
pub(crate) const NEXT: char = '\u{2}';

/// Puts the clauses of a statement into names.
pub(crate) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    if !tokens.iter().any(|token| is_keyword(token, Keyword::WITH)) {
        return;
    }
    let mut at = 0;
    while at < tokens.len() {
        if tokens[at].token == Token::RParen
            && let Some((clauses, end)) = clauses(tokens, at + 1)
        {
            let span = tokens[at].span;
            let name = Token::make_word(&clauses, Some('"'));
            tokens.splice(
                at + 1..end,
                [Token::make_keyword("FROM"), name].map(|token| TokenWithSpan { token, span }),
            );
        }
        at += 1;
    }
}

/// Reads tokens that are not whitespace.
struct Reader<'t> {
    tokens: &'t [TokenWithSpan],
    at: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<&Token> {
        while matches!(self.tokens.get(self.at)?.token, Token::Whitespace(_)) {
            self.at += 1;
        }
        self.at += 1;
        self.tokens.get(self.at - 1).map(|token| &token.token)
    }

    fn accepts(&mut self, words: &[&str]) -> bool {
        let before = self.at;
        let found = words.iter().all(|wanted| {
            matches!(self.next(), Some(Token::Word(word))
                if word.quote_style.is_none() && word.value.eq_ignore_ascii_case(wanted))
        });
        if !found {
            self.at = before;
        }
        found
    }

    fn name(&mut self) -> Option<String> {
        match self.next()? {
            Token::Word(word) if word.quote_style.is_some() => Some(word.value.clone()),
            Token::Word(word) => Some(word.value.to_ascii_lowercase()),
            _ => None,
        }
    }

    fn text_before(&mut self, keyword: Keyword) -> Option<String> {
        let start = self.at;
        self.at += self.tokens[start..].iter().position(|token| is_keyword(token, keyword))?;
        Some(self.tokens[start..self.at].iter().map(crate::tokens::written).collect())
    }

    fn names(&mut self) -> Option<Vec<String>> {
        let mut names = vec![self.name()?];
        loop {
            let before = self.at;
            if self.next() != Some(&Token::Comma) {
                self.at = before;
                return Some(names);
            }
            names.push(self.name()?);
        }
    }
}

/// The clauses that begin at a token as one name, and where they end.
fn clauses(tokens: &[TokenWithSpan], start: usize) -> Option<(String, usize)> {
    let mut reader = Reader { tokens, at: start };
    let mut parts = Vec::new();
    if reader.accepts(&["SEARCH"]) {
        let order = if reader.accepts(&["DEPTH", "FIRST", "BY"]) {
            "depth"
        } else if reader.accepts(&["BREADTH", "FIRST", "BY"]) {
            "breadth"
        } else {
            return None;
        };
        let columns = reader.names()?;
        let sequence = reader.accepts(&["SET"]).then(|| reader.name()).flatten()?;
        let fields: Vec<String> = [order.to_owned(), sequence].into_iter().chain(columns).collect();
        parts.push(fields.join(&MARK.to_string()));
    }
    if reader.accepts(&["CYCLE"]) {
        let columns = reader.names()?;
        let mark = reader.accepts(&["SET"]).then(|| reader.name()).flatten()?;
        let (mut found, mut otherwise) = ("true".to_owned(), "false".to_owned());
        if reader.accepts(&["TO"]) {
            found = reader.text_before(Keyword::DEFAULT)?;
            otherwise = reader
                .accepts(&["DEFAULT"])
                .then(|| reader.text_before(Keyword::USING))
                .flatten()?;
        }
        let path = reader.accepts(&["USING"]).then(|| reader.name()).flatten()?;
        let fields: Vec<String> =
            ["cycle".to_owned(), mark, found, otherwise, path].into_iter().chain(columns).collect();
        parts.push(fields.join(&MARK.to_string()));
    }
    if parts.is_empty() {
        None
    } else {
        Some((format!("{MARK}{}", parts.join(&NEXT.to_string())), reader.at))
    }
}
