//! The storage parameter `expire_at`.

use catalog::objects::{EXPIRE_AT, Table};
use common::error::Report;
use common::sqlstate::SqlState;
use common::types::Scalar;
use schema::storage_parameters::shown::is_temporary;

use crate::expression::built_in::over_row;
use crate::expression::stored_expression::as_sql;
use crate::lookup::context::DdlContext;

/// Checks a table's parameter, if it has one, and gives it the form that the catalog keeps.
pub(crate) fn settle(context: &DdlContext, table: &mut Table) -> Result<(), Report> {
    table.hints.expiry = None;
    let Some(given) = table.expiry() else { return Ok(()) };
    if table.materialized.is_some() || is_temporary(&context.state, table) {
        return Err(Report::unsupported("row expiry in a materialized view or a temporary table"));
    }
    let invalid = |detail: &str| {
        let message = format!("invalid value for option \"{EXPIRE_AT}\": {given}");
        Report::new(SqlState::INVALID_PARAMETER_VALUE, message).with_detail(detail)
    };
    let bound = syntax::parse::parse_client_expression(given)
        .and_then(|expr| over_row(context, table, (&expr, Scalar::Timestamptz.into()), EXPIRE_AT))
        .map_err(|cause| invalid(&cause.message))?;
    if bound.calls_routines {
        return Err(invalid("User-defined functions, operators and types are not allowed."));
    }
    // It would empty the table.
    if bound.columns.is_empty() {
        return Err(invalid("The expression must read a column of the row."));
    }
    table.options.retain(|(name, _)| name != EXPIRE_AT);
    table.options.push((EXPIRE_AT.to_owned(), as_sql(&bound.stored, &context.settings, true)));
    table.hints.expiry = Some(bound.stored);
    Ok(())
}
