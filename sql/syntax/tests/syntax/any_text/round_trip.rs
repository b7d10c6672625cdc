//! What must hold for any input. The target in `fuzz/` calls it too.

use syntax::parse::{parse_statements, parse_stored_query};
use syntax::statement::Statement;

/// Whether the input is SQL. Panics if a query in it changes by being printed and parsed.
pub(crate) fn statements(input: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(input) else { return false };
    let Ok(parsed) = parse_statements(text) else { return false };
    for statement in &parsed {
        if let Statement::Query(query) = &*statement.tree {
            let printed = query.to_string();
            let again =
                parse_stored_query(&printed).unwrap_or_else(|error| panic!("{printed}: {error}"));
            assert!(again == **query, "{text}\nis printed as {printed}\nwhich is read as {again}");
        }
    }
    true
}
