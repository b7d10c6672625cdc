//! Where in the text an error is, as PostgreSQL points at it: at the operator that does not exist,
//! at the constant that cannot be read, or else where the expression begins.

use common::error::{ClauseProblem, ErrorKind, Report, SqlError};
use common::sqlstate::SqlState;
use common::types::SqlType;
use datafusion::logical_expr::Expr;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use syntax::ast::{Body, Expr as Tree, Kind, Literal, Query, visit};
use syntax::position::Span;

use crate::context::Binder;
use crate::context::environment::Environment;
use crate::error::{BindError, Result};

/// An error of an expression, at its operator or its first token.
pub(crate) fn placed(tree: &Tree, error: BindError) -> BindError {
    // PostgreSQL finds these when it no longer knows where the call was.
    if matches!(error, BindError::Function(functions::error::FunctionError::UndecidedPolymorphic)) {
        return error;
    }
    at(tree.focus, tree, error)
}

/// An error where an expression begins.
pub(crate) fn at_beginning(tree: &Tree, error: BindError) -> BindError {
    at(tree.span, tree, error)
}

/// An error about data is at the constant that causes it. Without one it is an error of
/// computing, which PostgreSQL does later.
fn at(span: Span, tree: &Tree, error: BindError) -> BindError {
    if !error.sqlstate().as_str().starts_with("22") {
        return error.at(span);
    }
    let report = error.report();
    if report.position.is_some() {
        return error;
    }
    let invalid = match report.kind.as_deref() {
        Some(ErrorKind::InvalidLiteral { text }) => Some(text.as_str()),
        _ => None,
    };
    let named = visit::find(tree, |it| (it.as_string()? == invalid?).then_some(it.span));
    let first = || {
        let is_text =
            |it: &Tree| matches!(it.kind, Kind::Literal(Literal::String(_) | Literal::Bits(_)));
        visit::find(tree, |it| {
            (is_text(it) || it.as_number().is_some() && std::ptr::eq(it, tree)).then_some(it.span)
        })
    };
    error.at(named.or_else(first).unwrap_or(Span::NONE))
}

/// An error of an output column of a query, at its expression there.
pub(crate) fn at_column(query: &Query, at: usize, error: BindError) -> BindError {
    match column_tree(query, at) {
        Some(tree) => at_beginning(tree, error),
        None => error,
    }
}

/// The expression of an output column, where the query has one expression for it.
pub(crate) fn column_tree(query: &Query, at: usize) -> Option<&Tree> {
    match &query.leftmost().body {
        // A star stands for any number of columns.
        Body::Select(select) => {
            let outputs = select.outputs.get(..=at)?;
            outputs.iter().all(|it| !it.value.is_star()).then(|| &outputs[at].value)
        }
        Body::Values(rows) => rows.first()?.get(at),
        _ => None,
    }
}

impl Binder<'_> {
    /// An expression as the condition of a clause.
    pub(crate) fn condition(
        &self,
        tree: &Tree,
        env: &Environment<'_>,
        clause: &str,
    ) -> Result<Expr> {
        let bound = self.expression(tree, env)?;
        let condition = resolve::to_boolean(&self.cx(), bound, clause)
            .map_err(|error| at_beginning(tree, error.into()))?
            .expr;
        // CASE has words of its own for it.
        if clause != "CASE/WHEN" && crate::context::placeholders::has_set(&condition) {
            let report =
                Report::in_clause(SqlState::DATATYPE_MISMATCH, clause, ClauseProblem::ReturnsSet);
            return Err(at_beginning(tree, report.into()));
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
    pub(crate) fn at_ungrouped_column(&self, column: &Expr, error: BindError) -> BindError {
        let span =
            column.try_as_col().and_then(|it| self.column_locations.borrow().get(it).copied());
        error.at(span.unwrap_or(Span::NONE))
    }

    /// The common type of expressions; an error points at the first one that does not match.
    pub(crate) fn common_type(
        &self,
        trees: &[&Tree],
        values: &[TypedExpr],
        what: &str,
    ) -> Result<SqlType> {
        let cx = self.cx();
        let ty = resolve::common_type(&cx, values, what).map_err(|error| {
            let fails = |count: &usize| resolve::common_type(&cx, &values[..*count], what).is_err();
            match (1..=values.len()).find(fails).and_then(|count| trees.get(count - 1)) {
                Some(tree) => at_beginning(tree, error.into()),
                None => error.into(),
            }
        })?;
        self.check_literals(values, ty).map(|()| ty)
    }
}
