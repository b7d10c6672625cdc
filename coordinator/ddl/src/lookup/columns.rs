//! Column names, their indexes in a table, and attribute numbers.

use catalog::objects::Table;
use common::error::Report;
use common::sqlstate::SqlState;
use syntax::ast::Ident;

pub(crate) fn column_index(table: &Table, name: &str) -> Result<usize, Report> {
    table
        .columns
        .iter()
        .position(|c| c.name == name && !c.dropped && !c.hidden)
        .ok_or_else(|| missing_column(table, name))
}

fn missing_column(table: &Table, name: &str) -> Report {
    Report::new(
        SqlState::UNDEFINED_COLUMN,
        format!("column \"{name}\" of relation \"{}\" does not exist", table.name),
    )
}

/// Refuses a relation or a row type that would get so many columns, dropped ones included.
pub(crate) fn check_column_count(count: usize) -> Result<(), Report> {
    const COLUMNS_MAX: usize = 1_600;
    if count <= COLUMNS_MAX {
        return Ok(());
    }
    let message = format!("tables can have at most {COLUMNS_MAX} columns");
    Err(Report::new(SqlState::TOO_MANY_COLUMNS, message))
}

pub(crate) fn attnum(position: usize) -> Result<i16, Report> {
    i16::try_from(position + 1)
        .map_err(|_| Report::new(SqlState::TOO_MANY_COLUMNS, "too many columns"))
}

/// The names of identifiers.
pub(crate) fn folded_names(idents: &[Ident]) -> Vec<String> {
    idents.iter().map(|it| it.name.clone()).collect()
}
