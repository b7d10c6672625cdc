//! EXPLAIN, prepared statements, DISCARD, notifications and LOCK.

use std::sync::Arc;

use crate::ast::RelationName;
use crate::clause::execute::execute;
use crate::clause::options::{bare_options, command_options};
use crate::parser::{Parsed, Parser};
use crate::statement::{self, Statement};

/// What DISCARD discards.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Discard {
    All,
    Plans,
    Sequences,
    Temporary,
}

/// LOCK TABLE.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lock {
    pub tables: Vec<RelationName>,
    pub mode: TableLockMode,
    pub nowait: bool,
}

/// The mode of LOCK TABLE.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableLockMode {
    AccessShare,
    RowShare,
    RowExclusive,
    ShareUpdateExclusive,
    Share,
    ShareRowExclusive,
    Exclusive,
    AccessExclusive,
}

impl Discard {
    /// The command tag.
    pub const fn tag(self) -> &'static str {
        match self {
            Self::All => "DISCARD ALL",
            Self::Plans => "DISCARD PLANS",
            Self::Sequences => "DISCARD SEQUENCES",
            Self::Temporary => "DISCARD TEMP",
        }
    }
}

pub(super) fn parse(parser: &mut Parser<'_>) -> Parsed<Statement> {
    if parser.is("execute") {
        return execute(parser).map(Statement::Execute);
    }
    let name_unless =
        |parser: &mut Parser<'_>, all| (!parser.take(all)).then(|| parser.plain_name()).transpose();
    Ok(match parser.label()?.name.as_str() {
        "explain" => explain(parser)?,
        "prepare" => {
            let (name, types) = (parser.plain_name()?, parser.optional_list(Parser::type_name)?);
            parser.expect("as")?;
            Statement::Prepare { name, types, query: Box::new(parser.query_or_dml()?) }
        }
        "deallocate" => {
            _ = !parser.ends_after(1) && parser.take("prepare");
            Statement::Deallocate(name_unless(parser, "all")?)
        }
        "discard" => Statement::Discard(parser.one_of(&[
            ("all", Discard::All),
            ("plans", Discard::Plans),
            ("sequences", Discard::Sequences),
            ("temp", Discard::Temporary),
            ("temporary", Discard::Temporary),
        ])?),
        "listen" => Statement::Listen(parser.plain_name()?),
        "unlisten" => Statement::Unlisten(name_unless(parser, "*")?),
        "notify" => {
            let channel = parser.plain_name()?;
            let payload = parser.after(",", Parser::string)?.unwrap_or_default();
            Statement::Notify { channel, payload }
        }
        _ => Statement::Lock(lock(parser)?),
    })
}

fn explain(parser: &mut Parser<'_>) -> Parsed<Statement> {
    let options = match parser.is("(") && parser.text(1) != "(" && !parser.begins_query(1) {
        true => command_options(parser)?,
        false => bare_options(parser, &["analyze", "verbose"]),
    };
    let is_explainable = parser.begins_query(0)
        || matches!(parser.text(0), "(" | "insert" | "update" | "delete" | "merge" | "values")
        || matches!(parser.text(0), "declare" | "create" | "refresh" | "execute");
    if !is_explainable {
        return Err(parser.unexpected());
    }
    Ok(Statement::Explain { options, statement: Arc::new(statement::parse(parser)?) })
}

fn lock(parser: &mut Parser<'_>) -> Parsed<Lock> {
    parser.take("table");
    let tables = parser.list(Parser::relation_name)?;
    let mode = parser.after("in", |parser| {
        parser.one_of(&[
            ("access share mode", TableLockMode::AccessShare),
            ("row share mode", TableLockMode::RowShare),
            ("row exclusive mode", TableLockMode::RowExclusive),
            ("share update exclusive mode", TableLockMode::ShareUpdateExclusive),
            ("share mode", TableLockMode::Share),
            ("share row exclusive mode", TableLockMode::ShareRowExclusive),
            ("exclusive mode", TableLockMode::Exclusive),
            ("access exclusive mode", TableLockMode::AccessExclusive),
        ])
    })?;
    let mode = mode.unwrap_or(TableLockMode::AccessExclusive);
    Ok(Lock { tables, mode, nowait: parser.take("nowait") })
}
