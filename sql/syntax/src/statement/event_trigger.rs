//! CREATE, ALTER and DROP EVENT TRIGGER.

use super::Verb;
use crate::ast::ObjectName;
use crate::clause::role_name::{RoleName, role_name};
use crate::parser::{Parsed, Parser, invalid};
use crate::position::Span;
use crate::table::action::TriggerState;
use crate::table::alter::trigger_state;

/// A statement about event triggers.
#[derive(Clone, PartialEq, Debug)]
pub enum EventTriggerStatement {
    Create { name: String, event: String, tags: Vec<String>, function: ObjectName },
    Alter { name: String, change: EventTriggerChange },
    Drop { if_exists: bool, names: Vec<String> },
}

/// What ALTER or COMMENT changes.
#[derive(Clone, PartialEq, Debug)]
pub enum EventTriggerChange {
    State(TriggerState),
    Rename(String),
    Owner(RoleName),
    Comment(Option<String>),
}

impl EventTriggerStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE EVENT TRIGGER",
            Self::Alter { change: EventTriggerChange::Comment(_), .. } => "COMMENT",
            Self::Alter { .. } => "ALTER EVENT TRIGGER",
            Self::Drop { .. } => "DROP EVENT TRIGGER",
        }
    }
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<EventTriggerStatement> {
    parser.expect("event trigger")?;
    if verb == Verb::Drop {
        let (if_exists, names) = (parser.take("if exists"), parser.list(Parser::plain_name)?);
        parser.cascades();
        return Ok(EventTriggerStatement::Drop { if_exists, names });
    }
    let name = parser.plain_name()?;
    let change = match verb {
        Verb::Create => return create(parser, name),
        Verb::Comment => EventTriggerChange::Comment(parser.comment_text()?),
        _ if parser.clause("rename to")? => EventTriggerChange::Rename(parser.plain_name()?),
        _ if parser.clause("owner to")? => EventTriggerChange::Owner(role_name(parser)?),
        _ => {
            let enables = parser.one_of(&[("enable", true), ("disable", false)])?;
            EventTriggerChange::State(trigger_state(parser, enables))
        }
    };
    Ok(EventTriggerStatement::Alter { name, change })
}

fn create(parser: &mut Parser<'_>, name: String) -> Parsed<EventTriggerStatement> {
    parser.expect("on")?;
    let (event, mut tags) = (parser.label()?.name, Vec::new());
    while parser.take(if tags.is_empty() { "when" } else { "and" }) {
        let variable = parser.plain_name()?;
        if variable != "tag" {
            return Err(invalid(
                format!("unrecognized filter variable \"{variable}\""),
                Span::NONE,
            ));
        }
        if !tags.is_empty() {
            return Err(invalid("filter variable \"tag\" specified more than once", Span::NONE));
        }
        parser.expect("in")?;
        tags = parser.enclosed_list(Parser::string)?;
    }
    parser.one_of(&[("execute function", ()), ("execute procedure", ())])?;
    let function = parser.function_name()?;
    parser.expect("( )")?;
    Ok(EventTriggerStatement::Create { name, event, tags, function })
}
