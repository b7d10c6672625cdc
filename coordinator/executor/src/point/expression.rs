//! The expressions of point statements: compiled with the statement, except for some that read the
//! clock or the session.

use std::sync::{Arc, OnceLock};

use batch::row_expression::reads_catalog;
use batch::row_expression::{RowExpression, execution_props};
use common::datum::Datum;
use common::error::Report;
use common::types::SqlType;
use datafusion::common::config::ConfigOptions;
use datafusion::logical_expr::{Expr, Volatility};
use functions::context::{CatalogLookup, SessionSettings};
use schema::schema_view::SchemaView;

use crate::session::SessionState;
use crate::volatility::{is_at_most, is_immutable};

/// An expression over the row `t` and the parameters.
pub(crate) enum PointExpression {
    Compiled(RowExpression),
    /// It reads only the clock and the settings.
    OfClock(RowExpression),
    /// It reads the clock or the session, which it is given.
    Stable(RowExpression),
    /// The same in a form that must be compiled for each execution.
    PerExecution {
        expr: Expr,
        ty: SqlType,
        row: Arc<[SqlType]>,
        parameters: Arc<[SqlType]>,
    },
}

/// What such expressions find in one execution.
pub(crate) struct ExecutionContext<'a> {
    session: &'a SessionState,
    view: &'a SchemaView,
    context: OnceLock<Box<(SessionSettings, Arc<dyn CatalogLookup>)>>,
    config: OnceLock<Option<Arc<ConfigOptions>>>,
}

impl<'a> ExecutionContext<'a> {
    pub(crate) fn new(session: &'a SessionState, view: &'a SchemaView) -> Self {
        Self { session, view, context: OnceLock::new(), config: OnceLock::new() }
    }

    fn context(&self) -> &(SessionSettings, Arc<dyn CatalogLookup>) {
        self.context.get_or_init(|| {
            Box::new((self.session.expression_settings(), self.session.catalog_lookup(self.view)))
        })
    }

    fn config(&self) -> Option<&Arc<ConfigOptions>> {
        let (settings, lookup) = self.context();
        self.config
            .get_or_init(|| execution_props(settings, Some(Arc::clone(lookup))).config_options)
            .as_ref()
    }
}

impl PointExpression {
    /// An expression over a row of these types; `None` when it changes from call to call, or asks
    /// other tables.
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
        let compiled = RowExpression::compile(expr, &[("t", row)], parameters, ty, settings);
        if is_immutable(expr) {
            return compiled.map(|e| Some(Self::Compiled(e)));
        }
        if let Some(compiled) = compiled.ok().filter(RowExpression::takes_session) {
            return Ok(Some(if reads_catalog(expr) {
                Self::Stable(compiled)
            } else {
                Self::OfClock(compiled)
            }));
        }
        Ok(Some(Self::PerExecution {
            expr: expr.clone(),
            ty,
            row: row.into(),
            parameters: parameters.into(),
        }))
    }

    /// The value for a row and parameters.
    pub(crate) fn evaluate(
        &self,
        context: &ExecutionContext<'_>,
        rows: &[&[Datum]],
        values: &[Datum],
    ) -> Result<Datum, Report> {
        match self {
            Self::Compiled(expression) => expression.evaluate(rows, values),
            Self::OfClock(expression) => {
                let options = context.session.clock_options(context.view);
                expression.evaluate_in(Some(&options), rows, values)
            }
            Self::Stable(expression) => expression.evaluate_in(context.config(), rows, values),
            Self::PerExecution { expr, ty, row, parameters } => {
                let (settings, lookup) = context.context();
                RowExpression::compile_here(
                    expr,
                    &[("t", row)],
                    parameters,
                    *ty,
                    settings,
                    Arc::clone(lookup),
                )?
                .evaluate(rows, values)
            }
        }
    }
}
