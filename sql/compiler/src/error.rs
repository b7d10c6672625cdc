//! Errors of compiling, with PostgreSQL's messages.

use common::error::{ClauseProblem, Report, SqlError};
use common::sqlstate::SqlState;
use functions::error::FunctionError;
use tree::Span;

/// Result of compiling.
pub type Result<T, E = CompileError> = std::result::Result<T, E>;

/// A statement that is refused.
#[derive(Debug, thiserror::Error)]
pub enum CompileError {
    /// PostgreSQL's own error, ready to be reported.
    #[error("{0}")]
    Refused(Report),
    /// Building the plan failed: a statement that passed every check of ours.
    #[error("{0}")]
    Plan(#[from] datafusion::error::DataFusionError),
    #[error(transparent)]
    Function(#[from] FunctionError),
}

impl CompileError {
    /// A refusal with its code and message.
    pub fn new(sqlstate: SqlState, message: impl Into<String>) -> Self {
        Report::new(sqlstate, message).into()
    }

    /// 0A000.
    pub fn unsupported(feature: impl std::fmt::Display) -> Self {
        Report::unsupported(feature).into()
    }

    /// `what`, such as "window functions", may not be in this clause.
    pub(crate) fn not_allowed(sqlstate: SqlState, what: &str, clause: &str) -> Self {
        Report::in_clause(sqlstate, clause, ClauseProblem::NotAllowed(what.to_owned())).into()
    }

    /// The same with a detail.
    #[must_use]
    pub fn with_detail(self, detail: &str) -> Self {
        self.report().with_detail(detail).into()
    }

    /// The same with a position, unless it has one or can have none.
    #[must_use]
    pub fn at(self, span: Span) -> Self {
        match self {
            Self::Function(FunctionError::Computed(_)) => self,
            _ if span.position().is_none() => self,

            other => span.locate(other).into(),
        }
    }
}

impl From<Report> for CompileError {
    fn from(report: Report) -> Self {
        Self::Refused(report)
    }
}

impl SqlError for CompileError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::Refused(report) => report.sqlstate,
            Self::Plan(_) => SqlState::FEATURE_NOT_SUPPORTED,
            Self::Function(error) => error.sqlstate(),
        }
    }

    fn report(&self) -> Report {
        match self {
            Self::Refused(report) => Report::clone(report),
            Self::Function(error) => error.report(),
            Self::Plan(error) => match find_report(error) {
                Some(report) => report.clone(),
                None => Report::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "this form of query is not supported",
                )
                .with_detail(error.to_string()),
            },
        }
    }
}

/// The report that a kernel raised inside DataFusion.
fn find_report(error: &datafusion::error::DataFusionError) -> Option<&Report> {
    let mut current: Option<&(dyn std::error::Error + 'static)> = Some(error);
    while let Some(error) = current {
        if let Some(report) = error.downcast_ref::<Report>() {
            return Some(report);
        }
        if let Some(datafusion::error::DataFusionError::External(inner)) = error.downcast_ref()
            && let Some(report) = inner.downcast_ref::<Report>()
        {
            return Some(report);
        }
        current = error.source();
    }
    None
}

impl From<CompileError> for Report {
    fn from(error: CompileError) -> Self {
        error.report()
    }
}

impl From<binder::error::BindError> for CompileError {
    fn from(error: binder::error::BindError) -> Self {
        Self::Refused(error.report())
    }
}
