//! The expressions of point statements: compiled with the statement where they depend on nothing else, and for each execution where they read the clock
//! or the session.

use std::sync::{Arc, OnceLock};

use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use datafusion::logical_expr::{Expr, Volatility};
use functions::context::{CatalogLookup, SessionSettings};
use query::row_expression::RowExpression;
use schema::schema_view::SchemaView;

use crate::session::SessionState;
use crate::volatility::{is_at_most, is_immutable};

/// An expression over the row `t` and the parameters.
pub(crate) enum PointExpression {
    Compiled(RowExpression),
    /// It reads the clock or the session.
    Here {
        expr: Expr,
        ty: SqlType,
        row: Arc<[SqlType]>,
        parameters: Arc<[SqlType]>,
    },
}

/// What such expressions find in one execution.
pub(crate) struct Here<'a> {
    session: &'a SessionState,
    view: &'a SchemaView,
    context: OnceLock<(SessionSettings, Arc<dyn CatalogLookup>)>,
}

impl<'a> Here<'a> {
    pub(crate) fn new(session: &'a SessionState, view: &'a SchemaView) -> Self {
        Self { session, view, context: OnceLock::new() }
    }

    fn context(&self) -> &(SessionSettings, Arc<dyn CatalogLookup>) {
        self.context.get_or_init(|| (self.session.expression_settings(), self.session.catalog_lookup(self.view)))
    }
}

impl PointExpression {
    /// An expression over a row of these types; `None` when it changes from call to call, or asks other tables.
    pub(crate) fn plan(
        expr: &Expr,
        row: &[SqlType],
        parameters: &[SqlType],
        ty: SqlType,
        settings: &SessionSettings,
    ) -> Result<Option<Self>, Report> {
        if !is_at_most(expr, Volatility::Stable) {
            return Ok(None);
        }
        if is_immutable(expr) {
            return RowExpression::compile(expr, &[("t", row)], parameters, ty, settings).map(|e| Some(Self::Compiled(e)));
        }
        Ok(Some(Self::Here { expr: expr.clone(), ty, row: row.into(), parameters: parameters.into() }))
    }

    /// The value for a row and parameters.
    pub(crate) fn evaluate(&self, here: &Here<'_>, rows: &[&[Datum]], values: &[Datum]) -> Result<Datum, Report> {
        match self {
            Self::Compiled(expression) => expression.evaluate(rows, values),
            Self::Here { expr, ty, row, parameters } => {
                let (settings, lookup) = here.context();
                RowExpression::compile_here(expr, &[("t", row)], parameters, *ty, settings, Arc::clone(lookup))?.evaluate(rows, values)
            }
        }
    }
}
