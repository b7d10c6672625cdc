//! SQL errors: each crate has one error enum, and each of those implements [`SqlError`].
//! [`Report`] is an error flattened to what a client may see; it is the form that crosses the
//! network.

mod kind;

use serde::{Deserialize, Serialize};

pub use self::kind::{ClauseProblem, ErrorKind, ShownKey, ShownValue, Violation};
use crate::sqlstate::SqlState;

/// What an error reports to a client of SQL. `sqlstate` matches every variant by name.
pub trait SqlError: std::error::Error {
    /// The code.
    fn sqlstate(&self) -> SqlState;
    /// More about this case.
    fn detail(&self) -> Option<String> {
        None
    }
    /// What the user could do.
    fn hint(&self) -> Option<String> {
        None
    }
    /// Where in the data or the program it is.
    fn context(&self) -> Option<String> {
        None
    }
    /// For code that treats this error specially.
    fn kind(&self) -> Option<ErrorKind> {
        None
    }
    /// Whether the same statement may succeed when it is sent again.
    fn retryable(&self) -> bool {
        false
    }
    /// The error with everything that a client may see.
    fn report(&self) -> Report {
        Report::new(self.sqlstate(), self.to_string()).with(|fields| {
            fields.detail = self.detail();
            fields.hint = self.hint();
            fields.context = self.context();
            fields.retryable = self.retryable();
            fields.kind = self.kind().map(Box::new);
        })
    }
}

/// How much a notice matters, the least first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Severity {
    Debug,
    Log,
    Notice,
    Warning,
    /// Every client wants it.
    Info,
}

impl Severity {
    /// As messages say it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Debug => "DEBUG",
            Self::Log => "LOG",
            Self::Notice => "NOTICE",
            Self::Warning => "WARNING",
            Self::Info => "INFO",
        }
    }
}

/// An error as PostgreSQL's ErrorResponse carries it. It is boxed because nearly every result and
/// every future has room for one, and is copied at that size.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Report(Box<ReportFields>);

impl std::ops::Deref for Report {
    type Target = ReportFields;

    fn deref(&self) -> &ReportFields {
        &self.0
    }
}

impl std::ops::DerefMut for Report {
    fn deref_mut(&mut self) -> &mut ReportFields {
        &mut self.0
    }
}

impl From<ReportFields> for Report {
    fn from(fields: ReportFields) -> Self {
        Self(Box::new(fields))
    }
}

/// The contents of a [`Report`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportFields {
    pub sqlstate: SqlState,
    pub message: String,
    pub detail: Option<String>,
    pub hint: Option<String>,
    /// One-based character offset into the statement's text.
    pub position: Option<u32>,
    /// A text that a function runs, where the error is in it, with the position counted likewise.
    pub within: Option<Box<(String, u32)>>,
    pub schema: Option<String>,
    pub table: Option<String>,
    pub column: Option<String>,
    pub data_type: Option<String>,
    pub constraint: Option<String>,
    /// The context line, as `COPY t, line 3, column b: "x"`.
    pub context: Option<String>,
    pub retryable: bool,
    /// Of a notice whose code does not determine it.
    pub severity: Option<Severity>,
    /// The function of PostgreSQL that reports the same, where drivers and applications recognise a
    /// report by this field.
    #[serde(skip)]
    pub routine: Option<Routine>,
    /// For code that treats this error specially. It stays in the process that raised the error.
    #[serde(skip)]
    pub kind: Option<Box<ErrorKind>>,
}

/// See [`ReportFields::routine`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Routine {
    /// A prepared statement must be prepared again.
    RevalidateCachedQuery,
    /// RAISE in PL/pgSQL.
    Raise,
}

impl Routine {
    /// As the protocol has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::RevalidateCachedQuery => "RevalidateCachedQuery",
            Self::Raise => "exec_stmt_raise",
        }
    }
}

impl Report {
    /// An error with a code and a message in PostgreSQL's wording.
    #[cold]
    pub fn new(sqlstate: SqlState, message: impl Into<String>) -> Self {
        Self(Box::new(ReportFields {
            sqlstate,
            message: message.into(),
            detail: None,
            hint: None,
            position: None,
            within: None,
            schema: None,
            table: None,
            column: None,
            data_type: None,
            constraint: None,
            context: None,
            retryable: false,
            severity: None,
            routine: None,
            kind: None,
        }))
    }

    /// Takes it apart.
    pub fn into_fields(self) -> ReportFields {
        *self.0
    }

    /// The same with some fields changed.
    #[must_use]
    pub fn with(mut self, change: impl FnOnce(&mut ReportFields)) -> Self {
        change(&mut self);
        self
    }

    /// A feature that is not there: 0A000, `… is not supported`.
    pub fn unsupported(feature: impl std::fmt::Display) -> Self {
        Self::new(SqlState::FEATURE_NOT_SUPPORTED, format!("{feature} is not supported"))
    }

    /// An expression that does not suit its clause.
    pub fn in_clause(sqlstate: SqlState, clause: &str, problem: ClauseProblem) -> Self {
        Self::new(sqlstate, problem.message(clause))
            .with_kind(ErrorKind::InClause { clause: clause.to_owned(), problem })
    }

    /// A bug of ours.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(SqlState::INTERNAL_ERROR, message)
    }

    /// As a notice: PostgreSQL warns where it says that a statement had no effect.
    pub fn notice_severity(&self) -> Severity {
        let code = self.sqlstate.as_str();
        let by_code = if code.starts_with("01") || code.starts_with("25") {
            Severity::Warning
        } else {
            Severity::Notice
        };
        self.severity.unwrap_or(by_code)
    }

    /// The same with a detail line.
    #[must_use]
    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.detail = Some(detail.into());
        self
    }

    /// The same with a kind.
    #[must_use]
    pub fn with_kind(mut self, kind: ErrorKind) -> Self {
        self.kind = Some(Box::new(kind));
        self
    }

    /// The same with a detail that shows values of rows. Only this way can they be redacted.
    #[must_use]
    pub fn with_violation(self, violation: Violation) -> Self {
        self.with_detail(violation.detail()).with_kind(ErrorKind::Violation(violation))
    }

    /// The values that the detail shows.
    pub fn violation(&self) -> Option<&Violation> {
        match self.kind.as_deref() {
            Some(ErrorKind::Violation(violation)) => Some(violation),
            _ => None,
        }
    }

    /// Whether it is of this kind.
    pub fn is(&self, kind: &ErrorKind) -> bool {
        self.kind.as_deref() == Some(kind)
    }

    /// The same with a hint.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// The same with a position: a one-based character offset into the statement's text.
    #[must_use]
    pub fn at(mut self, position: u32) -> Self {
        self.position = Some(position);
        self
    }
}

impl std::fmt::Display for Report {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Report {}

impl SqlError for Report {
    fn sqlstate(&self) -> SqlState {
        self.sqlstate
    }

    fn report(&self) -> Report {
        self.clone()
    }
}
