//! CREATE, ALTER, DROP and COMMENT ON STATISTICS.

use sqlparser::ast::{Expr, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::tokens::{accepts, significant};

type Parsed<T> = Result<T, ParserError>;

/// A statement about extended statistics.
#[derive(Clone, PartialEq, Debug)]
pub enum StatisticsStatement {
    Create {
        if_not_exists: bool,
        name: ObjectName,
        /// Empty: all.
        kinds: Vec<Ident>,
        columns: Vec<Expr>,
        table: ObjectName,
    },
    Drop {
        if_exists: bool,
        names: Vec<ObjectName>,
    },
    Rename {
        name: ObjectName,
        to: Ident,
    },
    SetSchema {
        name: ObjectName,
        schema: Ident,
    },
    SetTarget {
        name: ObjectName,
        target: i32,
    },
    Comment {
        name: ObjectName,
        text: Option<String>,
    },
}

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let is = |token: Option<&TokenWithSpan>, words: &[&str]| {
        matches!(token.map(|t| &t.token), Some(Token::Word(word))
            if word.quote_style.is_none()
                && words.iter().any(|w| word.value.eq_ignore_ascii_case(w)))
    };
    let mut words = significant(tokens).map(|(_, token)| token);
    let (first, second) = (words.next(), words.next());
    is(first, &["create", "alter", "drop"]) && is(second, &["statistics"])
        || is(first, &["comment"]) && is(second, &["on"]) && is(words.next(), &["statistics"])
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<StatisticsStatement> {
    if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON]) {
        parser.next_token();
        let name = parser.parse_object_name(false)?;
        parser.expect_keyword(Keyword::IS)?;
        let text = if parser.parse_keyword(Keyword::NULL) {
            None
        } else {
            Some(parser.parse_literal_string()?)
        };
        return Ok(StatisticsStatement::Comment { name, text });
    }
    let verb = parser.parse_one_of_keywords(&[Keyword::CREATE, Keyword::ALTER, Keyword::DROP]);
    parser.next_token();
    match verb {
        Some(Keyword::CREATE) => create(parser),
        Some(Keyword::DROP) => {
            let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
            let names = parser.parse_comma_separated(|parser| parser.parse_object_name(false))?;
            let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
            Ok(StatisticsStatement::Drop { if_exists, names })
        }
        _ => alter(parser),
    }
}

fn create(parser: &mut Parser<'_>) -> Parsed<StatisticsStatement> {
    let if_not_exists = parser.parse_keywords(&[Keyword::IF, Keyword::NOT, Keyword::EXISTS]);
    let next = parser.peek_token();
    if matches!(&next.token, Token::Word(word)
        if word.keyword == Keyword::ON && word.quote_style.is_none())
    {
        return parser.expected("a name", next);
    }
    let name = parser.parse_object_name(false)?;
    let kinds = if parser.consume_token(&Token::LParen) {
        let kinds = parser.parse_comma_separated(Parser::parse_identifier)?;
        parser.expect_token(&Token::RParen)?;
        kinds
    } else {
        Vec::new()
    };
    parser.expect_keyword(Keyword::ON)?;
    let columns = parser.parse_comma_separated(Parser::parse_expr)?;
    parser.expect_keyword(Keyword::FROM)?;
    Ok(StatisticsStatement::Create {
        if_not_exists,
        name,
        kinds,
        columns,
        table: parser.parse_object_name(false)?,
    })
}

fn alter(parser: &mut Parser<'_>) -> Parsed<StatisticsStatement> {
    let name = parser.parse_object_name(false)?;
    if parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        return Ok(StatisticsStatement::Rename { name, to: parser.parse_identifier()? });
    }
    parser.expect_keyword(Keyword::SET)?;
    if parser.parse_keyword(Keyword::SCHEMA) {
        return Ok(StatisticsStatement::SetSchema { name, schema: parser.parse_identifier()? });
    }
    let next = parser.peek_token();
    if !accepts(parser, "statistics") {
        return parser.expected("STATISTICS", next);
    }
    let is_negative = parser.consume_token(&Token::Minus);
    let target = i32::try_from(parser.parse_literal_uint()?).unwrap_or(i32::MAX);
    Ok(StatisticsStatement::SetTarget { name, target: if is_negative { -target } else { target } })
}
