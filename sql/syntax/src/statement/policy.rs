//! Row security: CREATE, ALTER and DROP POLICY.

use common::sqlstate::SqlState;
use sqlparser::ast::{Expr, ObjectName};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::Token;

use crate::errors::refusal;
use crate::ident::ident_name;
use crate::statement::role::{RoleName, role_name};
use crate::tokens::accepts;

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

type Parsed<T> = Result<T, ParserError>;

/// Whether the first two words of a statement, in upper case, begin one of these.
pub(crate) fn begins(first: &str, second: &str) -> bool {
    matches!(first, "CREATE" | "ALTER" | "DROP") && second == "POLICY"
}

/// Parses it.
pub(crate) fn parse(parser: &mut Parser<'_>) -> Parsed<PolicyStatement> {
    let verb = parser.expect_one_of_keywords(&[Keyword::CREATE, Keyword::ALTER, Keyword::DROP])?;
    accepts(parser, "policy");
    let if_exists = verb == Keyword::DROP && parser.parse_keywords(&[Keyword::IF, Keyword::EXISTS]);
    let name = ident_name(&parser.parse_identifier()?);
    parser.expect_keyword(Keyword::ON)?;
    let table = parser.parse_object_name(false)?;
    if verb == Keyword::DROP {
        let _ = parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]);
        return Ok(PolicyStatement::Drop { if_exists, name, table });
    }
    if verb == Keyword::ALTER {
        if parser.parse_keywords(&[Keyword::RENAME, Keyword::TO]) {
            return Ok(PolicyStatement::Rename {
                name,
                table,
                to: ident_name(&parser.parse_identifier()?),
            });
        }
        return Ok(PolicyStatement::Alter { name, table, clauses: clauses(parser)? });
    }
    let is_permissive = if parser.parse_keyword(Keyword::AS) {
        let token = parser.peek_token();
        match ident_name(&parser.parse_identifier()?).as_str() {
            "permissive" => true,
            "restrictive" => false,
            other => {
                return Err(refusal(
                    SqlState::SYNTAX_ERROR,
                    &format!("unrecognized row security option \"{other}\""),
                    &token,
                ));
            }
        }
    } else {
        true
    };
    let command = if parser.parse_keyword(Keyword::FOR) {
        let commands =
            [Keyword::ALL, Keyword::SELECT, Keyword::INSERT, Keyword::UPDATE, Keyword::DELETE];
        match parser.expect_one_of_keywords(&commands)? {
            Keyword::SELECT => 'r',
            Keyword::INSERT => 'a',
            Keyword::UPDATE => 'w',
            Keyword::DELETE => 'd',
            _ => '*',
        }
    } else {
        '*'
    };
    Ok(PolicyStatement::Create { name, table, is_permissive, command, clauses: clauses(parser)? })
}

fn clauses(parser: &mut Parser<'_>) -> Parsed<PolicyClauses> {
    let mut clauses = PolicyClauses::default();
    if parser.parse_keyword(Keyword::TO) {
        clauses.roles = Some(parser.parse_comma_separated(role_name)?);
    }
    if parser.parse_keyword(Keyword::USING) {
        clauses.using = Some(Box::new(condition(parser)?));
    }
    if parser.parse_keywords(&[Keyword::WITH, Keyword::CHECK]) {
        clauses.check = Some(Box::new(condition(parser)?));
    }
    Ok(clauses)
}

fn condition(parser: &mut Parser<'_>) -> Parsed<Expr> {
    parser.expect_token(&Token::LParen)?;
    let condition = parser.parse_expr()?;
    parser.expect_token(&Token::RParen)?;
    Ok(condition)
}
