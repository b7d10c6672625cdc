//! CREATE, ALTER and DROP SUBSCRIPTION.

use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser};
use crate::statement::Verb;
use crate::statement::extension::{NamedOption, options};

/// One of these statements.
#[derive(Clone, PartialEq, Debug)]
pub struct SubscriptionStatement {
    pub name: String,
    pub action: Action,
    /// Of WITH, SET or SKIP.
    pub options: Vec<NamedOption>,
}

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum Action {
    Create { connection: String, publications: Vec<String> },
    Drop { if_exists: bool },
    SetConnection(String),
    SetPublications(Vec<String>),
    AddPublications(Vec<String>),
    DropPublications(Vec<String>),
    Refresh,
    SetEnabled(bool),
    SetOptions,
    Skip,
    SetOwner(RoleName),
    Rename(String),
}

impl SubscriptionStatement {
    /// The command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            Action::Create { .. } => "CREATE SUBSCRIPTION",
            Action::Drop { .. } => "DROP SUBSCRIPTION",
            _ => "ALTER SUBSCRIPTION",
        }
    }
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<SubscriptionStatement> {
    parser.expect("subscription")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.plain_name()?;
    let action = match verb {
        Verb::Create => {
            parser.expect("connection")?;
            Action::Create { connection: parser.string()?, publications: publications(parser)? }
        }
        Verb::Drop => {
            parser.cascades();
            Action::Drop { if_exists }
        }
        _ => alteration(parser)?,
    };
    let has_options = match action {
        Action::SetOptions | Action::Skip => true,
        Action::Create { .. }
        | Action::SetPublications(_)
        | Action::AddPublications(_)
        | Action::DropPublications(_)
        | Action::Refresh => parser.take("with"),
        _ => false,
    };
    let options = if has_options { options(parser)? } else { Vec::new() };
    Ok(SubscriptionStatement { name, action, options })
}

fn alteration(parser: &mut Parser<'_>) -> Parsed<Action> {
    let verbs = [
        "connection",
        "set",
        "add",
        "drop",
        "refresh publication",
        "enable",
        "disable",
        "skip",
        "owner to",
        "rename to",
    ];
    Ok(match parser.one_of(&verbs.map(|verb| (verb, verb)))? {
        "connection" => Action::SetConnection(parser.string()?),
        "set" if parser.is("(") => Action::SetOptions,
        "set" => Action::SetPublications(publications(parser)?),
        "add" => Action::AddPublications(publications(parser)?),
        "drop" => Action::DropPublications(publications(parser)?),
        "refresh publication" => Action::Refresh,
        "skip" => Action::Skip,
        "owner to" => Action::SetOwner(role_name(parser)?),
        "rename to" => Action::Rename(parser.plain_name()?),
        verb => Action::SetEnabled(verb == "enable"),
    })
}

fn publications(parser: &mut Parser<'_>) -> Parsed<Vec<String>> {
    parser.expect("publication")?;
    parser.list(Parser::plain_name)
}
