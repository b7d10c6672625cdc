//! Errors of parsing and binding, with PostgreSQL's messages.

use common::error::{ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use functions::error::FunctionError;
use syntax::position::Span;

/// Result of parsing and binding.
pub type Result<T, E = BindError> = std::result::Result<T, E>;

/// A statement that is refused.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// PostgreSQL's own error, ready to be reported.
    #[error("{0}")]
    Refused(Report),

    #[error(transparent)]
    Function(#[from] FunctionError),
    /// A name that is not in scope. The FROM clause around it may know more.
    #[error("{0}")]
    Unresolved(Report, Unresolved),
}

/// What an expression names in vain.
#[derive(Debug)]
pub enum Unresolved {
    Item(String),
    /// Without a qualifier.
    Column(String),
}

impl BindError {
    /// A refusal with its code and message.
    pub fn new(sqlstate: SqlState, message: impl Into<String>) -> Self {
        Report::new(sqlstate, message).into()
    }

    /// 0A000.
    pub fn unsupported(feature: impl std::fmt::Display) -> Self {
        Report::unsupported(feature).into()
    }

    /// 42601.
    pub(crate) fn syntax(message: impl Into<String>) -> Self {
        Self::new(SqlState::SYNTAX_ERROR, message)
    }

    /// The same with a detail.
    #[must_use]
    pub fn with_detail(self, detail: &str) -> Self {
        self.report().with_detail(detail).into()
    }

    /// The same with a kind.
    #[must_use]
    pub fn with_kind(self, kind: ErrorKind) -> Self {
        self.report().with_kind(kind).into()
    }

    /// The same with a position, unless it has one or can have none.
    #[must_use]
    pub fn at(self, span: Span) -> Self {
        match self {
            Self::Function(FunctionError::Computed(_)) => self,
            _ if span.position().is_none() => self,
            Self::Unresolved(report, name) => Self::Unresolved(span.locate(report), name),
            other => span.locate(other).into(),
        }
    }
}

impl From<Report> for BindError {
    fn from(report: Report) -> Self {
        Self::Refused(report)
    }
}

impl SqlError for BindError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::Refused(report) | Self::Unresolved(report, _) => report.sqlstate,

            Self::Function(error) => error.sqlstate(),
        }
    }

    fn report(&self) -> Report {
        match self {
            Self::Refused(report) | Self::Unresolved(report, _) => Report::clone(report),
            Self::Function(error) => error.report(),
        }
    }
}

impl From<BindError> for Report {
    fn from(error: BindError) -> Self {
        error.report()
    }
}

/// The error for TABLESAMPLE on anything but stored rows.
pub fn cannot_sample() -> BindError {
    let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
    BindError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}
