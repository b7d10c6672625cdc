//! Names of objects as SQL text (quoting and splitting), and the positions of errors in routines.

use catalog::state::CatalogState;
use common::collations::Collation;
use common::error::Report;
use common::sqlstate::SqlState;
use common::tasks::interrupt;
use syntax::ast::ObjectName;
use types::text::quoting::quote_ident;

/// The schema, if given, and the name. A leading database name is dropped.
pub fn split_name(name: &ObjectName) -> Result<(Option<String>, String), Report> {
    let mut parts = name.parts();
    match (parts.pop(), parts.pop()) {
        (Some(last), schema) if parts.len() <= 1 => Ok((schema, last)),
        _ => Err(Report::new(
            SqlState::SYNTAX_ERROR,
            format!("improper qualified name (too many dotted names): {}", name.dotted()),
        )),
    }
}

/// `schema.name`, each quoted as it must be.
pub fn qualified(schema: &str, name: &str) -> String {
    format!("{}.{}", quote_ident(schema), quote_ident(name))
}

/// The parts of a dotted name: quoted ones as they are, others in lower case.
pub fn split(text: &str) -> Result<Vec<String>, Report> {
    let invalid = || Report::new(SqlState::INVALID_NAME, "invalid name syntax");
    let _reserved = types::size::reserve_array(text.matches('.').count(), text.len())?;
    let mut parts = Vec::new();
    let mut rest = text.trim();
    loop {
        interrupt::tick();
        let mut part = String::new();
        if let Some(mut quoted) = rest.strip_prefix('"') {
            loop {
                let (before, after) = quoted.split_once('"').ok_or_else(invalid)?;
                part.push_str(before);
                match after.strip_prefix('"') {
                    Some(more) => {
                        part.push('"');
                        quoted = more;
                    }
                    None => break rest = after,
                }
            }
        } else {
            let end = rest.find(['.', ' ', '"']).unwrap_or(rest.len());
            part = rest[..end].to_ascii_lowercase();
            rest = &rest[end..];
        }
        if part.is_empty() {
            return Err(invalid());
        }
        parts.push(part);
        rest = rest.trim_start();
        if rest.is_empty() {
            return Ok(parts);
        }
        rest = rest.strip_prefix('.').ok_or_else(invalid)?.trim_start();
    }
}

/// Makes the position of an error in a routine's body relative to the whole statement; no position
/// if that does not contain the body verbatim.
pub fn in_statement(mut error: Report, body: &str, source: &str) -> Report {
    let before = source.find(body).map(|at| source[..at].chars().count());
    let index = before.and_then(|before| u32::try_from(before).ok());
    error.position = error.position.zip(index).map(|(position, before)| position + before);
    error
}

/// The name of a collation that every session reads alike.
pub fn collation_name(state: &CatalogState, collation: Collation) -> ObjectName {
    let collation = collation.definition();
    let schema = state.schema(collation.schema).map_or("pg_catalog", |schema| &schema.name);
    ObjectName::new([schema, &collation.name])
}

/// PostgreSQL's limit for a name, in bytes.
const NAME_BYTES_MAX: usize = 63;

/// `table_columns_label`, the longer of the first two truncated until it fits.
pub fn generated_name(table: &str, columns: &str, label: &str) -> String {
    let (mut table, mut columns) = (table.to_owned(), columns.to_owned());
    let lines = if columns.is_empty() { 1 } else { 2 };
    while table.len() + columns.len() + label.len() + lines > NAME_BYTES_MAX {
        let longer = if table.len() > columns.len() { &mut table } else { &mut columns };
        if longer.pop().is_none() {
            break;
        }
    }
    if lines == 1 { format!("{table}_{label}") } else { format!("{table}_{columns}_{label}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted_and_split() {
        assert_eq!(quote_ident("a_1"), "a_1");
        assert_eq!(quote_ident("select"), "\"select\"");
        assert_eq!(quote_ident("A\"b"), "\"A\"\"b\"");
        assert_eq!(quote_ident("1a"), "\"1a\"");
        assert_eq!(split("Public . \"A\"\"b\"").unwrap(), ["public", "A\"b"]);
        assert!(split("a.").is_err() && split("\"a").is_err() && split("").is_err());
    }
}
