//! CREATE, ALTER and DROP DATABASE, and COMMENT ON DATABASE.

use sqlparser::ast::{Ident, Statement};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::ident::ident_name;
use crate::position::position_of;
use crate::tokens::{accepts, significant};

type Parsed<T> = Result<T, ParserError>;

/// A statement about a database. Names are folded.
#[derive(Clone, PartialEq, Debug)]
pub enum DatabaseStatement {
    Create {
        name: String,
        options: Vec<DatabaseOption>,
    },
    Drop {
        name: String,
        if_exists: bool,
        force: bool,
    },
    Rename {
        name: String,
        to: String,
    },
    OwnerTo {
        name: String,
        owner: String,
    },
    SetTablespace {
        name: String,
        tablespace: String,
    },
    RefreshCollation {
        name: String,
    },
    /// SET or RESET, as it would stand alone.
    Setting {
        name: String,
        change: Box<Statement>,
    },
    /// SET name FROM CURRENT.
    SettingFromCurrent {
        name: String,
        setting: String,
    },
    Options {
        name: String,
        options: Vec<DatabaseOption>,
    },
    Comment {
        name: String,
        text: Option<String>,
    },
}

/// An option, in the words that it was written in.
#[derive(Clone, PartialEq, Debug)]
pub struct DatabaseOption {
    /// In lower case; `connection_limit` for CONNECTION LIMIT.
    pub name: String,
    pub value: OptionValue,
    /// Where it stands, for errors.
    pub position: Option<u32>,
}

/// What an option is given.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OptionValue {
    Default,
    Number(String),
    Text(String),
}

/// Whether the tokens are such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let words = significant(tokens).take(3).map(|(_, token)| match &token.token {
        Token::Word(word) if word.quote_style.is_none() => word.value.to_ascii_uppercase(),
        _ => String::new(),
    });
    let words: Vec<String> = words.collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    matches!(
        words.as_slice(),
        ["CREATE" | "ALTER" | "DROP", "DATABASE", ..] | ["COMMENT", "ON", "DATABASE"]
    )
}

pub(crate) fn parse(parser: &mut Parser<'_>, source: &str) -> Parsed<DatabaseStatement> {
    if parser.parse_keywords(&[Keyword::COMMENT, Keyword::ON]) {
        parser.expect_keyword(Keyword::DATABASE)?;
        let name = name(parser)?;
        parser.expect_keyword(Keyword::IS)?;
        let text = if parser.parse_keyword(Keyword::NULL) {
            None
        } else {
            Some(parser.parse_literal_string()?)
        };
        return Ok(DatabaseStatement::Comment { name, text: text.filter(|text| !text.is_empty()) });
    }
    let verb = parser.next_token();
    parser.expect_keyword(Keyword::DATABASE)?;
    match verb.token {
        Token::Word(word) if word.keyword == Keyword::CREATE => {
            let name = name(parser)?;
            let _ = parser.parse_keyword(Keyword::WITH);
            Ok(DatabaseStatement::Create { name, options: options(parser, source)? })
        }
        Token::Word(word) if word.keyword == Keyword::DROP => drop(parser),
        _ => alter(parser, source),
    }
}

/// An identifier that is no reserved word.
fn name(parser: &mut Parser<'_>) -> Parsed<String> {
    let next = parser.peek_token();
    match &next.token {
        Token::Word(word)
            if word.quote_style.is_none()
                && matches!(word.keyword, Keyword::IF | Keyword::NOT | Keyword::WITH) =>
        {
            parser.next_token();
            let next = if word.keyword == Keyword::IF { parser.peek_token() } else { next };
            parser.expected("a name", next)
        }
        _ => parser.parse_identifier().map(|ident| ident_name(&ident)),
    }
}

fn drop(parser: &mut Parser<'_>) -> Parsed<DatabaseStatement> {
    let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = name(parser)?;
    let has_options =
        parser.parse_keyword(Keyword::WITH) || parser.peek_token_ref().token == Token::LParen;
    if has_options {
        parser.expect_token(&Token::LParen)?;
        parser.parse_comma_separated(|parser| parser.expect_keyword(Keyword::FORCE))?;
        parser.expect_token(&Token::RParen)?;
    }
    Ok(DatabaseStatement::Drop { name, if_exists, force: has_options })
}

fn alter(parser: &mut Parser<'_>, source: &str) -> Parsed<DatabaseStatement> {
    let name = name(parser)?;
    if parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
        return Ok(DatabaseStatement::Rename { name, to: self::name(parser)? });
    }
    if parser.parse_keywords(&[Keyword::OWNER, Keyword::TO]) {
        return Ok(DatabaseStatement::OwnerTo { name, owner: self::name(parser)? });
    }
    if parser.parse_keywords(&[Keyword::SET, Keyword::TABLESPACE]) {
        return Ok(DatabaseStatement::SetTablespace { name, tablespace: self::name(parser)? });
    }
    if accepts(parser, "REFRESH") {
        return if accepts(parser, "COLLATION") && accepts(parser, "VERSION") {
            Ok(DatabaseStatement::RefreshCollation { name })
        } else {
            parser.expected("COLLATION VERSION", parser.peek_token())
        };
    }
    if parser.peek_keyword(Keyword::SET) || parser.peek_keyword(Keyword::RESET) {
        let word = |n: usize, word: &str| {
            matches!(&parser.peek_nth_token_ref(n).token, Token::Word(w)
                if w.quote_style.is_none() && w.value.eq_ignore_ascii_case(word))
        };
        if word(2, "FROM") && word(3, "CURRENT") {
            parser.next_token();
            let setting = self::name(parser)?;
            parser.next_token();
            parser.next_token();
            return Ok(DatabaseStatement::SettingFromCurrent { name, setting });
        }
        return Ok(DatabaseStatement::Setting {
            name,
            change: Box::new(parser.parse_statement()?),
        });
    }
    let _ = parser.parse_keyword(Keyword::WITH);
    Ok(DatabaseStatement::Options { name, options: options(parser, source)? })
}

/// `name [=] value`, as many as there are.
fn options(parser: &mut Parser<'_>, source: &str) -> Parsed<Vec<DatabaseOption>> {
    let mut options = Vec::new();
    while parser.peek_token_ref().token != Token::EOF {
        let position = position_of(parser.peek_token_ref().span.start, source);
        let Ident { value: mut name, .. } = parser.parse_identifier()?;
        name.make_ascii_lowercase();
        if name == "connection" && accepts(parser, "LIMIT") {
            name = "connection_limit".to_owned();
        }
        let _ = parser.consume_token(&Token::Eq);
        options.push(DatabaseOption { name, value: value(parser)?, position });
    }
    Ok(options)
}

fn value(parser: &mut Parser<'_>) -> Parsed<OptionValue> {
    let minus = parser.consume_token(&Token::Minus);
    let next = parser.next_token();
    match &next.token {
        Token::Number(digits, _) => {
            Ok(OptionValue::Number(if minus { format!("-{digits}") } else { digits.clone() }))
        }
        Token::SingleQuotedString(text) | Token::EscapedStringLiteral(text) if !minus => {
            Ok(OptionValue::Text(text.clone()))
        }
        Token::Word(word)
            if !minus && word.quote_style.is_none() && word.keyword == Keyword::DEFAULT =>
        {
            Ok(OptionValue::Default)
        }
        Token::Word(word) if !minus => Ok(OptionValue::Text(if word.quote_style.is_some() {
            word.value.clone()
        } else {
            word.value.to_ascii_lowercase()
        })),
        _ => parser.expected("a value", next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::{Syntax, parse_statements};

    fn parsed(text: &str) -> DatabaseStatement {
        let Syntax::Database(statement) = parse_statements(text).unwrap().remove(0).syntax else {
            panic!("no database: {text}")
        };
        DatabaseStatement::clone(&statement)
    }

    #[test]
    fn options_may_come_in_any_order() {
        let DatabaseStatement::Create { name, options } = parsed(
            "CREATE DATABASE \"A b\" WITH encoding 'utf8' CONNECTION LIMIT = -1 template Default",
        ) else {
            panic!("not made")
        };
        let shown: Vec<(&str, &OptionValue)> =
            options.iter().map(|option| (option.name.as_str(), &option.value)).collect();
        assert_eq!(name, "A b");
        let (text, number) =
            (OptionValue::Text("utf8".to_owned()), OptionValue::Number("-1".to_owned()));
        assert_eq!(
            shown,
            [
                ("encoding", &text),
                ("connection_limit", &number),
                ("template", &OptionValue::Default)
            ]
        );
    }

    #[test]
    fn settings_are_statements_of_their_own() {
        assert!(matches!(
            parsed("alter database a set search_path to b, c"),
            DatabaseStatement::Setting { .. }
        ));
        assert!(matches!(parsed("alter database a reset all"), DatabaseStatement::Setting { .. }));
        assert!(matches!(
            parsed("alter database a set x from current"),
            DatabaseStatement::SettingFromCurrent { .. }
        ));
        assert!(matches!(
            parsed("drop database if exists a with (force)"),
            DatabaseStatement::Drop { force: true, if_exists: true, .. }
        ));
        assert!(parse_statements("drop database a with ()").is_err());
    }
}
