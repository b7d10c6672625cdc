//! The name of a role.

use common::error::Report;
use common::sqlstate::SqlState;

use crate::parser::{Parsed, Parser, error_at};
use crate::position::Span;

/// A role as statements name it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoleName {
    Named(String),
    /// CURRENT_USER and CURRENT_ROLE.
    Current,
    Session,
    /// Everybody.
    Public,
}

/// A role, which a keyword may stand for.
pub(crate) fn role_name(parser: &mut Parser<'_>) -> Parsed<RoleName> {
    if parser.take("current_user") || parser.take("current_role") {
        return Ok(RoleName::Current);
    }
    if parser.take("session_user") {
        return Ok(RoleName::Session);
    }
    let word = parser.unreserved()?;
    match word.name.as_str() {
        "public" => Ok(RoleName::Public),
        "none" => Err(reserved("none", word.span)),
        _ => Ok(RoleName::Named(word.name)),
    }
}

pub(crate) fn reserved(name: &str, at: Span) -> Report {
    error_at(SqlState::RESERVED_NAME, format!("role name \"{name}\" is reserved"), at)
}
