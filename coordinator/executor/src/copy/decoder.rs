//! From the fields of COPY's data to the visible rows of its table, and the context of errors.

use std::sync::Arc;

use batch::row_expression::RowExpression;
use common::datum::Datum;
use common::error::{Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use schema::target_table::TargetTable;
use types::copy::{CopyFormat, CopyRow};
use types::format_settings::FormatSettings;

use crate::copy::read_ahead::FieldParser;
use crate::execute::attempt::HeldSnapshot;
use crate::redaction::redact;
use crate::routine_calls::expression::Expression;
use crate::session::SessionState;

/// A line is shown in an error's context up to this many bytes, as in PostgreSQL.
const SHOWN_BYTES_MAX: usize = 100;

/// Where a visible column's value comes from.
pub(super) enum Source {
    Field(usize),
    Default(Option<RowExpression>),
    /// A default that calls user-defined functions. It is computed after the row is decoded.
    Called(Box<Expression>),
}

/// From the fields of the data to visible rows.
pub(super) struct RowDecoder {
    pub(super) name: String,
    /// Of a table.
    pub(super) target: Option<Arc<TargetTable>>,
    /// What STABLE functions read, if any code runs. It precedes the first row.
    pub(super) _snapshot: Option<Arc<HeldSnapshot>>,
    pub(super) format: CopyFormat,
    /// For each visible column.
    pub(super) sources: Vec<Source>,
    /// For each field of the data: the name and type of its column.
    pub(super) fields: Vec<(String, SqlType)>,
    /// For each field, its column's default if the data may ask for it.
    pub(super) defaults: Vec<Option<RowExpression>>,
    /// Rows of which it is not true are left out.
    pub(super) condition: Option<RowExpression>,
    /// Whether the next row has to name the columns.
    pub(super) header_is_due: bool,
    /// What stands for NULL.
    pub(super) null: String,
    pub(super) parser: Arc<FieldParser>,
}

pub(super) fn context_of_field(column: &str, bytes: Option<&[u8]>, format: CopyFormat) -> String {
    match (bytes, format) {
        (Some(bytes), CopyFormat::Text | CopyFormat::Csv) => {
            format!(", column {column}: \"{}\"", shown(bytes))
        }
        (None, CopyFormat::Text | CopyFormat::Csv) => format!(", column {column}: null input"),
        (_, CopyFormat::Binary) => format!(", column {column}"),
    }
}

pub(super) fn context_of_line(line: &[u8], format: CopyFormat) -> String {
    if format == CopyFormat::Binary { String::new() } else { format!(": \"{}\"", shown(line)) }
}

pub(super) fn shown(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    match text.char_indices().nth(SHOWN_BYTES_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    }
}

/// What is wrong with a row, and the field that is at fault.
pub(super) type Fault = Box<(Report, Option<usize>)>;

impl RowDecoder {
    pub(super) async fn call_defaults(
        &self,
        session: &mut SessionState,
        visible: &mut [Datum],
    ) -> Result<(), Report> {
        let view = session.view();
        for (source, value) in self.sources.iter().zip(visible) {
            if let Source::Called(default) = source {
                *value = default.compute(session, &view, &[], &[]).await?;
            }
        }
        Ok(())
    }

    pub(super) fn redacted(&self, session: &SessionState, error: Report) -> Report {
        // A trigger may have failed on another table.
        let is_own = error.table.as_ref() == Some(&self.name);
        redact(session, error, &|_, value| {
            is_own && self.fields.iter().any(|(name, _)| *name == value.column)
        })
    }

    pub(super) fn with_line(&self, mut report: Report, line: u64, rest: Option<String>) -> Report {
        if report.context.is_none() {
            report.context =
                Some(format!("COPY {}, line {line}{}", self.name, rest.unwrap_or_default()));
        }
        report
    }

    /// The visible row of a row of the data, unless it is a header or one that is not wanted.
    /// `parsed` has the values of those fields that were parsed ahead.
    pub(super) fn take(
        &mut self,
        row: &CopyRow<'_>,
        parsed: &mut [Option<Datum>],
        settings: &FormatSettings,
    ) -> Result<Option<Vec<Datum>>, Fault> {
        if std::mem::take(&mut self.header_is_due) {
            return self
                .check_header(row)
                .map(|()| None)
                .map_err(|report| Fault::new((report, None)));
        }
        let visible = self.visible(row, parsed, settings)?;
        let is_wanted = match &self.condition {
            Some(condition) => {
                condition.evaluate(&[&visible], &[]).map_err(|report| Fault::new((report, None)))?
                    == Datum::Bool(true)
            }
            None => true,
        };
        Ok(is_wanted.then_some(visible))
    }

    /// The names that a header must have.
    fn check_header(&self, row: &CopyRow<'_>) -> Result<(), Report> {
        let bad = |message: String| Err(Report::new(SqlState::BAD_COPY_FILE_FORMAT, message));
        if row.len() != self.fields.len() {
            return bad(format!(
                "wrong number of fields in header line: got {}, expected {}",
                row.len(),
                self.fields.len()
            ));
        }
        for (at, (name, _)) in self.fields.iter().enumerate() {
            let got = match row.bytes(at) {
                Some(bytes) if bytes == name.as_bytes() => continue,
                Some(bytes) => format!("\"{}\"", shown(bytes)),
                None => format!("null value (\"{}\")", self.null),
            };
            return bad(format!(
                "column name mismatch in header line field {}: got {got}, expected \"{name}\"",
                at + 1
            ));
        }
        Ok(())
    }

    /// The visible row of a row of the data; with an error the field that is at fault.
    fn visible(
        &self,
        row: &CopyRow<'_>,
        parsed: &mut [Option<Datum>],
        settings: &FormatSettings,
    ) -> Result<Vec<Datum>, Fault> {
        let bad = |message: String| {
            Fault::new((Report::new(SqlState::BAD_COPY_FILE_FORMAT, message), None))
        };
        if self.format == CopyFormat::Binary && row.len() != self.fields.len() {
            return Err(bad(format!(
                "row field count is {}, expected {}",
                row.len(),
                self.fields.len()
            )));
        }
        if row.len() > self.fields.len() {
            return Err(bad("extra data after last expected column".to_owned()));
        }
        if let Some((name, _)) = self.fields.get(row.len()) {
            return Err(bad(format!("missing data for column \"{name}\"")));
        }
        let mut visible = Vec::with_capacity(self.sources.len());
        for (at, source) in self.sources.iter().enumerate() {
            visible.push(match source {
                Source::Field(field) if row.is_default(*field) => {
                    self.default_of(*field).map_err(|report| Fault::new((report, None)))?
                }
                Source::Field(field) => {
                    let fault = |report| Fault::new((report, Some(*field)));
                    let value = match parsed.get_mut(*field).and_then(Option::take) {
                        Some(value) => value,
                        None => {
                            let value = self.parser.value(row, *field, settings);
                            value.map_err(|error| fault(error.report()))?
                        }
                    };
                    if let Some(target) = &self.target {
                        target.check_domain(at, &value).map_err(fault)?;
                    }
                    value
                }
                Source::Default(None) | Source::Called(_) => Datum::Null,
                Source::Default(Some(default)) => {
                    default.evaluate(&[], &[]).map_err(|report| Fault::new((report, None)))?
                }
            });
        }
        Ok(visible)
    }

    fn default_of(&self, field: usize) -> Result<Datum, Report> {
        let Some(Some(default)) = self.defaults.get(field) else {
            let detail = format!("Column \"{}\" has no default value.", self.fields[field].0);
            return Err(Report::new(
                SqlState::BAD_COPY_FILE_FORMAT,
                "unexpected default marker in COPY data",
            )
            .with_detail(detail));
        };
        default.evaluate(&[], &[])
    }
}
