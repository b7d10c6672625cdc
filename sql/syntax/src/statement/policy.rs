//! Row security: CREATE, ALTER and DROP POLICY.

use crate::ast::{Expr, ObjectName};
use crate::clause::role_name::RoleName;
use crate::clause::role_name::role_name;
use crate::parser::{Parsed, Parser, invalid};
use crate::statement::Verb;

/// What a policy says, as far as it was written.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct PolicyClauses {
    pub roles: Option<Vec<RoleName>>,
    pub using: Option<Box<Expr>>,
    pub check: Option<Box<Expr>>,
}

/// A statement about row security.
#[derive(Clone, PartialEq, Debug)]
pub enum PolicyStatement {
    Create {
        name: String,
        table: ObjectName,
        is_permissive: bool,
        command: char,
        clauses: PolicyClauses,
    },
    Alter {
        name: String,
        table: ObjectName,
        clauses: PolicyClauses,
    },
    Rename {
        name: String,
        table: ObjectName,
        to: String,
    },
    Drop {
        if_exists: bool,
        name: String,
        table: ObjectName,
    },
}

pub(super) fn parse(parser: &mut Parser<'_>, verb: Verb) -> Parsed<PolicyStatement> {
    const COMMANDS: [(&str, char); 5] =
        [("all", '*'), ("select", 'r'), ("insert", 'a'), ("update", 'w'), ("delete", 'd')];
    parser.expect("policy")?;
    let if_exists = verb == Verb::Drop && parser.take("if exists");
    let name = parser.plain_name()?;
    parser.expect("on")?;
    let table = parser.qualified_name()?;
    Ok(match verb {
        Verb::Drop => {
            parser.cascades();
            PolicyStatement::Drop { if_exists, name, table }
        }
        Verb::Alter if parser.clause("rename to")? => {
            PolicyStatement::Rename { name, table, to: parser.plain_name()? }
        }
        Verb::Alter => PolicyStatement::Alter { name, table, clauses: clauses(parser)? },
        _ => {
            let is_permissive = parser.after("as", is_permissive)?.unwrap_or(true);
            let command = parser.after("for", |parser| parser.one_of(&COMMANDS))?.unwrap_or('*');
            PolicyStatement::Create {
                name,
                table,
                is_permissive,
                command,
                clauses: clauses(parser)?,
            }
        }
    })
}

fn is_permissive(parser: &mut Parser<'_>) -> Parsed<bool> {
    let word = parser.name()?;
    match word.name.as_str() {
        "permissive" => Ok(true),
        "restrictive" => Ok(false),
        other => Err(invalid(format!("unrecognized row security option \"{other}\""), word.span)
            .with_hint("Only PERMISSIVE or RESTRICTIVE policies are supported currently.")),
    }
}

fn clauses(parser: &mut Parser<'_>) -> Parsed<PolicyClauses> {
    let condition = |parser: &mut Parser<'_>| parser.enclosed(Parser::expression).map(Box::new);
    Ok(PolicyClauses {
        roles: parser.after("to", |parser| parser.list(role_name))?,
        using: parser.after("using", condition)?,
        check: parser.after("with check", condition)?,
    })
}
