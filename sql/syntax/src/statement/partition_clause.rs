//! The clause by which Partita's CREATE TABLE and CREATE INDEX say how a relation is partitioned:
//!
//! ```sql
//! PARTITION BY HASH (a, b)
//! PARTITION BY RANGE (a) SPLIT AT VALUES (('2024-02-01'), ('2024-03-01'))
//! ```
//!
//! Without a number of partitions or values to split at, this is PostgreSQL's clause too, which may
//! say LIST: such a table can have partitions that are tables.
//!
//! Both may be followed by `WITH (partitions = 16, colocate_with = 'orders', …)`, which stays with
//! the statement. The storage parameters `partition_by` and `split_at` say the same as the clause,
//! and are parsed here too.

use common::error::Report;
use common::ids::REFERENCE;
use common::sqlstate::SqlState;
use sqlparser::ast::{Expr, Spanned};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::errors::parse_whole;
use crate::lexer::markers;
use crate::lexer::tokenize;
use crate::position::{near, position_of};
use crate::rewrite;
use crate::tokens::{Cursor, is_keyword, parenthesized, significant};

/// How the clause says that a relation is partitioned.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionClause {
    pub method: Method,
    /// Names of the partition columns.
    pub columns: Vec<String>,
    /// For RANGE: the values at which it is split, a list for each split.
    pub splits: Vec<Vec<SplitValue>>,
    /// They stand where `columns` has empty names.
    pub expressions: Vec<Expr>,
}

impl PartitionClause {
    /// Whether it can only mean partitions that are tables.
    pub fn is_declarative(&self) -> bool {
        self.method == Method::List || !self.expressions.is_empty()
    }
}

/// One value of a split.
#[derive(Clone, Debug, PartialEq)]
pub struct SplitValue {
    pub value: Expr,
    /// Where it stands in the text.
    pub position: Option<u32>,
}

/// The method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    Hash,
    Range,
    /// Of tables whose rows are in tables of their own.
    List,
}

/// Takes the clause out of a statement's tokens, if it is a CREATE TABLE or CREATE INDEX that has
/// one.
pub(crate) fn take(
    tokens: &mut Vec<TokenWithSpan>,
    source: &str,
) -> Result<Option<PartitionClause>, Report> {
    let words: Vec<Keyword> = significant(tokens).take(4).filter_map(|(_, t)| keyword(t)).collect();
    if words.first() != Some(&Keyword::CREATE)
        || !words.iter().any(|w| matches!(w, Keyword::TABLE | Keyword::INDEX))
    {
        return Ok(None);
    }
    let Some(start) = find_clause(tokens) else { return Ok(None) };
    let mut cursor = Cursor { tokens, at: start, source };
    cursor.word("PARTITION")?;
    cursor.word("BY")?;
    let method = match cursor.next_word()?.as_str() {
        "HASH" => Method::Hash,
        "RANGE" => Method::Range,
        "LIST" => Method::List,
        _ => return Err(cursor.error_before()),
    };
    let (columns, expressions) = key_parts(&mut cursor)?;
    let splits = if cursor.peek_is("SPLIT") { splits(&mut cursor)? } else { Vec::new() };
    let end = cursor.at;
    if method != Method::Range && !splits.is_empty() {
        return Err(Report::new(
            SqlState::SYNTAX_ERROR,
            "SPLIT AT VALUES is for PARTITION BY RANGE",
        )
        .with_hint("The number of hash partitions is given by WITH (partitions = n)."));
    }
    tokens.drain(start..end);
    Ok(Some(PartitionClause { method, columns, splits, expressions }))
}

/// The value of the parameter `partition_by`: `hash (a, b)` or `range (a)`. The columns may be left
/// out.
pub fn parse_key(text: &str) -> Result<PartitionClause, Report> {
    parse_all(text, |cursor| {
        let method = match cursor.next_word()?.as_str() {
            "HASH" => Method::Hash,
            "RANGE" => Method::Range,
            _ => return Err(cursor.error_before()),
        };
        let columns = if cursor.peek().is_some() { columns(cursor)? } else { Vec::new() };
        Ok(PartitionClause { method, columns, splits: Vec::new(), expressions: Vec::new() })
    })
}

/// The value of the parameter `key_columns`: `a, b`.
pub fn parse_columns(text: &str) -> Result<Vec<String>, Report> {
    parse_all(&format!("({text})"), columns)
}

/// The value of the parameter `split_at`: `(1, 'a'), (5)`.
pub fn parse_splits(text: &str) -> Result<Vec<Vec<SplitValue>>, Report> {
    let mut splits = parse_all(&format!("SPLIT AT VALUES ({text})"), splits)?;
    // The positions are not those of the statement.
    splits.iter_mut().flatten().for_each(|value| value.position = None);
    Ok(splits)
}

fn parse_all<T>(
    text: &str,
    parse: impl FnOnce(&mut Cursor<'_>) -> Result<T, Report>,
) -> Result<T, Report> {
    let mut tokens = tokenize(text)?;
    // A control character in a name could be a reference by oid, which only stored definitions may
    // have.
    if let Some(token) = tokens
        .iter()
        .find(|token| matches!(&token.token, Token::Word(word) if word.value.contains(REFERENCE)))
    {
        return Err(near(token, text));
    }
    markers::check(&mut tokens, text)?;
    rewrite::everywhere(&mut tokens)?;
    let lists = parenthesized(&tokens);
    rewrite::expressions(&mut tokens, lists, text);
    let mut cursor = Cursor { tokens: &tokens, at: 0, source: text };
    let parsed = parse(&mut cursor)?;
    cursor.peek().map_or(Ok(parsed), |rest| Err(near(rest, text)))
}

fn keyword(token: &TokenWithSpan) -> Option<Keyword> {
    match &token.token {
        Token::Word(word) => Some(word.keyword),
        _ => None,
    }
}

/// The position of PARTITION BY outside of all parentheses.
fn find_clause(tokens: &[TokenWithSpan]) -> Option<usize> {
    let mut depth = 0usize;
    let mut previous: Option<usize> = None;
    for (at, token) in significant(tokens) {
        match token.token {
            Token::LParen => depth += 1,
            Token::RParen => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0
            && is_keyword(token, Keyword::BY)
            && let Some(before) = previous
            && is_keyword(&tokens[before], Keyword::PARTITION)
        {
            return Some(before);
        }
        previous = Some(at);
    }
    None
}

/// Names and expressions with commas between them.
fn key_parts(cursor: &mut Cursor<'_>) -> Result<(Vec<String>, Vec<Expr>), Report> {
    let start = cursor.at;
    let tokens = cursor.parenthesised()?;
    if !tokens.iter().any(|token| token.token == Token::LParen) {
        cursor.at = start;
        return Ok((columns(cursor)?, Vec::new()));
    }
    let (mut names, mut expressions) = (Vec::new(), Vec::new());
    for mut part in parse_whole(tokens, cursor.source, |parser| {
        parser.parse_comma_separated(Parser::parse_expr)
    })? {
        while let Expr::Nested(inner) = part {
            part = *inner;
        }
        names.push(if let Expr::Identifier(name) = &part {
            crate::ident::ident_name(name)
        } else {
            String::new()
        });
        expressions.extend(Some(part).filter(|part| !matches!(part, Expr::Identifier(_))));
    }
    Ok((names, expressions))
}

/// Names with commas between them.
fn columns(cursor: &mut Cursor<'_>) -> Result<Vec<String>, Report> {
    let mut columns = Vec::new();
    let mut after_name = false;
    for token in cursor.parenthesised()? {
        match &token.token {
            Token::Whitespace(_) => continue,
            Token::Word(word) if !after_name && word.quote_style.is_some() => {
                columns.push(word.value.clone())
            }
            Token::Word(word) if !after_name => columns.push(word.value.to_ascii_lowercase()),
            Token::Comma if after_name => {}
            Token::LParen => return Err(Report::unsupported("PARTITION BY with an expression")),
            _ => return Err(near(&token, cursor.source)),
        }
        after_name = !after_name;
    }
    if after_name { Ok(columns) } else { Err(cursor.error_before()) }
}

/// The values at which a range is split.
fn splits(cursor: &mut Cursor<'_>) -> Result<Vec<Vec<SplitValue>>, Report> {
    cursor.word("SPLIT")?;
    cursor.word("AT")?;
    cursor.word("VALUES")?;
    let tokens = cursor.parenthesised()?;
    if significant(&tokens).next().is_none() {
        return Err(cursor.error_before());
    }
    let lists = parse_whole(tokens, cursor.source, |parser| {
        parser.parse_comma_separated(Parser::parse_expr)
    })?;
    let placed = |value: Expr| SplitValue {
        position: position_of(value.span().start, cursor.source),
        value,
    };
    Ok(lists.into_iter().map(|list| values_of(list).into_iter().map(placed).collect()).collect())
}

/// The values of one split.
pub(super) fn values_of(list: Expr) -> Vec<Expr> {
    match list {
        Expr::Tuple(values) => values,
        Expr::Nested(value) => vec![*value],
        value => vec![value],
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::{Syntax, parse_statements};

    #[test]
    fn the_clause_is_taken_and_the_rest_stays() {
        let text = "create table t (a int, \"B\" date, primary key (a)) partition by range (a, \
                    \"B\") split at values ((1, '2024-01-01'), (5)) with (fillfactor = 70)";
        let parsed = parse_statements(text).unwrap().remove(0);
        let clause = parsed.partitioning.as_ref().unwrap();
        assert_eq!(clause.columns, ["a", "B"]);
        assert_eq!(clause.splits.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1]);
        let Syntax::Statement(statement) = &parsed.syntax else { panic!("a statement") };
        assert!(statement.to_string().ends_with("WITH (fillfactor = 70)"));
    }

    #[test]
    fn what_is_wrong_is_named() {
        let report = parse_statements("create table t (a int) partition by heap (a)").unwrap_err();
        assert_eq!(report.message, "syntax error at or near \"heap\"");
        assert!(parse_statements("create table t (a int) partition by hash (a").is_err());
        for (text, near) in [
            ("range (a desc)", "desc"),
            ("hash ()", ")"),
            ("hash (a,)", ")"),
            ("range (a) split at values ()", ")"),
        ] {
            let report = parse_statements(&format!("create table t (a int) partition by {text}"))
                .unwrap_err();
            assert_eq!(report.message, format!("syntax error at or near \"{near}\""));
        }
    }

    #[test]
    fn windows_keep_their_partition_by() {
        assert!(
            parse_statements("create table t as select sum(a) over (partition by b) from u")
                .unwrap()[0]
                .partitioning
                .is_none()
        );
    }
}
