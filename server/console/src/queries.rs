//! The statements that the page may ask for, from `page/queries.sql`.

const ALL: &str = include_str!("../page/queries.sql");

/// The statement that gives the rows of that query as one JSON text.
pub(crate) fn named(name: &str) -> Option<String> {
    let (_, query) = ALL
        .split("\n-- name: ")
        .filter_map(|part| part.split_once('\n'))
        .find(|(known, _)| *known == name)?;
    Some(format!(
        "SELECT json_agg(console)::text FROM ({}) console",
        query.trim().trim_end_matches(';')
    ))
}
