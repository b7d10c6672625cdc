//! `ON_ERROR ignore`: COPY leaves out the rows with a value that its column's type rejects.

use common::error::Report;
use common::sqlstate::SqlState;

/// Notices stay in memory until the statement ends.
const NOTICES_MAX: u64 = 1_000;

/// `LOG_VERBOSITY`.
#[derive(Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Verbosity {
    Silent,
    /// The number of skipped rows.
    #[default]
    Total,
    /// Also a notice for each.
    Rows,
}

/// The rows that a COPY has left out.
pub(super) struct SkippedRows {
    pub(super) count: u64,
    /// `REJECT_LIMIT`.
    limit: Option<u64>,
    verbosity: Verbosity,
}

impl SkippedRows {
    pub(super) fn new(limit: Option<u64>, verbosity: Verbosity) -> Self {
        Self { count: 0, limit, verbosity }
    }

    /// Whether the error of a field is one of its value. A wrong encoding is one of the file.
    pub(super) fn covers(error: &Report) -> bool {
        let code = error.sqlstate.as_str();
        (code.starts_with("22") || code.starts_with("23") || code == "42601")
            && error.sqlstate != SqlState::CHARACTER_NOT_IN_REPERTOIRE
    }

    /// Counts a row. `value` is the rejected one of the column, as an error would show it.
    pub(super) fn add(
        &mut self,
        line: u64,
        column: &str,
        value: Option<String>,
        notices: &mut Vec<Report>,
    ) -> Result<(), Report> {
        self.count += 1;
        if self.verbosity == Verbosity::Rows && self.count <= NOTICES_MAX {
            let value = value.map_or("null input".to_owned(), |value| format!("\"{value}\""));
            let place = format!("at line {line} for column \"{column}\": {value}");
            notices.push(notice(format!("skipping row due to data type incompatibility {place}")));
        }
        match self.limit {
            Some(limit) if self.count > limit => Err(Report::new(
                SqlState::INVALID_TEXT_REPRESENTATION,
                format!(
                    "skipped more than REJECT_LIMIT ({limit}) rows due to data type incompatibility"
                ),
            )),
            _ => Ok(()),
        }
    }

    /// The notice at the end of the data.
    pub(super) fn total(&self) -> Option<Report> {
        let rows = match self.count {
            _ if self.verbosity == Verbosity::Silent => return None,
            0 => return None,
            1 => "1 row was".to_owned(),
            count => format!("{count} rows were"),
        };
        Some(notice(format!("{rows} skipped due to data type incompatibility")))
    }
}

fn notice(message: String) -> Report {
    Report::new(SqlState::SUCCESSFUL_COMPLETION, message)
}
