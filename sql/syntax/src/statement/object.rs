//! Schemas, and DROP and COMMENT of the objects that a name identifies.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::ast::{Ident, ObjectName};
use crate::clause::object_kind::ObjectKind;
use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Level, Parsed, Parser};
use crate::statement::role::{OwnedObject, change_owner};
use crate::statement::{self, Statement, Verb};

/// The kinds of object that DROP and COMMENT name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ObjectType {
    Relation(ObjectKind),
    Schema,
    Type,
    Domain,
    Collation,
    /// This and the next only in COMMENT.
    Column,
    Role,
}

/// DROP.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DropObjects {
    pub kind: ObjectType,
    pub if_exists: bool,
    pub names: Vec<ObjectName>,
    pub cascade: bool,
}

/// What a COMMENT is on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Commented {
    Named(ObjectType, ObjectName),
    Trigger { name: String, table: ObjectName },
    Policy { name: String, table: ObjectName },
    Constraint { name: String, of_domain: bool, owner: ObjectName },
}

/// CREATE SCHEMA. Without a name, it has its owner's.
#[derive(Clone, PartialEq, Debug)]
pub struct CreateSchema {
    pub if_not_exists: bool,
    pub name: Option<String>,
    pub owner: Option<RoleName>,
    /// What is created or granted in it.
    pub elements: Vec<Statement>,
}

impl ObjectType {
    /// As SQL writes it.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Relation(kind) => kind.keyword(),
            Self::Schema => "SCHEMA",
            Self::Type => "TYPE",
            Self::Domain => "DOMAIN",
            Self::Collation => "COLLATION",
            Self::Column => "COLUMN",
            Self::Role => "ROLE",
        }
    }
}

fn object_type(parser: &mut Parser<'_>) -> Parsed<ObjectType> {
    let others = parser.choice(&[
        ("schema", ObjectType::Schema),
        ("type", ObjectType::Type),
        ("domain", ObjectType::Domain),
        ("collation", ObjectType::Collation),
    ]);
    others.map_or_else(|| parser.one_of(&ObjectKind::KEYWORDS).map(ObjectType::Relation), Ok)
}

fn object_name(parser: &mut Parser<'_>, kind: ObjectType) -> Parsed<ObjectName> {
    match kind {
        ObjectType::Schema | ObjectType::Role => parser.name().map(ObjectName::from),
        ObjectType::Type | ObjectType::Domain => parser.type_name().map(|ty| {
            // The type of arrays has a name of its own.
            let mut name = ty.name;
            name.0
                .iter_mut()
                .last()
                .filter(|_| ty.is_array)
                .into_iter()
                .for_each(|last| last.name.insert(0, '_'));
            name
        }),
        _ => parser.qualified_name(),
    }
}

/// What follows DROP.
pub(super) fn drop(parser: &mut Parser<'_>) -> Parsed<DropObjects> {
    let kind = object_type(parser)?;
    // Dropping an index never keeps others from the table.
    _ = kind == ObjectType::Relation(ObjectKind::Index) && parser.take("concurrently");
    let if_exists = parser.take("if exists");
    let names = parser.list(|parser| object_name(parser, kind))?;
    Ok(DropObjects { kind, if_exists, names, cascade: parser.cascades() })
}

/// What follows COMMENT ON.
pub(super) fn comment(parser: &mut Parser<'_>) -> Parsed<Statement> {
    let parts = ["constraint", "trigger", "policy"].map(|kind| (kind, kind));
    let object = if let Some(kind) = parser.choice(&parts) {
        let name = parser.plain_name()?;
        parser.expect("on")?;
        let of_domain = kind == "constraint" && parser.is_name(1) && parser.take("domain");
        let table = parser.qualified_name()?;
        match kind {
            "trigger" => Commented::Trigger { name, table },
            "policy" => Commented::Policy { name, table },
            _ => Commented::Constraint { name, of_domain, owner: table },
        }
    } else {
        let kind = parser.choice(&[("column", ObjectType::Column), ("role", ObjectType::Role)]);
        let kind = kind.map_or_else(|| object_type(parser), Ok)?;
        Commented::Named(kind, object_name(parser, kind)?)
    };
    Ok(Statement::Comment { object, text: parser.comment_text()? })
}

/// What follows CREATE or ALTER, for a schema.
pub(super) fn schema(parser: &mut Parser<'_>, verb: Verb) -> Parsed<Statement> {
    parser.expect("schema")?;
    if verb == Verb::Alter {
        let name: Ident = parser.name()?;
        return match parser.clause("rename to")? {
            true => Ok(Statement::RenameSchema { name, to: parser.name()? }),
            false => change_owner(parser, OwnedObject::Schema(name.name)),
        };
    }
    let if_not_exists = parser.if_not_exists()?;
    let name = (!parser.is("authorization")).then(|| parser.plain_name()).transpose()?;
    let owner = parser.after("authorization", role_name)?;
    let (start, mut elements) = (parser.span(), Vec::new());
    while parser.is("create") || parser.is("grant") {
        if parser.is("create schema") {
            parser.advance();
            return Err(parser.unexpected());
        }
        elements.push(parser.nested(Level::Query, statement::parse)?);
    }
    if if_not_exists && !elements.is_empty() {
        let message = "CREATE SCHEMA IF NOT EXISTS cannot include schema elements";
        return Err(start.locate(Report::new(SqlState::FEATURE_NOT_SUPPORTED, message)));
    }
    Ok(Statement::CreateSchema(CreateSchema { if_not_exists, name, owner, elements }))
}
