//! CREATE, ALTER, DROP and COMMENT ON STATISTICS.

use crate::ast::{Expr, Ident, ObjectName};
use crate::clause::role_name::{RoleName, role_name};
use crate::parser::{Parsed, Parser};
use crate::statement::Verb;

/// A statement about extended statistics.
#[derive(Clone, PartialEq, Debug)]
pub enum StatisticsStatement {
    Create {
        if_not_exists: bool,
        name: ObjectName,
        /// Empty: all.
        kinds: Vec<Ident>,
        columns: Vec<Expr>,
        table: ObjectName,
    },
    Drop {
        if_exists: bool,
        names: Vec<ObjectName>,
    },
    Rename {
        name: ObjectName,
        to: Ident,
    },
    SetSchema {
        name: ObjectName,
        schema: Ident,
    },
    SetOwner {
        name: ObjectName,
        to: RoleName,
    },

    SetTarget {
        name: ObjectName,
        target: i32,
    },
    Comment {
        name: ObjectName,
        text: Option<String>,
    },
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<StatisticsStatement> {
    parser.expect("statistics")?;
    if verb == Verb::Drop {
        let (if_exists, names) = (parser.take("if exists"), parser.list(Parser::qualified_name)?);
        parser.cascades();
        return Ok(StatisticsStatement::Drop { if_exists, names });
    }
    let if_not_exists = verb == Verb::Create && parser.if_not_exists()?;
    let name = parser.qualified_name()?;
    Ok(match verb {
        Verb::Create => {
            let kinds = parser.optional_list(Parser::name)?;
            parser.expect("on")?;
            let columns = parser.list(Parser::key_expression)?;
            parser.expect("from")?;
            let table = parser.qualified_name()?;
            StatisticsStatement::Create { if_not_exists, name, kinds, columns, table }
        }
        Verb::Comment => StatisticsStatement::Comment { name, text: parser.comment_text()? },
        _ if parser.clause("rename to")? => {
            StatisticsStatement::Rename { name, to: parser.name()? }
        }
        _ if parser.clause("owner to")? => {
            StatisticsStatement::SetOwner { name, to: role_name(parser)? }
        }

        _ if parser.one_of(&[("set schema", true), ("set statistics", false)])? => {
            StatisticsStatement::SetSchema { name, schema: parser.name()? }
        }
        _ => StatisticsStatement::SetTarget { name, target: parser.integer()? },
    })
}
