//! What can be wrong with an expression: PostgreSQL's codes and words, and the bridge between our
//! errors and DataFusion's.

use common::error::{ClauseProblem, ErrorKind, Report, SqlError};
use common::row::RowError;
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::arrow::error::ArrowError;
use datafusion::error::DataFusionError;
use types::error::ValueError;

/// The usual hint for an operator that is not there.
const OPERATOR_HINT: &str = "No operator matches the given name and argument types. You might \
                             need to add explicit type casts.";
/// The usual hint for an operator of one operand that is not there.
const PREFIX_OPERATOR_HINT: &str = "No operator matches the given name and argument type. You \
                                    might need to add an explicit type cast.";
/// The usual hint for a function that is not there.
const FUNCTION_HINT: &str = "No function matches the given name and argument types. You might \
                             need to add explicit type casts.";

/// Result of resolution.
pub type Result<T, E = FunctionError> = std::result::Result<T, E>;

/// Why an expression does not resolve.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
pub enum FunctionError {
    /// With its signature: `integer + text`.
    #[error("operator does not exist: {0}")]
    UndefinedOperator(String),
    /// The same, of one operand.
    #[error("operator does not exist: {0}")]
    UndefinedPrefixOperator(String),
    #[error("operator is not unique: {0}")]
    AmbiguousOperator(String),
    /// With its signature: `f(integer)`.
    #[error("function {0} does not exist")]
    UndefinedFunction(String),
    #[error("function {0} is not unique")]
    AmbiguousFunction(String),
    #[error("cannot cast type {} to {}", from.plain_name(), to.plain_name())]
    CannotCast { from: SqlType, to: SqlType },
    /// 42804 worded for the context where it happened.
    #[error("{message}")]
    TypeMismatch { message: String, hint: Option<String> },
    /// `target` is `column "a"`, or what else the value is assigned to.
    #[error(
        "{target} is of type {} but expression is of type {}",
        to.plain_name(),
        from.plain_name()
    )]
    Unassignable { target: String, from: SqlType, to: SqlType },
    /// A condition whose type is `found`.
    #[error("{}", ClauseProblem::NotBoolean(found.clone()).message(clause))]
    NotBoolean { clause: String, found: String },
    #[error("collations are not supported by type {}", .0.plain_name())]
    NotCollatable(SqlType),
    #[error("could not determine data type of parameter ${0}")]
    UndecidedParameter(usize),
    /// A parameter that was used before it had a type.
    #[error("could not determine data type of parameter ${0}")]
    AmbiguousParameter(usize),
    #[error("inconsistent types deduced for parameter ${index}")]
    InconsistentParameter { index: usize, first: SqlType, second: SqlType },
    #[error("could not determine polymorphic type because input has type unknown")]
    UndecidedPolymorphic,
    #[error("could not identify an ordering operator for type {}", .0.without_typmod())]
    Unordered(SqlType),
    #[error("could not identify an equality operator for type {}", .0.without_typmod())]
    Incomparable(SqlType),
    #[error("{0} is not supported")]
    Unsupported(String),
    /// Wrong use of an aggregate or a window function.
    #[error("{message}")]
    WrongUse { sqlstate: SqlState, message: String },
    /// A bug of ours.
    #[error("{0}")]
    Internal(String),
    /// A constant that is no value of its type.
    #[error(transparent)]
    Value(#[from] ValueError),
    /// The same of a string constant with this text.
    #[error("{error}")]
    InvalidLiteral { text: String, error: ValueError },
    /// What computing with constants gave. PostgreSQL computes later, and no longer knows a
    /// position in the statement.
    #[error(transparent)]
    Computed(ValueError),
}

impl SqlError for FunctionError {
    fn sqlstate(&self) -> SqlState {
        match self {
            Self::UndefinedOperator(_)
            | Self::UndefinedPrefixOperator(_)
            | Self::UndefinedFunction(_) => SqlState::UNDEFINED_FUNCTION,
            Self::Unordered(_) | Self::Incomparable(_) => SqlState::UNDEFINED_FUNCTION,
            Self::AmbiguousOperator(_) | Self::AmbiguousFunction(_) => SqlState::AMBIGUOUS_FUNCTION,
            Self::CannotCast { .. } => SqlState::CANNOT_COERCE,
            Self::TypeMismatch { .. }
            | Self::Unassignable { .. }
            | Self::NotBoolean { .. }
            | Self::NotCollatable(_)
            | Self::UndecidedPolymorphic => SqlState::DATATYPE_MISMATCH,
            Self::UndecidedParameter(_) => SqlState::INDETERMINATE_DATATYPE,
            Self::InconsistentParameter { .. } | Self::AmbiguousParameter(_) => {
                SqlState::AMBIGUOUS_PARAMETER
            }
            Self::Unsupported(_) => SqlState::FEATURE_NOT_SUPPORTED,
            Self::WrongUse { sqlstate, .. } => *sqlstate,
            Self::Internal(_) => SqlState::INTERNAL_ERROR,
            Self::Value(error) | Self::InvalidLiteral { error, .. } | Self::Computed(error) => {
                error.sqlstate()
            }
        }
    }

    fn detail(&self) -> Option<String> {
        match self {
            Self::Value(error) | Self::InvalidLiteral { error, .. } | Self::Computed(error) => {
                error.detail()
            }
            Self::InconsistentParameter { first, second, .. } => {
                Some(format!("{} versus {}", first.plain_name(), second.plain_name()))
            }
            _ => None,
        }
    }

    fn hint(&self) -> Option<String> {
        match self {
            Self::UndefinedOperator(_) => Some(OPERATOR_HINT.into()),
            Self::UndefinedPrefixOperator(_) => Some(PREFIX_OPERATOR_HINT.into()),
            Self::UndefinedFunction(_) => Some(FUNCTION_HINT.into()),
            Self::Unordered(_) => {
                Some("Use an explicit ordering operator or modify the query.".into())
            }
            Self::AmbiguousOperator(_) => Some(
                "Could not choose a best candidate operator. You might need to add explicit type \
                 casts."
                    .into(),
            ),
            Self::AmbiguousFunction(_) => Some(
                "Could not choose a best candidate function. You might need to add explicit type \
                 casts."
                    .into(),
            ),
            Self::TypeMismatch { hint, .. } => hint.clone(),
            Self::Unassignable { .. } => {
                Some("You will need to rewrite or cast the expression.".into())
            }
            Self::Value(error) | Self::InvalidLiteral { error, .. } | Self::Computed(error) => {
                error.hint()
            }
            _ => None,
        }
    }

    fn kind(&self) -> Option<ErrorKind> {
        Some(match self {
            Self::UndefinedFunction(signature) => {
                ErrorKind::UndefinedFunction { name: signature.split('(').next()?.to_owned() }
            }

            Self::Unassignable { from, .. } => ErrorKind::Unassignable { found: from.plain_name() },
            Self::NotBoolean { clause, found } => ErrorKind::InClause {
                clause: clause.clone(),
                problem: ClauseProblem::NotBoolean(found.clone()),
            },

            Self::InvalidLiteral { text, .. } => ErrorKind::InvalidLiteral { text: text.clone() },
            _ => return None,
        })
    }

    fn context(&self) -> Option<String> {
        if let Self::Value(error) | Self::InvalidLiteral { error, .. } | Self::Computed(error) =
            self
        {
            error.context()
        } else {
            None
        }
    }
}

impl From<FunctionError> for Report {
    fn from(error: FunctionError) -> Self {
        error.report()
    }
}

/// A value error as DataFusion carries it; the SQLSTATE survives in the boxed [`Report`].
pub fn raise(error: ValueError) -> DataFusionError {
    DataFusionError::External(Box::new(error.report()))
}

/// A bug of ours inside a kernel.
pub(crate) fn internal(message: impl Into<String>) -> DataFusionError {
    DataFusionError::External(Box::new(Report::internal(message)))
}

/// A cell that could not be read or written.
pub(crate) fn raise_row(error: RowError) -> DataFusionError {
    internal(error.to_string())
}

/// An error of Arrow's checked kernels: overflow becomes 22003 for the type, a zero divisor 22012.
pub(crate) fn raise_arrow(error: ArrowError, type_name: &str) -> DataFusionError {
    match error {
        ArrowError::DivideByZero => raise(ValueError::division_by_zero()),
        ArrowError::ArithmeticOverflow(_) => raise(ValueError::out_of_range(type_name)),
        other => DataFusionError::ArrowError(Box::new(other), None),
    }
}
