//! RETURN, and rows as values.

use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::{Scalar, SqlType};
use executor::session::SessionState;
use functions::context::SessionSettings;
use plpgsql::tree::{Fragment, Query};
use types::value::{record_names, record_text};

use crate::conversion::convert;
use crate::evaluate::in_sql;
use crate::interpreter::Interpreter;

/// Rows that one call may return.
const ROWS_MAX: usize = 10_000_000;

/// A row with its columns' names and types as one value. What has one column is that column, unless
/// a row is wanted.
pub(super) fn row_value(
    columns: &[(String, SqlType)],
    row: Vec<Datum>,
    to: SqlType,
    settings: &SessionSettings,
    session: &SessionState,
) -> Result<Datum, Report> {
    let is_row = to.scalar.is_row() && !to.is_array;
    match (columns, is_row) {
        ([(_, ty)], false) => {
            convert(row.into_iter().next().unwrap_or(Datum::Null), *ty, to, settings, session)
        }
        ([(_, ty)], true) if ty.scalar.is_row() => {
            converted_row(row.first().unwrap_or(&Datum::Null), *ty, to, settings, session)
        }
        (_, true) => shaped(columns, row, to, settings, session),
        (_, false) => {
            let message =
                format!("return type mismatch in function declared to return {}", to.plain_name());
            let detail = "Final statement must return exactly one column.";
            Err(Report::new(SqlState::INVALID_FUNCTION_DEFINITION, message).with_detail(detail))
        }
    }
}

/// Columns as a row of a type.
fn shaped(
    columns: &[(String, SqlType)],
    row: Vec<Datum>,
    to: SqlType,
    settings: &SessionSettings,
    session: &SessionState,
) -> Result<Datum, Report> {
    let Scalar::Row(wanted) = to.scalar else {
        let named = columns.iter().zip(row).map(|((name, ty), value)| (name.clone(), *ty, value));
        return record_names::record(named.collect()).map_err(|error| error.report());
    };
    let expected = wanted.definition().visible().count();
    if expected != row.len() {
        let detail = format!(
            "Number of returned columns ({}) does not match expected column count ({expected}).",
            row.len()
        );
        return Err(Report::new(
            SqlState::DATATYPE_MISMATCH,
            "returned record type does not match expected record type",
        )
        .with_detail(detail));
    }
    let mut values = Vec::with_capacity(expected);
    for ((value, (_, from)), (_, attribute)) in
        row.into_iter().zip(columns).zip(wanted.definition().visible())
    {
        values.push(convert(value, *from, attribute.ty, settings, session)?);
    }
    record_text::of_values(wanted.definition(), values).map_err(|error| error.report())
}

/// A row of one type as one of another.
fn converted_row(
    value: &Datum,
    from: SqlType,
    to: SqlType,
    settings: &SessionSettings,
    session: &SessionState,
) -> Result<Datum, Report> {
    let Datum::Bytea(bytes) = value else { return Ok(Datum::Null) };
    if to.scalar == Scalar::Record {
        return record_names::carrying(value, from).map_err(|error| error.report());
    }
    // Two definitions of one named type have their columns in the same positions.
    let is_named = to.row_definition().is_some_and(|row| !row.is_anonymous());
    let from = if is_named && from == to { to } else { from };
    let columns = record_text::visible_columns(bytes, from).map_err(|error| error.report())?;
    let types: Vec<(String, SqlType)> =
        columns.iter().map(|(ty, _)| (String::new(), *ty)).collect();
    shaped(&types, columns.into_iter().map(|(_, value)| value).collect(), to, settings, session)
}

impl Interpreter<'_> {
    /// The value of RETURN.
    pub(super) async fn result_of(&mut self, value: &Fragment) -> Result<Datum, Report> {
        let to = self.result;
        if !to.scalar.is_row() || to.is_array {
            return self.value(value, to).await;
        }
        let (value, ty) = self.evaluate(value, None).await?;
        if value.is_null() {
            return Ok(Datum::Null);
        }
        if !ty.scalar.is_row() || ty.is_array {
            let message =
                "cannot return non-composite value from function returning composite type";
            return Err(Report::new(SqlState::DATATYPE_MISMATCH, message));
        }
        converted_row(&value, ty, to, &self.session.expression_settings(), self.session)
    }

    /// What the output arguments hold.
    pub(super) fn output_value(&self) -> Result<Datum, Report> {
        let slots = self.outputs.iter().map(|variable| &self.slots[variable.0]);
        if let Some(row) = self.result.row_definition().filter(|_| self.outputs.len() > 1)
            && slots
                .clone()
                .map(|slot| slot.shape().ty())
                .eq(row.visible().map(|(_, it)| Some(it.ty)))
        {
            let values = slots.map(|slot| slot.whole()).collect::<Result<Vec<_>, _>>()?;
            return record_text::of_values(row, values).map_err(|error| error.report());
        }
        let settings = self.session.expression_settings();
        let (mut columns, mut values) = (Vec::new(), Vec::new());
        for variable in &self.outputs {
            let slot = &self.slots[variable.0];
            columns.push((
                self.instance.program.variables[variable.0].name.clone(),
                slot.shape().ty().unwrap_or(Scalar::Text.into()),
            ));
            values.push(slot.whole()?);
        }
        row_value(&columns, values, self.result, &settings, self.session)
    }

    pub(super) fn add_row(&mut self, row: Datum) -> Result<(), Report> {
        if self.rows.len() >= ROWS_MAX {
            return Err(Report::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                format!("a function that returns more than {ROWS_MAX} rows is not supported"),
            ));
        }
        types::size::check(&row)?;
        self.rows.push(row);
        Ok(())
    }

    pub(super) async fn return_query(&mut self, query: &Query) -> Result<(), Report> {
        let outcome = self.query(query).await?;
        let columns: Vec<(String, SqlType)> =
            outcome.columns.iter().map(|column| (column.name.clone(), column.ty)).collect();
        self.check_structure(&columns).map_err(|error| match query {
            Query::Static(fragment) => in_sql(error, "SQL statement", &fragment.text),
            Query::Dynamic { .. } => error,
        })?;
        let mut rows = outcome.rows.ok_or_else(|| Report::internal("RETURN QUERY without rows"))?;
        let settings = self.session.expression_settings();
        let before = self.rows.len();
        while let Some(row) = rows.next().await? {
            let row = row_value(&columns, row, self.result, &settings, self.session)?;
            self.add_row(row)?;
        }
        self.row_count = (self.rows.len() - before) as u64;
        self.set_found(self.rows.len() > before);
        Ok(())
    }

    /// The types of a returned query's columns are those of the result.
    fn check_structure(&self, columns: &[(String, SqlType)]) -> Result<(), Report> {
        let wanted: Vec<SqlType> = match self.result.row_definition() {
            Some(row) => row.visible().map(|(_, attribute)| attribute.ty).collect(),
            None if self.result.scalar == Scalar::Record => return Ok(()),
            None => vec![self.result],
        };
        let wrong = |detail: String| {
            Err(Report::new(
                SqlState::DATATYPE_MISMATCH,
                "structure of query does not match function result type",
            )
            .with_detail(detail))
        };
        if wanted.len() != columns.len() {
            return wrong(format!(
                "Number of returned columns ({}) does not match expected column count ({}).",
                columns.len(),
                wanted.len()
            ));
        }
        for (at, ((_, from), to)) in columns.iter().zip(&wanted).enumerate() {
            if from.without_typmod() != to.without_typmod() {
                let (from, to) = (from.plain_name(), to.plain_name());
                return wrong(format!(
                    "Returned type {from} does not match expected type {to} in column {}.",
                    at + 1
                ));
            }
        }
        Ok(())
    }
}
