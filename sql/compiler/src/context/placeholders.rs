//! Placeholder columns for window functions and set-returning functions, until the plan has nodes
//! that compute them.

use common::error::{ClauseProblem, Report};
use common::sqlstate::SqlState;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, TableReference};
use datafusion::logical_expr::Expr;
use functions::rewrite::Rewrite;

use crate::error::{CompileError, Result};

/// Qualifier of the columns that stand for window functions and for set-returning functions until
/// these are in the plan.
pub(crate) const WINDOW: &str = "\u{1}w";

pub(crate) const SET: &str = "\u{1}s";

/// The column that stands for the `at`-th of them.
pub(crate) fn placeholder(kind: &str, at: usize) -> Expr {
    Expr::Column(Column::new(Some(TableReference::bare(kind)), at.to_string()))
}

/// The numbers of the placeholders of a kind in an expression.
pub(crate) fn placeholders(expr: &Expr, kind: &str) -> Vec<usize> {
    let is_one = |c: &&Column| c.relation.as_ref().is_some_and(|r| r.table() == kind);
    expr.column_refs().into_iter().filter(is_one).filter_map(|c| c.name.parse().ok()).collect()
}

/// Whether an expression calls a set-returning function.
pub(crate) fn has_set(expr: &Expr) -> bool {
    !placeholders(expr, SET).is_empty()
}

pub(crate) fn replace_placeholders(expr: Expr, kind: &str, results: &[Expr]) -> Result<Expr> {
    let replaced = expr.rewrite_down(|e| {
        let found = match &e {
            Expr::Column(Column { relation: Some(relation), name, .. })
                if relation.table() == kind =>
            {
                name.parse::<usize>().ok().and_then(|at| results.get(at))
            }
            _ => None,
        };
        Ok(match found {
            Some(result) => Transformed::yes(result.clone()),
            None => Transformed::no(e),
        })
    })?;
    Ok(replaced.data)
}

/// The context of such a function's arguments, as messages call it.
pub(crate) const IN_FROM: &str = "functions in FROM";

/// A call of a set-returning function where none may be.
pub(crate) fn not_allowed(clause: &str) -> CompileError {
    let code = SqlState::FEATURE_NOT_SUPPORTED;
    let report = match clause {
        "aggregate" | "window" => Report::new(
            code,
            format!("{clause} function calls cannot contain set-returning function calls"),
        ),
        IN_FROM => Report::new(code, "set-returning functions must appear at top level of FROM"),
        clause => Report::in_clause(
            code,
            clause,
            ClauseProblem::NotAllowed("set-returning functions".to_owned()),
        ),
    };
    match clause {
        "aggregate" | "window" => report
            .with_hint(
                "You might be able to move the set-returning function into a LATERAL FROM item.",
            )
            .into(),
        _ => report.into(),
    }
}
