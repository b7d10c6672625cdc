//! CREATE, ALTER and DROP PUBLICATION, and comments on one.

use std::ops::Range;

use sqlparser::ast::{Expr, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

use crate::statement::extension::{NamedOption, expect, options};
use crate::statement::role::{RoleName, role_name};
use crate::statement::subscription::{name, string};
use crate::tokens::{accepts, is_keyword, is_word_at, parenthesized, relation_name, significant};

type Parsed<T> = Result<T, ParserError>;

/// One of these statements.
#[derive(Clone, PartialEq, Debug)]
pub struct PublicationStatement {
    pub name: String,
    pub action: Action,
    /// Of FOR, ADD, SET or DROP.
    pub objects: Vec<Object>,
    /// Of WITH or SET.
    pub options: Vec<NamedOption>,
}

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    Create {
        has_all_tables: bool,
    },
    /// With the names after the first.
    Drop {
        if_exists: bool,
        others: Vec<String>,
    },
    AddObjects,
    SetObjects,
    DropObjects,
    SetOptions,
    SetOwner(RoleName),
    Rename(String),
    Comment(Option<String>),
}

/// What a publication has.
#[derive(Clone, PartialEq, Debug)]
pub enum Object {
    Table {
        name: ObjectName,
        is_only: bool,
        columns: Option<Vec<String>>,
        filter: Option<Box<Expr>>,
    },
    /// `None` for CURRENT_SCHEMA.
    Schema(Option<String>),
}

impl PublicationStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            Action::Create { .. } => "CREATE PUBLICATION",
            Action::Drop { .. } => "DROP PUBLICATION",
            Action::Comment(_) => "COMMENT",
            _ => "ALTER PUBLICATION",
        }
    }
}

/// Whether the tokens begin such a statement.
pub(crate) fn begins(tokens: &[TokenWithSpan]) -> bool {
    let is = |at, words: &[&str]| is_word_at(tokens, at, words);
    (is(0, &["create", "alter", "drop"]) && is(1, &["publication"]))
        || (is(0, &["comment"]) && is(2, &["publication"]))
}

/// The tokens of the row filters.
pub(crate) fn filters(tokens: &[TokenWithSpan]) -> Vec<Range<usize>> {
    let follows_where = |inside: &Range<usize>| {
        let before = significant(&tokens[..inside.start - 1]).last();
        before.is_some_and(|(_, token)| is_keyword(token, Keyword::WHERE))
    };
    parenthesized(tokens).into_iter().filter(follows_where).collect()
}

pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<PublicationStatement> {
    let verbs = [Keyword::CREATE, Keyword::ALTER, Keyword::DROP, Keyword::COMMENT];
    let verb = parser.expect_one_of_keywords(&verbs)?;
    if verb == Keyword::COMMENT {
        expect(parser, "on")?;
    }
    expect(parser, "publication")?;
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let first = name(parser)?;
    let action = match verb {
        Keyword::CREATE => {
            let has_all_tables = parser.parse_keywords(&[Keyword::FOR, Keyword::ALL]);
            if has_all_tables {
                expect(parser, "tables")?;
            }
            Action::Create { has_all_tables }
        }
        Keyword::DROP => {
            let mut others = Vec::new();
            while parser.consume_token(&Token::Comma) {
                others.push(name(parser)?);
            }
            let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
            Action::Drop { if_exists, others }
        }
        Keyword::COMMENT => {
            expect(parser, "is")?;
            Action::Comment((!accepts(parser, "null")).then(|| string(parser)).transpose()?)
        }
        _ => alteration(parser)?,
    };
    let has_objects = match action {
        Action::Create { has_all_tables } => !has_all_tables && accepts(parser, "for"),
        Action::AddObjects | Action::SetObjects | Action::DropObjects => true,
        _ => false,
    };
    let objects = if has_objects { objects(parser)? } else { Vec::new() };
    let has_options = action == Action::SetOptions
        || (verb == Keyword::CREATE && parser.parse_keyword(Keyword::WITH));
    let options = if has_options { options(parser)? } else { Vec::new() };
    Ok(PublicationStatement { name: first, action, objects, options })
}

fn alteration(parser: &mut Parser<'_>) -> Parsed<Action> {
    let verbs = ["set", "add", "drop", "owner", "rename"];
    Ok(match verbs.into_iter().find(|verb| accepts(parser, verb)) {
        Some("set") if parser.peek_token_ref().token == Token::LParen => Action::SetOptions,
        Some("set") => Action::SetObjects,
        Some("add") => Action::AddObjects,
        Some("drop") => Action::DropObjects,
        Some("owner") => {
            expect(parser, "to").and_then(|()| role_name(parser)).map(Action::SetOwner)?
        }
        Some("rename") => expect(parser, "to").and_then(|()| name(parser)).map(Action::Rename)?,
        _ => return parser.expected("a change of the publication", parser.peek_token()),
    })
}

/// An item without TABLE or TABLES IN SCHEMA is of the kind of the one before.
fn objects(parser: &mut Parser<'_>) -> Parsed<Vec<Object>> {
    let mut is_table = None;
    parser.parse_comma_separated(|parser| {
        if accepts(parser, "table") {
            is_table = Some(true);
        } else if parser.parse_keywords(&[Keyword::TABLES, Keyword::IN, Keyword::SCHEMA]) {
            is_table = Some(false);
        }
        match is_table {
            Some(true) => table(parser),
            Some(false) if accepts(parser, "current_schema") => Ok(Object::Schema(None)),
            Some(false) => Ok(Object::Schema(Some(name(parser)?))),
            None => parser.expected("TABLE or TABLES IN SCHEMA", parser.peek_token()),
        }
    })
}

fn table(parser: &mut Parser<'_>) -> Parsed<Object> {
    let (is_only, table) = (accepts(parser, "only"), relation_name(parser)?);
    let _ = !is_only && parser.consume_token(&Token::Mul);
    let (mut columns, mut filter) = (None, None);
    if parser.consume_token(&Token::LParen) {
        columns = Some(parser.parse_comma_separated(name)?);
        parser.expect_token(&Token::RParen)?;
    }
    if parser.parse_keyword(Keyword::WHERE) {
        parser.expect_token(&Token::LParen)?;
        filter = Some(Box::new(parser.parse_expr()?));
        parser.expect_token(&Token::RParen)?;
    }
    Ok(Object::Table { name: table, is_only, columns, filter })
}
