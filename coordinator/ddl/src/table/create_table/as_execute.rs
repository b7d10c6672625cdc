//! CREATE TABLE … AS EXECUTE: replaces the EXECUTE with the prepared query and the values of its
//! parameters.

use binder::expr::type_name::name_of;
use common::error::Report;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use syntax::ast::{Expr, Kind, Query, visit};
use syntax::clause::execute::Execute;
use syntax::statement::Statement;

/// The statement with the query that it names; `None` when it has one of its own.
pub(super) fn resolved(
    session: &SessionState,
    Execute { name, arguments }: &Execute,
) -> Result<Query, Report> {
    let missing = || {
        Report::new(
            SqlState::INVALID_SQL_STATEMENT_NAME,
            format!("prepared statement \"{name}\" does not exist"),
        )
    };
    let prepared = session.prepared.get(name).ok_or_else(missing)?;
    let query = match &*prepared.statement.tree {
        Statement::Query(query) if !query.is_dml() => query,
        _ => return Err(no_query()),
    };
    let types = &prepared.bound.parameters;
    if types.len() != arguments.len() {
        let message = format!("wrong number of parameters for prepared statement \"{name}\"");
        let detail = format!("Expected {} parameters but got {}.", types.len(), arguments.len());
        return Err(Report::new(SqlState::SYNTAX_ERROR, message).with_detail(detail));
    }
    let values =
        arguments.iter().zip(types).map(|(value, ty)| Ok(value.clone().cast(name_of(*ty)?)));
    let (values, mut query) = (values.collect::<Result<Vec<Expr>, Report>>()?, Query::clone(query));
    visit::change(&mut query, |part| {
        if let Kind::Parameter(number) = part.kind
            && let Some(value) = values.get(number.wrapping_sub(1))
        {
            *part = value.clone();
        }
    });
    Ok(query)
}

fn no_query() -> Report {
    Report::new(SqlState::WRONG_OBJECT_TYPE, "prepared statement is not a SELECT")
}
