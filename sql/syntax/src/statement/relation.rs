//! The rules of [`crate::table`] and [`crate::clause::sequence`] that choose between statements.

use crate::ast::{Body, Query, RelationName};
use crate::clause::object_kind::ObjectKind;
use crate::clause::sequence;
use crate::parser::{Parsed, Parser};
use crate::statement::{Statement, unsupported};
use crate::table::AlterTable;
use crate::table::alter::actions;
use crate::table::create::{CreateTable, TableContents, TableSource};

pub(super) fn create_sequence(parser: &mut Parser<'_>, temporary: bool) -> Parsed<Statement> {
    parser.expect("sequence")?;
    let (if_not_exists, name) = (parser.if_not_exists()?, parser.qualified_name()?);
    Ok(Statement::CreateSequence {
        temporary,
        if_not_exists,
        name,
        options: sequence::options(parser)?,
    })
}

/// What follows ALTER and the kind of relation.
pub(crate) fn alter(parser: &mut Parser<'_>, kind: ObjectKind) -> Parsed<Statement> {
    if parser.is("all in tablespace") {
        return Ok(unsupported(parser, &format!("ALTER {} ALL IN TABLESPACE", kind.keyword())));
    }
    let if_exists = parser.take("if exists");
    let RelationName { name, is_only: only } = match kind {
        ObjectKind::Table => parser.relation_name()?,
        _ => parser.qualified_name()?.into(),
    };
    if kind == ObjectKind::Sequence && !matches!(parser.text(0), "owner" | "rename" | "set") {
        if parser.is_at_end() {
            return Err(parser.unexpected());
        }
        return Ok(Statement::AlterSequence {
            if_exists,
            name,
            options: sequence::options(parser)?,
        });
    }
    let actions = actions(parser, kind)?;
    Ok(Statement::AlterTable(Box::new(AlterTable { kind, name, if_exists, only, actions })))
}

/// A query as a statement: with INTO in its first SELECT, it is a CREATE TABLE AS.
pub(crate) fn with_target(mut query: Query) -> Statement {
    let mut first = &mut query.body;
    while let Body::SetOperation { left, .. } = first {
        first = &mut left.body;
    }
    let target = if let Body::Select(select) = first { select.into.take() } else { None };
    let Some((persistence, name)) = target else { return Statement::Query(Box::new(query)) };
    let contents =
        Some(TableContents { source: TableSource::Query(Box::new(query)), with_data: true });
    Statement::CreateTable(Box::new(CreateTable {
        persistence,
        name,
        contents,
        ..CreateTable::default()
    }))
}
