//! The functions on which PostgreSQL builds system views. Here they read the views, and so show a
//! role exactly what those do.

use common::columns::cell;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::Scalar;
use functions::{StatisticsColumn, statistics_columns};
use schema::built_in::definitions::{self, SystemRelation};

use crate::context::SystemContext;
use crate::provider::rows_for_function;

/// Answers a function, if it is one of these.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &[Datum],
) -> Option<Result<Datum, Report>> {
    Some(match name {
        "pg_available_extensions" => all_rows(system, name, Some("installed_version")),
        "pg_available_extension_versions" => all_rows(system, name, Some("installed")),
        "pg_timezone_abbrevs" | "pg_timezone_names" => all_rows(system, name, None),
        "pg_cursor" => all_rows(system, "pg_cursors", None),
        "pg_lock_status" => all_rows(system, "pg_locks", None),
        "pg_prepared_statement" => all_rows(system, "pg_prepared_statements", None),
        _ => statistic(system, statistics_columns(name)?, args.first()?),
    })
}

/// The values of all rows, one after the other.
fn all_rows(system: &SystemContext, name: &str, omitted: Option<&str>) -> Result<Datum, Report> {
    let view = view(name)?;
    let (rows, mut values) = (rows_for_function(system, view)?, Vec::new());
    for row in 0..rows.batch.num_rows() {
        let columns = view.columns.iter().zip(rows.batch.columns());
        for (column, array) in columns.filter(|(column, _)| Some(column.name) != omitted) {
            values.push(cell(array, row, column.ty).map_err(|error| error.report())?);
        }
    }
    Ok(Datum::Array(values.into_iter().collect()))
}

/// As in PostgreSQL, a counter is 0 where nothing has been counted, also for an unknown object.
fn statistic(
    system: &SystemContext,
    columns: &[StatisticsColumn],
    object: &Datum,
) -> Result<Datum, Report> {
    let mut absent = Datum::Null;
    for ((name, key), column) in columns {
        let view = view(name)?;
        let position = |name: &str| {
            let found = view.columns.iter().position(|column| column.name == name);
            found.ok_or_else(|| Report::internal(format!("{} has no column {name}", view.name)))
        };
        let (rows, at) = (rows_for_function(system, view)?, position(column)?);
        let ty = view.columns[at].ty;
        for row in rows.find(position(key)?, object) {
            let value = cell(rows.batch.column(at), row as usize, ty).map_err(|e| e.report())?;
            if !value.is_null() {
                return Ok(value);
            }
        }
        absent = match ty.scalar {
            Scalar::Int8 => Datum::Int8(0),
            Scalar::Int4 => Datum::Int4(0),
            _ => Datum::Null,
        };
    }
    Ok(absent)
}

fn view(name: &str) -> Result<&'static SystemRelation, Report> {
    definitions::named("pg_catalog", name)
        .ok_or_else(|| Report::internal(format!("there is no view {name}")))
}
