//! Identifiers and dotted names: case folding, and the marker of `ONLY`.

use common::error::Report;
use common::sqlstate::SqlState;
use sqlparser::ast::ObjectName;
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::Parser;

/// An identifier as PostgreSQL folds it: lower case unless quoted, 63 bytes at most.
pub fn ident_name(ident: &sqlparser::ast::Ident) -> String {
    const NAME_BYTES_MAX: usize = 63;
    let mut name = if ident.quote_style.is_some() {
        ident.value.clone()
    } else {
        ident.value.to_ascii_lowercase()
    };
    if name.len() > NAME_BYTES_MAX {
        let end = (0..=NAME_BYTES_MAX).rev().find(|&at| name.is_char_boundary(at)).unwrap_or(0);
        name.truncate(end);
    }
    name
}

/// The folded parts of a dotted name, without ONLY.
pub fn name_parts(name: &ObjectName) -> Result<Vec<String>, Report> {
    let part = |part: &sqlparser::ast::ObjectNamePart| match part.as_ident() {
        Some(ident) => Ok(ident_name(ident)),
        None => Err(Report::unsupported(format!("the name {name}"))),
    };
    name.0.iter().skip(usize::from(is_only(name))).map(part).collect()
}

/// The first part of a name that stands for one table alone: no schema has this name.
pub const ONLY: &str = "\u{1}only";

/// Whether a name was preceded by ONLY.
pub fn is_only(name: &ObjectName) -> bool {
    name.0.first().and_then(|part| part.as_ident()).is_some_and(|first| first.value == ONLY)
}

/// A name without ONLY.
pub fn without_only(name: &ObjectName) -> ObjectName {
    ObjectName(name.0.iter().skip(usize::from(is_only(name))).cloned().collect())
}

/// Functions that SQL writes without parentheses.
pub fn is_bare_function(name: &str) -> bool {
    matches!(
        name,
        "current_date"
            | "current_time"
            | "current_timestamp"
            | "localtime"
            | "localtimestamp"
            | "current_user"
            | "session_user"
            | "current_role"
            | "current_catalog"
            | "current_schema"
            | "user"
    )
}

/// Parses the dotted name in a value such as `'public.t'::regclass`. This is the input syntax of a
/// type, not SQL, so no word is reserved.
pub fn parse_name(text: &str) -> Result<ObjectName, Report> {
    let name = Parser::new(&PostgreSqlDialect {})
        .try_with_sql(text)
        .and_then(|mut parser| parser.parse_object_name(false));
    name.map_err(|_| Report::new(SqlState::INVALID_NAME, "invalid name syntax"))
}
