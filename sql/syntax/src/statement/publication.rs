//! CREATE, ALTER and DROP PUBLICATION, and comments on one.

use crate::ast::{Expr, ObjectName, RelationName};
use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser};
use crate::statement::Verb;
use crate::statement::extension::{NamedOption, options};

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

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<PublicationStatement> {
    parser.expect("publication")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.plain_name()?;
    let action = match verb {
        Verb::Create => Action::Create {
            has_all_tables: parser.is("for all") && parser.clause("for all tables")?,
        },
        Verb::Drop => {
            let others = parser.list_after(",", Parser::plain_name)?;
            parser.cascades();
            Action::Drop { if_exists, others }
        }
        Verb::Comment => Action::Comment(parser.comment_text()?),
        Verb::Alter if parser.clause("owner to")? => Action::SetOwner(role_name(parser)?),
        Verb::Alter if parser.clause("rename to")? => Action::Rename(parser.plain_name()?),
        Verb::Alter if parser.take("add") => Action::AddObjects,
        Verb::Alter if parser.take("drop") => Action::DropObjects,
        Verb::Alter => {
            parser.expect("set")?;
            if parser.is("(") { Action::SetOptions } else { Action::SetObjects }
        }
    };
    let has_objects = match action {
        Action::Create { has_all_tables } => !has_all_tables && parser.take("for"),
        Action::AddObjects | Action::SetObjects | Action::DropObjects => true,
        _ => false,
    };
    let objects = if has_objects { objects(parser)? } else { Vec::new() };
    let has_options = action == Action::SetOptions || verb == Verb::Create && parser.take("with");
    let options = if has_options { options(parser)? } else { Vec::new() };
    Ok(PublicationStatement { name, action, objects, options })
}

/// An item without TABLE or TABLES IN SCHEMA is of the kind of the one before.
fn objects(parser: &mut Parser<'_>) -> Parsed<Vec<Object>> {
    let mut is_table = None;
    parser.list(|parser| {
        is_table = parser.choice(&[("table", true), ("tables in schema", false)]).or(is_table);
        match is_table {
            Some(true) => table(parser),
            Some(false) if parser.take("current_schema") => Ok(Object::Schema(None)),
            Some(false) => Ok(Object::Schema(Some(parser.plain_name()?))),
            None => Err(parser.unexpected()),
        }
    })
}

fn table(parser: &mut Parser<'_>) -> Parsed<Object> {
    let RelationName { name, is_only } = parser.relation_name()?;
    let columns = Some(parser.optional_list(Parser::plain_name)?).filter(|list| !list.is_empty());
    let filter = parser.after("where", |parser| parser.enclosed(Parser::expression))?;
    Ok(Object::Table { name, is_only, columns, filter: filter.map(Box::new) })
}
