//! Differential testing: tens of thousands of statements that PostgreSQL 15 and Partita must answer
//! alike.
//!
//! - [`statement`]: a statement, how it is sent, and the feature that it counts for.
//! - [`random`], [`values`], [`argument`]: choices that follow from a seed; values of each type;
//!   the forms that a value takes in a statement.
//! - [`signatures`]: the functions, operators, casts and aggregates of PostgreSQL's own catalogs.
//! - [`generate`]: the statements, by kinds: calls, casts, aggregates, templates, queries, errors.
//! - [`pipeline`]: sends many statements at once and keeps everything that comes back.
//! - [`known`], [`tolerance`]: the accepted differences, and how far results may deviate.
//!   [`report`]: the table of docs/reference/compatibility.md.
//!
//! The data lie in `tests/sql/differential/`: `functions.txt` (what is called, by section of the
//! manual), `values.txt`, `arguments.txt`, `tables.sql`, `known.txt`.

pub mod argument;
pub mod generate;
pub mod known;
pub mod pipeline;
pub mod random;
pub mod report;
pub mod signatures;
pub mod statement;
pub mod tolerance;
pub mod values;

/// The text of a file of `tests/sql/differential/`.
pub fn data(name: &str) -> String {
    let path = crate::crate_directory().join("sql/differential").join(name);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The words of a file of headings in square brackets, by heading, in the file's order. `#` begins
/// a comment.
fn sections(text: &str) -> Vec<(String, Vec<&str>)> {
    let mut sections: Vec<(String, Vec<&str>)> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line
            .strip_prefix('[')
            .filter(|_| sections.is_empty() || is_heading(line))
            .and_then(|rest| rest.strip_suffix(']'))
        {
            Some(heading) => sections.push((heading.to_owned(), Vec::new())),
            None => sections
                .last_mut()
                .unwrap_or_else(|| panic!("a line before any heading: {line}"))
                .1
                .push(line),
        }
    }
    sections
}

/// A heading begins with a letter, a quote or a section's number, and holds no comma: values do not
/// look like that.
fn is_heading(line: &str) -> bool {
    let inner = line.trim_start_matches('[').trim_end_matches(']');
    let first = inner.chars().next().unwrap_or(' ');
    !inner.contains(',') && (first.is_alphabetic() || first == '"' || inner.starts_with("9."))
}
