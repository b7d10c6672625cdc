//! The functions on which PostgreSQL builds system views. Here they read the views, and so show a
//! role exactly what those do.

use std::sync::Arc;

use batch::system::SystemRows;
use catalog::objects::privileges::{ObjectClass, Privileges};
use common::columns::cell;
use common::composites::encode_record;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::types::Scalar;
use functions::{StatisticsColumn, ViewFunction, statistics_columns, view_function};
use schema::built_in::definitions::{self, SystemRelation};
use schema::privileges::{allowed, denied};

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
        "set_of_pg_stat_get_backend_idset" => backend_ids(system),
        _ if let Some(function) = view_function(name) => records(system, function, args.first()),
        _ => statistic(system, statistics_columns(name)?, args.first()),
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

/// The rows of a function, as records. An argument that is not NULL selects rows by their key.
fn records(
    system: &SystemContext,
    function: &ViewFunction,
    wanted: Option<&Datum>,
) -> Result<Datum, Report> {
    let views = function.views.iter().map(|name| ViewRows::read(system, name));
    let views = views.collect::<Result<Vec<_>, _>>()?;
    let key = function.key.map_or("", |(column, _)| column);
    // The pid -1 means all sessions too.
    let means_all = |value: &Datum| value.is_null() || *value == Datum::Int4(-1);
    let wanted = wanted.filter(|value| !function.is_set || !means_all(value));
    let rows = views.first().map(|first| first.matching(key, wanted)).transpose()?;
    let mut records = Vec::new();
    for row in rows.unwrap_or_default() {
        let own = views[0].value(row, key)?;
        let mut found = vec![(&views[0], row)];
        for other in &views[1..] {
            found.extend(other.matching(key, Some(&own))?.first().map(|row| (other, *row)));
        }
        records.push(record(function, |column| {
            let source = found.iter().find(|(view, _)| view.position(column).is_some());
            source.map_or(Ok(Datum::Null), |(view, row)| view.value(*row, column))
        })?);
    }
    if records.is_empty() && !function.is_set {
        records.push(record(function, |column| {
            Ok(if views.is_empty() { control_data(system, column) } else { Datum::Null })
        })?);
    }
    Ok(Datum::Array(records.into_iter().collect()))
}

fn record(
    function: &ViewFunction,
    value: impl Fn(&str) -> Result<Datum, Report>,
) -> Result<Datum, Report> {
    let columns = function.columns.iter().map(|it| Ok((it.ty, value(it.source)?)));
    let columns = columns.collect::<Result<Vec<_>, Report>>()?;
    encode_record(&columns).map(Datum::Bytea).map_err(|error| error.report())
}

/// A column of the functions `pg_control_…`. What describes only PostgreSQL's files is NULL.
fn control_data(system: &SystemContext, column: &str) -> Datum {
    match column {
        "system_identifier" => system.coordinator.as_ref().map_or(Datum::Null, |coordinator| {
            Datum::Int8(coordinator.cache.cluster().system_identifier())
        }),
        "timeline_id" | "prev_timeline_id" => Datum::Int4(1),
        "max_identifier_length" => Datum::Int4(64),
        "max_index_columns" => Datum::Int4(32),
        // Sizes in pages and positions in the log are given in these units.
        "database_block_size" | "wal_block_size" => Datum::Int4(8192),
        "bytes_per_wal_segment" => Datum::Int4(16 << 20),
        "end_of_backup_record_required" => Datum::Bool(false),
        _ => Datum::Null,
    }
}

fn backend_ids(system: &SystemContext) -> Result<Datum, Report> {
    let sessions = ViewRows::read(system, "pg_stat_activity")?;
    let pids = sessions.matching("", None)?.into_iter().map(|row| sessions.value(row, "pid"));
    Ok(Datum::Array(pids.collect::<Result<Vec<_>, _>>()?.into()))
}

/// As in PostgreSQL, a counter is 0 where nothing has been counted, also for an unknown object.
/// Those of sessions and functions are NULL then.
fn statistic(
    system: &SystemContext,
    columns: &[StatisticsColumn],
    object: Option<&Datum>,
) -> Result<Datum, Report> {
    let mut absent = Datum::Null;
    for ((name, key), column) in columns {
        let rows = ViewRows::read(system, name)?;
        for row in rows.matching(key, object)? {
            let value = rows.value(row, column)?;
            if !value.is_null() {
                return Ok(value);
            }
        }
        let at = rows.position(column).filter(|_| !matches!(*key, "pid" | "funcid"));
        absent = match at.map(|at| rows.view.columns[at].ty.scalar) {
            Some(Scalar::Int8) => Datum::Int8(0),
            Some(Scalar::Int4) => Datum::Int4(0),
            Some(Scalar::Float8) => Datum::Float8(0.0),
            _ => Datum::Null,
        };
    }
    Ok(absent)
}

/// A view with its rows.
struct ViewRows {
    view: &'static SystemRelation,
    rows: Arc<SystemRows>,
}

impl ViewRows {
    /// 42501 if the role may not read the view.
    fn read(system: &SystemContext, name: &str) -> Result<Self, Report> {
        let (view, select) = (view(name)?, Privileges::SELECT);
        let role = system.settings.role;
        if allowed(&system.catalog, role, ObjectClass::Table, view.oid, select).is_empty() {
            return Err(denied("view", name));
        }
        Ok(Self { view, rows: rows_for_function(system, view)? })
    }

    fn position(&self, column: &str) -> Option<usize> {
        self.view.columns.iter().position(|own| own.name == column)
    }

    /// NULL for a column that the view lacks.
    fn value(&self, row: usize, column: &str) -> Result<Datum, Report> {
        let Some(at) = self.position(column) else { return Ok(Datum::Null) };
        cell(self.rows.batch.column(at), row, self.view.columns[at].ty).map_err(|it| it.report())
    }

    /// The rows that have a value in a column; all rows if there is no value.
    fn matching(&self, column: &str, wanted: Option<&Datum>) -> Result<Vec<usize>, Report> {
        let (Some(at), Some(wanted)) = (self.position(column), wanted) else {
            return Ok((0..self.rows.batch.num_rows()).collect());
        };
        if matches!(wanted, Datum::Oid(_)) {
            return Ok(self.rows.find(at, wanted).map(|row| row as usize).collect());
        }
        let mut found = Vec::new();
        for row in 0..self.rows.batch.num_rows() {
            if self.value(row, column)? == *wanted {
                found.push(row);
            }
        }
        Ok(found)
    }
}

fn view(name: &str) -> Result<&'static SystemRelation, Report> {
    definitions::named("pg_catalog", name)
        .ok_or_else(|| Report::internal(format!("there is no view {name}")))
}
