//! CREATE, ALTER and DROP TRIGGER.

use sqlparser::ast::{DeferrableInitial, Expr, Ident, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::tokens::accepts;

/// What fires a trigger.
#[derive(Clone, PartialEq, Debug)]
pub enum TriggerEvent {
    Insert,
    /// With the columns of UPDATE OF.
    Update(Vec<Ident>),
    Delete,
    Truncate,
}

/// CREATE TRIGGER.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateTrigger {
    pub or_replace: bool,
    pub name: Ident,
    pub timing: TriggerTiming,
    /// Of CREATE CONSTRAINT TRIGGER: whether it is deferrable, and deferred at first.
    pub constraint: Option<(bool, bool)>,
    pub events: Vec<TriggerEvent>,
    pub table: ObjectName,
    /// FROM of a constraint trigger.
    pub referenced: Option<ObjectName>,
    pub is_row: bool,
    pub condition: Option<Expr>,
    pub function: ObjectName,
    pub arguments: Vec<String>,
    pub referencing: Vec<TransitionName>,
}

/// When a trigger runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TriggerTiming {
    Before,
    After,
    InsteadOf,
}

/// One name of REFERENCING.
#[derive(Clone, PartialEq, Debug)]
pub struct TransitionName {
    pub is_new: bool,
    pub is_table: bool,
    pub name: Ident,
}

/// A statement about triggers.
#[derive(Clone, PartialEq, Debug)]
pub enum TriggerStatement {
    Create(Box<CreateTrigger>),
    Drop { if_exists: bool, name: Ident, table: ObjectName },
    Rename { name: Ident, table: ObjectName, to: Ident },
}

type Parsed<T> = Result<T, ParserError>;

/// Whether the first words, in capitals, begin a statement that names a trigger first.
pub(crate) fn begins(words: &[&str]) -> bool {
    matches!(
        words,
        ["CREATE" | "DROP" | "ALTER", "TRIGGER", ..]
            | ["CREATE", "OR", "REPLACE", "TRIGGER" | "CONSTRAINT", ..]
            | ["CREATE", "CONSTRAINT", "TRIGGER", ..]
    )
}

/// Parses one that [`begins`].
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<TriggerStatement> {
    if parser.parse_keyword(Keyword::DROP) {
        accepts(parser, "TRIGGER");
        let if_exists = parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
        let (name, table) = trigger_of_table(parser)?;
        let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
        return Ok(TriggerStatement::Drop { if_exists, name, table });
    }
    if parser.parse_keyword(Keyword::ALTER) {
        accepts(parser, "TRIGGER");
        let (name, table) = trigger_of_table(parser)?;
        parser.expect_keywords(&[Keyword::RENAME, Keyword::TO])?;
        return Ok(TriggerStatement::Rename { name, table, to: parser.parse_identifier()? });
    }
    create(parser).map(|create| TriggerStatement::Create(Box::new(create)))
}

fn trigger_of_table(parser: &mut Parser<'_>) -> Parsed<(Ident, ObjectName)> {
    let name = parser.parse_identifier()?;
    parser.expect_keyword(Keyword::ON)?;
    Ok((name, parser.parse_object_name(false)?))
}

fn create(parser: &mut Parser<'_>) -> Parsed<CreateTrigger> {
    parser.expect_keyword(Keyword::CREATE)?;
    let or_replace = parser.parse_keywords(&[Keyword::OR, Keyword::REPLACE]);
    let is_constraint = parser.parse_keyword(Keyword::CONSTRAINT);
    accepts(parser, "TRIGGER");
    let name = parser.parse_identifier()?;
    let next = parser.peek_token();
    let timing = if accepts(parser, "AFTER") {
        TriggerTiming::After
    } else if !is_constraint && accepts(parser, "BEFORE") {
        TriggerTiming::Before
    } else if !is_constraint && accepts(parser, "INSTEAD") {
        parser.expect_keyword(Keyword::OF)?;
        TriggerTiming::InsteadOf
    } else {
        return parser.expected("BEFORE, AFTER or INSTEAD OF", next);
    };
    let mut events = vec![event(parser)?];
    while parser.parse_keyword(Keyword::OR) {
        events.push(event(parser)?);
    }
    parser.expect_keyword(Keyword::ON)?;
    let table = parser.parse_object_name(false)?;
    let referenced = if is_constraint && parser.parse_keyword(Keyword::FROM) {
        Some(parser.parse_object_name(false)?)
    } else {
        None
    };
    let characteristics = parser.parse_constraint_characteristics()?;
    let is_deferred =
        characteristics.as_ref().is_some_and(|c| c.initially == Some(DeferrableInitial::Deferred));
    let is_deferrable = characteristics.and_then(|c| c.deferrable).unwrap_or(is_deferred);
    let referencing = transition_names(parser)?;
    let mut is_row = false;
    if parser.parse_keyword(Keyword::FOR) {
        accepts(parser, "EACH");
        is_row = accepts(parser, "ROW");
        let next = parser.peek_token();
        if !is_row && (is_constraint || !accepts(parser, "STATEMENT")) {
            return parser.expected("ROW or STATEMENT", next);
        }
    }
    let mut condition = None;
    if parser.parse_keyword(Keyword::WHEN) {
        parser.expect_token(&Token::LParen)?;
        condition = Some(parser.parse_expr()?);
        parser.expect_token(&Token::RParen)?;
    }
    parser.expect_keyword(Keyword::EXECUTE)?;
    let next = parser.peek_token();
    if !accepts(parser, "FUNCTION") && !accepts(parser, "PROCEDURE") {
        return parser.expected("FUNCTION", next);
    }
    let function = parser.parse_object_name(false)?;
    let arguments = arguments(parser)?;
    let constraint = is_constraint.then_some((is_deferrable, is_deferred));
    Ok(CreateTrigger {
        or_replace,
        name,
        timing,
        constraint,
        events,
        table,
        referenced,
        is_row,
        condition,
        function,
        arguments,
        referencing,
    })
}

fn transition_names(parser: &mut Parser<'_>) -> Parsed<Vec<TransitionName>> {
    let mut referencing = Vec::new();
    if accepts(parser, "REFERENCING") {
        loop {
            let is_new = accepts(parser, "NEW");
            if !is_new && !accepts(parser, "OLD") {
                break;
            }
            let is_table = accepts(parser, "TABLE");
            if !is_table {
                accepts(parser, "ROW");
            }
            let _ = parser.parse_keyword(Keyword::AS);
            referencing.push(TransitionName { is_new, is_table, name: parser.parse_identifier()? });
        }
    }
    Ok(referencing)
}

fn event(parser: &mut Parser<'_>) -> Parsed<TriggerEvent> {
    let next = parser.peek_token();
    if parser.parse_keyword(Keyword::INSERT) {
        Ok(TriggerEvent::Insert)
    } else if parser.parse_keyword(Keyword::DELETE) {
        Ok(TriggerEvent::Delete)
    } else if parser.parse_keyword(Keyword::TRUNCATE) {
        Ok(TriggerEvent::Truncate)
    } else if parser.parse_keyword(Keyword::UPDATE) {
        let columns = if parser.parse_keyword(Keyword::OF) {
            parser.parse_comma_separated(Parser::parse_identifier)?
        } else {
            Vec::new()
        };
        Ok(TriggerEvent::Update(columns))
    } else {
        parser.expected("INSERT, UPDATE, DELETE or TRUNCATE", next)
    }
}

/// Literals and names, all of them texts to the function.
fn arguments(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    parser.expect_token(&Token::LParen)?;
    let mut arguments = Vec::new();
    if parser.consume_token(&Token::RParen) {
        return Ok(arguments);
    }
    loop {
        let next = parser.next_token();
        arguments.push(match next.token {
            Token::SingleQuotedString(text)
            | Token::EscapedStringLiteral(text)
            | Token::Number(text, _) => text,
            Token::Word(word) => word.value,
            _ => return parser.expected("an argument", next),
        });
        if parser.consume_token(&Token::RParen) {
            return Ok(arguments);
        }
        parser.expect_token(&Token::Comma)?;
    }
}
