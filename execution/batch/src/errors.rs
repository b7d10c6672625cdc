//! DataFusion's errors as reports. An error of ours travels inside DataFusion as a boxed [`Report`]
//! and comes out unchanged.

use std::io;

use arrow::error::ArrowError;
use common::error::Report;
use common::sqlstate::SqlState;
use datafusion::error::DataFusionError;

/// The only files that plans use are those that they spill into.
const SPILL_FAILED: &str = "could not use a temporary file";

/// The report of an error.
pub fn report(error: &DataFusionError) -> Report {
    match error {
        DataFusionError::External(inner) => external(inner.as_ref()),
        DataFusionError::ArrowError(inner, _) => arrow(inner),
        DataFusionError::Context(_, inner) | DataFusionError::Diagnostic(_, inner) => report(inner),
        DataFusionError::Shared(inner) => report(inner),
        DataFusionError::Collection(errors) => {
            errors.first().map_or_else(|| Report::internal("an empty list of errors"), report)
        }
        DataFusionError::ResourcesExhausted(message) => {
            Report::new(SqlState::OUT_OF_MEMORY, "out of memory")
                .with_detail(first_line(message))
                .with_hint("Start the server with a larger --memory-mb.")
        }
        DataFusionError::IoError(inner) => io_report(SPILL_FAILED, inner),
        DataFusionError::NotImplemented(message) => {
            Report::new(SqlState::FEATURE_NOT_SUPPORTED, "this form of query is not supported")
                .with_detail(first_line(message))
        }
        other => recognised_by_text(other)
            .unwrap_or_else(|| Report::internal(first_line(&other.strip_backtrace()))),
    }
}

/// The errors that DataFusion distinguishes only by their text. This is the one place that reads
/// it, and tests hold each text to what the library says.
fn recognised_by_text(error: &DataFusionError) -> Option<Report> {
    Some(match error {
        DataFusionError::Execution(message) if message.contains("more than one row") => {
            Report::new(
                SqlState::CARDINALITY_VIOLATION,
                "more than one row returned by a subquery used as an expression",
            )
        }
        DataFusionError::Plan(message)
            if message.contains("scalar subquery") || message.contains("Scalar subquery") =>
        {
            Report::unsupported("this form of correlated subquery").with_detail(first_line(message))
        }
        // Counts that a parameter gives: constants are checked before.
        DataFusionError::Plan(message) if message.starts_with("LIMIT must be >= 0") => {
            Report::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, "LIMIT must not be negative")
        }
        DataFusionError::Plan(message) if message.starts_with("OFFSET must be >=0") => Report::new(
            SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE,
            "OFFSET must not be negative",
        ),
        _ => return None,
    })
}

/// An error of ours for DataFusion.
pub fn raise(report: Report) -> DataFusionError {
    DataFusionError::External(Box::new(report))
}

/// The report of a failed operation on a file.
pub(crate) fn io_report(what: &str, error: &io::Error) -> Report {
    // DataFusion wraps the error of a spill file in its own, and that in an `io::Error` again.
    if let Some(DataFusionError::IoError(inner)) =
        error.get_ref().and_then(|inner| inner.downcast_ref())
    {
        return io_report(what, inner);
    }
    let is_full = matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge
    );
    Report::new(
        if is_full { SqlState::DISK_FULL } else { SqlState::IO_ERROR },
        format!("{what}: {error}"),
    )
}

fn external(error: &(dyn std::error::Error + 'static)) -> Report {
    if let Some(report) = error.downcast_ref::<Report>() {
        return report.clone();
    }
    if let Some(inner) = error.downcast_ref::<DataFusionError>() {
        return report(inner);
    }
    if let Some(inner) = error.downcast_ref::<ArrowError>() {
        return arrow(inner);
    }
    match error.source() {
        Some(source) => external(source),
        None => Report::internal(error.to_string()),
    }
}

fn arrow(error: &ArrowError) -> Report {
    match error {
        ArrowError::DivideByZero => Report::new(SqlState::DIVISION_BY_ZERO, "division by zero"),
        ArrowError::ArithmeticOverflow(_) => {
            Report::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value out of range")
        }
        ArrowError::OffsetOverflowError(_) => Report::new(SqlState::OUT_OF_MEMORY, "out of memory")
            .with_detail(
                "The values of one column that an operator holds at a time take more than 2 GB.",
            ),
        ArrowError::IoError(_, inner) => io_report(SPILL_FAILED, inner),
        ArrowError::ExternalError(inner) => external(inner.as_ref()),
        other => Report::internal(other.to_string()),
    }
}

fn first_line(message: &str) -> String {
    message.lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use datafusion::logical_expr::{InvariantLevel, LogicalPlanBuilder, lit, scalar_subquery};
    use datafusion::prelude::SessionContext;

    use super::*;

    async fn failure_of(plan: LogicalPlanBuilder) -> SqlState {
        let run = async {
            SessionContext::new().execute_logical_plan(plan.build()?).await?.collect().await
        };
        report(&run.await.unwrap_err()).sqlstate
    }

    fn two_rows() -> LogicalPlanBuilder {
        LogicalPlanBuilder::values(vec![vec![lit(1)], vec![lit(2)]]).unwrap()
    }

    fn as_scalar(subquery: LogicalPlanBuilder) -> LogicalPlanBuilder {
        let value = scalar_subquery(Arc::new(subquery.build().unwrap()));
        LogicalPlanBuilder::empty(true).project([value]).unwrap()
    }

    #[tokio::test]
    async fn negative_counts_are_recognised() {
        let limit = two_rows().limit_by_expr(None, Some(lit(-1_i64))).unwrap();
        assert_eq!(failure_of(limit).await, SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE);
        let offset = two_rows().limit_by_expr(Some(lit(-1_i64)), None).unwrap();
        assert_eq!(failure_of(offset).await, SqlState::INVALID_ROW_COUNT_IN_RESULT_OFFSET_CLAUSE);
    }

    #[tokio::test]
    async fn a_second_row_of_a_scalar_subquery_is_recognised() {
        assert_eq!(failure_of(as_scalar(two_rows())).await, SqlState::CARDINALITY_VIOLATION);
    }

    #[test]
    fn a_refused_scalar_subquery_is_recognised() {
        let two_columns = LogicalPlanBuilder::values(vec![vec![lit(1), lit(2)]]).unwrap();
        let error = as_scalar(two_columns).plan().check_invariants(InvariantLevel::Executable);
        assert_eq!(report(&error.unwrap_err()).sqlstate, SqlState::FEATURE_NOT_SUPPORTED);
    }
}
