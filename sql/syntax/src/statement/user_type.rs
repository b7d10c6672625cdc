//! CREATE and ALTER of types, domains and collations.

use crate::ast::{Ident, ObjectName, TypedColumn};
use crate::clause::options::{Parameter, parameters};
use crate::parser::{Parsed, Parser};
use crate::statement::role::{OwnedObject, change_owner};
use crate::statement::{Statement, Verb, unsupported};
use crate::table::constraint::{Constraint, table_constraint};
use crate::table::create::{ColumnDefinition, column_of_type};

/// What a domain's conditions call the value.
pub const VALUE: &str = "value";

/// A statement about a type, a domain or a collation.
#[derive(Clone, PartialEq, Debug)]
pub struct TypeStatement {
    pub name: ObjectName,
    pub action: TypeAction,
}

impl TypeStatement {
    /// Its command tag.
    pub fn tag(&self) -> &'static str {
        match self.action {
            TypeAction::CreateEnum(_)
            | TypeAction::CreateComposite(_)
            | TypeAction::CreateRange(_) => "CREATE TYPE",
            TypeAction::CreateDomain(_) => "CREATE DOMAIN",
            TypeAction::CreateCollation { .. } => "CREATE COLLATION",
            TypeAction::AlterDomain(_) => "ALTER DOMAIN",
            _ => "ALTER TYPE",
        }
    }
}

/// What it does.
#[derive(Clone, PartialEq, Debug)]
pub enum TypeAction {
    CreateEnum(Vec<String>),
    CreateComposite(Vec<TypedColumn>),
    CreateRange(Vec<Parameter>),
    /// As a column of the name [`VALUE`].
    CreateDomain(ColumnDefinition),
    CreateCollation {
        if_not_exists: bool,
        definition: CollationDefinition,
    },
    Rename(Ident),
    /// Of a type or a domain.
    SetSchema(Ident),
    /// With the label that it goes before (`true`) or after.
    AddLabel {
        if_not_exists: bool,
        label: String,
        neighbour: Option<(bool, String)>,
    },
    RenameLabel {
        from: String,
        to: String,
    },
    /// Each with whether tables of the type change with it (CASCADE).
    AlterAttributes(Vec<(AttributeChange, bool)>),
    AlterDomain(DomainChange),
}

/// What a collation is made of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CollationDefinition {
    From(ObjectName),
    Options(Vec<Parameter>),
}

/// A change of a type's columns.
#[derive(Clone, PartialEq, Debug)]
pub enum AttributeChange {
    Add(TypedColumn),
    Drop { name: Ident, if_exists: bool },
    SetType(TypedColumn),
    Rename { name: Ident, to: Ident },
}

/// What ALTER DOMAIN does.
#[derive(Clone, PartialEq, Debug)]
pub enum DomainChange {
    SetDefault(Option<crate::ast::Expr>),
    SetNotNull(bool),
    AddConstraint(Constraint),
    DropConstraint { name: Ident, if_exists: bool },
    RenameConstraint { from: Ident, to: Ident },
    ValidateConstraint(Ident),
    Rename(Ident),
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<Statement> {
    let kind = parser.one_of(&["type", "domain", "collation"].map(|kind| (kind, kind)))?;
    let if_not_exists = (verb, kind) == (Verb::Create, "collation") && parser.if_not_exists()?;
    let name = parser.qualified_name()?;
    let action = match (verb, kind) {
        (Verb::Create, "type") if parser.is_at_end() || parser.is("(") => {
            return Ok(unsupported(parser, "CREATE TYPE of a base type"));
        }
        (Verb::Create, "type") => create_type(parser)?,
        (Verb::Create, "domain") => {
            parser.take("as");
            TypeAction::CreateDomain(column_of_type(parser, Ident::new(VALUE))?)
        }
        (Verb::Create, _) => {
            let definition = match parser.after("from", Parser::qualified_name)? {
                Some(other) => CollationDefinition::From(other),
                None => CollationDefinition::Options(parameters(parser)?),
            };
            TypeAction::CreateCollation { if_not_exists, definition }
        }
        (_, "collation") if parser.is("owner") => {
            return change_owner(parser, OwnedObject::Collation(name));
        }
        (_, "collation") => return Ok(unsupported(parser, "ALTER COLLATION")),
        _ if parser.is("owner") => {
            return change_owner(parser, OwnedObject::Type { is_domain: kind == "domain", name });
        }
        _ if parser.take("set schema") => TypeAction::SetSchema(parser.name()?),
        (_, "domain") => TypeAction::AlterDomain(alter_domain(parser)?),
        _ => alter_type(parser)?,
    };
    Ok(Statement::Type(Box::new(TypeStatement { name, action })))
}

fn create_type(parser: &mut Parser<'_>) -> Parsed<TypeAction> {
    parser.expect("as")?;
    Ok(if parser.take("enum") {
        TypeAction::CreateEnum(parser.enclosed_items(Parser::string)?)
    } else if parser.take("range") {
        TypeAction::CreateRange(parameters(parser)?)
    } else {
        TypeAction::CreateComposite(parser.enclosed_items(Parser::typed_column)?)
    })
}

fn alter_type(parser: &mut Parser<'_>) -> Parsed<TypeAction> {
    Ok(if parser.take("rename to") {
        TypeAction::Rename(parser.name()?)
    } else if parser.take("rename value") {
        let from = parser.string()?;
        parser.expect("to")?;
        TypeAction::RenameLabel { from, to: parser.string()? }
    } else if parser.take("add value") {
        let (if_not_exists, label) = (parser.if_not_exists()?, parser.string()?);
        let neighbour = match parser.choice(&[("before", true), ("after", false)]) {
            Some(is_before) => Some((is_before, parser.string()?)),
            None => None,
        };
        TypeAction::AddLabel { if_not_exists, label, neighbour }
    } else {
        TypeAction::AlterAttributes(parser.list(|it| Ok((attribute_change(it)?, it.cascades())))?)
    })
}

fn attribute_change(parser: &mut Parser<'_>) -> Parsed<AttributeChange> {
    let verbs = ["add attribute", "drop attribute", "alter attribute", "rename attribute"];
    let verb = parser.one_of(&verbs.map(|verb| (verb, verb)))?;
    let if_exists = verb == "drop attribute" && parser.take("if exists");
    let name = parser.name()?;
    let typed = |parser: &mut Parser<'_>, name: Ident| {
        let ty = parser.type_name()?;
        let collation = parser.after("collate", Parser::qualified_name);
        collation.map(|collation| TypedColumn { name, ty, collation })
    };
    Ok(match verb {
        "add attribute" => AttributeChange::Add(typed(parser, name)?),
        "drop attribute" => AttributeChange::Drop { name, if_exists },
        "alter attribute" => {
            parser.one_of(&[("type", ()), ("set data type", ())])?;
            AttributeChange::SetType(typed(parser, name)?)
        }
        _ => {
            parser.expect("to")?;
            AttributeChange::Rename { name, to: parser.name()? }
        }
    })
}

fn alter_domain(parser: &mut Parser<'_>) -> Parsed<DomainChange> {
    let actions = [
        "set default",
        "drop default",
        "set not null",
        "drop not null",
        "add",
        "drop constraint",
        "rename constraint",
        "validate constraint",
        "rename to",
    ];
    Ok(match parser.one_of(&actions.map(|action| (action, action)))? {
        "set default" => DomainChange::SetDefault(Some(parser.expression()?)),
        "drop default" => DomainChange::SetDefault(None),
        "set not null" => DomainChange::SetNotNull(true),
        "drop not null" => DomainChange::SetNotNull(false),
        "add" => DomainChange::AddConstraint(table_constraint(parser)?),
        "drop constraint" => {
            let (if_exists, name) = (parser.take("if exists"), parser.name()?);
            parser.cascades();
            DomainChange::DropConstraint { name, if_exists }
        }
        "rename constraint" => {
            let from = parser.name()?;
            parser.expect("to")?;
            DomainChange::RenameConstraint { from, to: parser.name()? }
        }
        "validate constraint" => DomainChange::ValidateConstraint(parser.name()?),
        _ => DomainChange::Rename(parser.name()?),
    })
}
