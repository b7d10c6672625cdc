//! Where in the text an error is: at an expression's operator, or where it begins.

use common::error::{ClauseProblem, Report, SqlError};
use common::sqlstate::SqlState;
use datafusion::logical_expr::Expr;
use tree::{Expr as Tree, Span};

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::placeholders::has_set;
use crate::error::{CompileError, Result};

/// An error of an expression, at its operator or its first token.
pub(crate) fn placed(tree: &Tree, error: CompileError) -> CompileError {
    at(tree.focus, tree, error)
}

/// An error where an expression begins.
pub(crate) fn at_beginning(tree: &Tree, error: CompileError) -> CompileError {
    at(tree.span, tree, error)
}

/// An error about data is at the constant that is read only now. Without one it is an error of
/// computing, which PostgreSQL does later.
fn at(span: Span, tree: &Tree, error: CompileError) -> CompileError {
    if !error.sqlstate().as_str().starts_with("22") {
        return error.at(span);
    }
    let unread = tree.parts().find(|part| part.is_unknown() && part.as_text().is_some());
    error.at(unread.map_or(Span::NONE, |constant| constant.span))
}

impl Compiler<'_> {
    /// An expression as the condition of a clause.
    pub(crate) fn condition(
        &self,
        tree: &Tree,
        env: &Environment<'_>,
        clause: &str,
    ) -> Result<Expr> {
        let condition = self.expression(tree, env)?.expr;
        if env.sets_allowed && has_set(&condition) {
            let report =
                Report::in_clause(SqlState::DATATYPE_MISMATCH, clause, ClauseProblem::ReturnsSet);
            return Err(tree.span.locate(report).into());
        }
        Ok(condition)
    }

    /// Remembers where a column stands, for [`Self::at_ungrouped_column`].
    pub(crate) fn note_location(&self, column: &Expr, span: Span, env: &Environment<'_>) {
        let (Expr::Column(column) | Expr::OuterReferenceColumn(_, column)) = column else { return };
        // Inside of an aggregate a column is no matter of the groups.
        if env.collected.is_some()
            && (env.aggregates_allowed || env.clause == super::aggregates::DIRECT_ARGUMENTS)
        {
            self.column_locations.borrow_mut().entry(column.clone()).or_insert(span);
        }
    }

    /// An error of a column of the rows, which was found only when these were grouped.
    pub(crate) fn at_ungrouped_column(&self, column: &Expr, error: CompileError) -> CompileError {
        let span =
            column.try_as_col().and_then(|it| self.column_locations.borrow().get(it).copied());
        error.at(span.unwrap_or(Span::NONE))
    }
}
