//! Rewrites the command `TABLE t` to `SELECT * FROM t`.

use sqlparser::keywords::Keyword;
use sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

/// `TABLE t` at the beginning of a query is `SELECT * FROM t`.
pub(super) fn normalise(tokens: &mut Vec<TokenWithSpan>) {
    let is_skipped = |t: &&TokenWithSpan| matches!(t.token, Token::Whitespace(_) | Token::LParen);
    let first = tokens.iter().find(|t| !is_skipped(t)).map(|t| keyword(&t.token));
    let mut is_query = matches!(
        first,
        Some(
            Keyword::TABLE
                | Keyword::SELECT
                | Keyword::WITH
                | Keyword::VALUES
                | Keyword::INSERT
                | Keyword::MERGE
        )
    );
    let holds_query = matches!(
        first,
        Some(
            Keyword::EXPLAIN
                | Keyword::CREATE
                | Keyword::ALTER
                | Keyword::EXECUTE
                | Keyword::COPY
                | Keyword::PREPARE
                | Keyword::DECLARE
                | Keyword::UPDATE
                | Keyword::DELETE
        )
    );
    if !is_query && !holds_query {
        return;
    }
    let mut before: Option<Token> = None;
    let mut at = 0;
    while at < tokens.len() {
        let token = tokens[at].token.clone();
        let begins = match &before {
            // In parentheses, or after the queries of a WITH.
            None | Some(Token::LParen | Token::RParen) => true,
            // The source of an INSERT.
            Some(other) if is_query && keyword(other) != Keyword::INTO => true,
            Some(other) => precedes_query(keyword(other)),
        };
        is_query |= keyword(&token) == Keyword::INTO
            && before.as_ref().is_some_and(|word| keyword(word) == Keyword::INSERT);
        // These clauses end with a name, and the query that follows may be a TABLE. An element of
        // CREATE SCHEMA ends the query.
        is_query |= before == Some(Token::RParen)
            && matches!(keyword(&token), Keyword::SEARCH | Keyword::CYCLE);
        is_query &= !(holds_query && matches!(keyword(&token), Keyword::CREATE | Keyword::GRANT));
        if begins && keyword(&token) == Keyword::TABLE {
            let span = tokens[at].span;
            let space = Token::Whitespace(Whitespace::Space);
            let select = [
                Token::make_keyword("SELECT"),
                space.clone(),
                Token::Mul,
                space,
                Token::make_keyword("FROM"),
            ];
            let count = select.len();
            tokens.splice(at..=at, select.into_iter().map(|token| TokenWithSpan { token, span }));
            at += count - 1;
        }
        if !matches!(token, Token::Whitespace(_)) {
            before = Some(token);
        }
        at += 1;
    }
}

fn keyword(token: &Token) -> Keyword {
    if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword }
}

/// Whether a query may follow this keyword.
fn precedes_query(keyword: Keyword) -> bool {
    matches!(
        keyword,
        Keyword::UNION
            | Keyword::ALL
            | Keyword::INTERSECT
            | Keyword::EXCEPT
            | Keyword::EXPLAIN
            | Keyword::ANALYZE
            | Keyword::AS
            | Keyword::FOR
    )
}
