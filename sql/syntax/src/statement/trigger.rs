//! CREATE, ALTER and DROP TRIGGER.

use sqlparser::tokenizer::Token;

use crate::ast::{Expr, Ident, ObjectName};
use crate::parser::{Parsed, Parser};
use crate::statement::Verb;
use crate::table::constraint::attributes;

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

pub(super) fn parse(
    parser: &mut Parser<'_>,
    verb: Verb,
    or_replace: bool,
) -> Parsed<TriggerStatement> {
    if verb == Verb::Create {
        return Ok(TriggerStatement::Create(Box::new(create(parser, or_replace)?)));
    }
    parser.expect("trigger")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.name()?;
    parser.expect("on")?;
    let table = parser.qualified_name()?;
    if verb == Verb::Drop {
        parser.cascades();
        return Ok(TriggerStatement::Drop { if_exists, name, table });
    }
    parser.expect("rename to")?;
    Ok(TriggerStatement::Rename { name, table, to: parser.name()? })
}

fn create(parser: &mut Parser<'_>, or_replace: bool) -> Parsed<CreateTrigger> {
    const TIMINGS: [(&str, TriggerTiming); 3] = [
        ("after", TriggerTiming::After),
        ("before", TriggerTiming::Before),
        ("instead of", TriggerTiming::InsteadOf),
    ];
    let is_constraint = parser.one_of(&[("trigger", false), ("constraint trigger", true)])?;
    let name = parser.name()?;
    let timing = parser.one_of(if is_constraint { &TIMINGS[..1] } else { &TIMINGS })?;
    let mut events = vec![event(parser)?];
    while parser.take("or") {
        events.push(event(parser)?);
    }
    parser.expect("on")?;
    let table = parser.qualified_name()?;
    let (mut referenced, mut constraint) = (None, None);
    if is_constraint {
        referenced = parser.after("from", Parser::qualified_name)?;
        let timing = attributes(parser, "TRIGGER")?.timing;
        constraint = Some((timing.is_deferrable, timing.is_deferred));
    }
    let referencing = transition_names(parser)?;
    let is_row = parser.after("for", |parser| {
        parser.take("each");
        let levels = [("row", true), ("statement", false)];
        parser.one_of(if is_constraint { &levels[..1] } else { &levels })
    })?;
    let condition = parser.after("when", |parser| parser.enclosed(Parser::expression))?;
    parser.one_of(&[("execute function", ()), ("execute procedure", ())])?;
    Ok(CreateTrigger {
        or_replace,
        name,
        timing,
        constraint,
        events,
        table,
        referenced,
        is_row: is_row == Some(true),
        condition,
        function: parser.function_name()?,
        arguments: parser.enclosed_items(argument)?,
        referencing,
    })
}

fn transition_names(parser: &mut Parser<'_>) -> Parsed<Vec<TransitionName>> {
    let mut names = Vec::new();
    let has_any = parser.take("referencing");
    while has_any && (names.is_empty() || parser.is("new") || parser.is("old")) {
        let is_new = parser.one_of(&[("new", true), ("old", false)])?;
        let is_table = parser.one_of(&[("table", true), ("row", false)])?;
        parser.take("as");
        names.push(TransitionName { is_new, is_table, name: parser.name()? });
    }
    Ok(names)
}

fn event(parser: &mut Parser<'_>) -> Parsed<TriggerEvent> {
    let events = ["insert", "delete", "truncate", "update"];
    Ok(match parser.one_of(&events.map(|event| (event, event)))? {
        "insert" => TriggerEvent::Insert,
        "delete" => TriggerEvent::Delete,
        "truncate" => TriggerEvent::Truncate,
        _ => TriggerEvent::Update(parser.list_after("of", Parser::name)?),
    })
}

/// A literal or a word, which is a text to the function.
fn argument(parser: &mut Parser<'_>) -> Parsed<String> {
    match parser.token(0) {
        Token::Number(..) => parser.number(),
        Token::Word(_) => parser.label().map(|word| word.name),
        _ => parser.string(),
    }
}
