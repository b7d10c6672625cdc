//! CREATE, ALTER and DROP RULE.

use super::{Statement, Verb};
use crate::ast::{Expr, ObjectName};
use crate::parser::{Level, Parsed, Parser};
use crate::statement;

/// A statement about a rule.
#[derive(Clone, PartialEq, Debug)]
pub struct RuleStatement {
    pub name: String,
    pub relation: ObjectName,
    pub change: RuleChange,
}

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum RuleChange {
    Create(CreateRule),
    Rename(String),
    Drop { if_exists: bool },
    Comment(Option<String>),
}

/// CREATE RULE.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateRule {
    pub or_replace: bool,
    pub event: RuleEvent,
    pub condition: Option<Expr>,
    pub is_instead: bool,
    /// Queries, DML and NOTIFY.
    pub actions: Vec<Statement>,
}

/// The statements that a rule is for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RuleEvent {
    Select,
    Insert,
    Update,
    Delete,
}

impl RuleStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self.change {
            RuleChange::Create(_) => "CREATE RULE",
            RuleChange::Rename(_) => "ALTER RULE",
            RuleChange::Drop { .. } => "DROP RULE",
            RuleChange::Comment(_) => "COMMENT",
        }
    }
}

pub(super) fn parse(
    parser: &mut Parser<'_>,
    verb: Verb,
    or_replace: bool,
) -> Parsed<RuleStatement> {
    parser.expect("rule")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.plain_name()?;
    if verb == Verb::Create {
        return create(parser, name, or_replace);
    }
    parser.expect("on")?;
    let relation = parser.qualified_name()?;
    let change = match verb {
        Verb::Comment => RuleChange::Comment(parser.comment_text()?),
        Verb::Drop => {
            parser.cascades();
            RuleChange::Drop { if_exists }
        }
        _ => {
            parser.expect("rename to")?;
            RuleChange::Rename(parser.plain_name()?)
        }
    };
    Ok(RuleStatement { name, relation, change })
}

fn create(parser: &mut Parser<'_>, name: String, or_replace: bool) -> Parsed<RuleStatement> {
    parser.expect("as on")?;
    let event = parser.one_of(&[
        ("select", RuleEvent::Select),
        ("insert", RuleEvent::Insert),
        ("update", RuleEvent::Update),
        ("delete", RuleEvent::Delete),
    ])?;
    parser.expect("to")?;
    let (relation, condition) =
        (parser.qualified_name()?, parser.after("where", Parser::expression)?);
    parser.expect("do")?;
    let is_instead = !parser.take("also") && parser.take("instead");
    let mut actions = Vec::new();
    if parser.take("(") {
        while !parser.take(")") {
            if !parser.take(";") {
                actions.push(action(parser)?);
                if !parser.is(")") {
                    parser.expect(";")?;
                }
            }
        }
    } else if !parser.take("nothing") {
        actions.push(action(parser)?);
    }
    let change =
        RuleChange::Create(CreateRule { or_replace, event, condition, is_instead, actions });
    Ok(RuleStatement { name, relation, change })
}

fn action(parser: &mut Parser<'_>) -> Parsed<Statement> {
    match parser.text(0) {
        "notify" => statement::parse(parser),
        "merge" => Err(parser.unexpected()),
        _ => parser.nested(Level::Query, Parser::query_or_dml).map(Statement::from),
    }
}
