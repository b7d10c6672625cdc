//! Parses the storage hints of tables and columns, and lists of options.

use sqlparser::ast::{Expr, Ident, Value};
use sqlparser::keywords::Keyword;
use sqlparser::parser::Parser;
use sqlparser::tokenizer::Token;

use crate::statement::alter_table::{Parsed, StorageHint, TableAction, is_ahead, takes};

/// What is said of the storage of a whole table.
pub(super) fn storage(parser: &mut Parser<'_>) -> Parsed<Option<TableAction>> {
    const BARE: [(&str, &[&str], StorageHint); 4] = [
        ("SET WITHOUT CLUSTER", &["SET", "WITHOUT", "CLUSTER"], StorageHint::WithoutCluster),
        ("SET WITHOUT OIDS", &["SET", "WITHOUT", "OIDS"], StorageHint::Bare),
        ("SET LOGGED", &["SET", "LOGGED"], StorageHint::Unlogged(false)),
        ("SET UNLOGGED", &["SET", "UNLOGGED"], StorageHint::Unlogged(true)),
    ];
    type WithName = (&'static str, &'static [&'static str], fn(Ident) -> StorageHint);
    const WITH_NAME: [WithName; 4] = [
        ("CLUSTER ON", &["CLUSTER", "ON"], StorageHint::ClusterOn),
        ("SET TABLESPACE", &["SET", "TABLESPACE"], StorageHint::Tablespace),
        ("SET ACCESS METHOD", &["SET", "ACCESS", "METHOD"], StorageHint::AccessMethod),
        (
            "REPLICA IDENTITY",
            &["REPLICA", "IDENTITY", "USING", "INDEX"],
            StorageHint::ReplicaIdentity,
        ),
    ];
    let action = |words, hint| Ok(Some(TableAction::Storage { words, column: None, hint }));
    for (name, words, hint) in BARE {
        if takes(parser, words) {
            return action(name, hint);
        }
    }
    for (name, words, hint) in WITH_NAME {
        if takes(parser, words) {
            return action(name, hint(parser.parse_identifier()?));
        }
    }
    if takes(parser, &["REPLICA", "IDENTITY"]) {
        let word =
            parser.expect_one_of_keywords(&[Keyword::NOTHING, Keyword::FULL, Keyword::DEFAULT])?;
        return action("REPLICA IDENTITY", StorageHint::ReplicaColumns(word));
    }
    let is_set = is_ahead(parser, &["SET"]) || is_ahead(parser, &["RESET"]);
    if !is_set || parser.peek_nth_token_ref(1).token != Token::LParen {
        return Ok(None);
    }
    let resets = takes(parser, &["RESET"]) || !takes(parser, &["SET"]);
    let given = options(parser)?.into_iter().map(|(name, value)| {
        let value = value.unwrap_or_else(|| Expr::value(Value::Boolean(true)));
        (name, (!resets).then_some(value))
    });
    Ok(Some(TableAction::Options(given.collect())))
}

/// How PostgreSQL is to store a column.
pub(super) fn column_storage(
    parser: &mut Parser<'_>,
) -> Parsed<Option<(&'static str, StorageHint)>> {
    if takes(parser, &["SET", "STATISTICS"]) {
        let sign = if parser.consume_token(&Token::Minus) { -1 } else { 1 };
        let target = i64::try_from(parser.parse_literal_uint()?).unwrap_or(i64::MAX);
        return Ok(Some((
            "ALTER COLUMN ... SET STATISTICS",
            StorageHint::Statistics(sign * target),
        )));
    }
    if takes(parser, &["SET", "STORAGE"]) {
        return Ok(Some((
            "ALTER COLUMN ... SET STORAGE",
            StorageHint::Storage(parser.parse_identifier()?),
        )));
    }
    if takes(parser, &["SET", "COMPRESSION"]) {
        return Ok(Some((
            "ALTER COLUMN ... SET COMPRESSION",
            StorageHint::Compression(parser.parse_identifier()?),
        )));
    }
    let resets = is_ahead(parser, &["RESET"]);
    if (resets || is_ahead(parser, &["SET"])) && parser.peek_nth_token_ref(1).token == Token::LParen
    {
        parser.next_token();
        let given = options(parser)?.into_iter().map(|(name, value)| {
            (name, (!resets).then(|| value.unwrap_or_else(|| Expr::value(Value::Boolean(true)))))
        });
        let words = if resets { "ALTER COLUMN ... RESET" } else { "ALTER COLUMN ... SET" };
        return Ok(Some((words, StorageHint::ColumnOptions(given.collect()))));
    }
    Ok(None)
}

/// `( name [= value], … )`
pub(super) fn options(parser: &mut Parser<'_>) -> Parsed<Vec<(Ident, Option<Expr>)>> {
    parser.expect_token(&Token::LParen)?;
    let options = parser.parse_comma_separated(|parser| {
        let mut name = parser.parse_identifier()?;
        // The storage of what is too long for a row has a namespace.
        if parser.consume_token(&Token::Period) {
            name = Ident::new(format!("{name}.{}", parser.parse_identifier()?));
        }
        let value =
            if parser.consume_token(&Token::Eq) { Some(parser.parse_expr()?) } else { None };
        Ok((name, value))
    })?;
    parser.expect_token(&Token::RParen)?;
    Ok(options)
}

/// `( [ADD | SET | DROP] name ['value'], … )`
pub(super) fn foreign_options(parser: &mut Parser<'_>) -> Parsed<()> {
    parser.expect_token(&Token::LParen)?;
    parser.parse_comma_separated(|parser| {
        let _ = parser.parse_one_of_keywords(&[Keyword::ADD, Keyword::SET, Keyword::DROP]);
        parser.parse_identifier()?;
        if let Token::SingleQuotedString(_) = parser.peek_token_ref().token {
            parser.next_token();
        }
        Ok(())
    })?;
    parser.expect_token(&Token::RParen).map(|_| ())
}
