//! Plans that only filter one table and project its rows. If the filter gives a whole key,
//! the executor runs them by the point path, without steps.

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, DFSchema, ScalarValue, TableReference};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::effects::{has_subquery, needs_guard, waits};
use functions::routines::has_call;

/// The operators above the scan. Each may double the expressions.
const OPERATORS_MAX: usize = 8;

/// What a plan returns, given that at most one row passes its filter. Expressions name the
/// provider's columns as `t.<position>`.
pub struct SingleTable {
    pub provider: Arc<dyn TableProvider>,
    pub filter: Option<Expr>,
    pub outputs: Vec<Expr>,
}

impl SingleTable {
    /// `None` for a plan of any other shape.
    pub fn of(plan: &LogicalPlan) -> Option<Self> {
        Self::within(plan, OPERATORS_MAX)
    }

    /// The provider's column at a position.
    pub fn column(position: usize) -> Expr {
        Expr::Column(Column::new(Some(TableReference::bare("t")), position.to_string()))
    }

    fn within(plan: &LogicalPlan, operators_left: usize) -> Option<Self> {
        let is_positive =
            |count: &Expr| matches!(count, Expr::Literal(ScalarValue::Int64(Some(1..)), _));
        let is_idle = |key: &Expr| !needs_guard(key) && !key.is_volatile() && !has_subquery(key);
        let input = match plan {
            LogicalPlan::TableScan(scan)
                if scan.filters.is_empty() && scan.projection.is_none() =>
            {
                let outputs = (0..plan.schema().fields().len()).map(Self::column).collect();
                let provider = source_as_provider(&scan.source).ok()?;
                return Some(Self { provider, filter: None, outputs });
            }
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::Sort(sort) if sort.expr.iter().all(|key| is_idle(&key.expr)) => {
                &sort.input
            }
            // A filter above a limit would not be the one that leaves a single row for it.
            LogicalPlan::Limit(limit)
                if operators_left == OPERATORS_MAX
                    && limit.skip.is_none()
                    && limit.fetch.as_deref().is_some_and(is_positive) =>
            {
                &limit.input
            }
            _ => return None,
        };
        let mut below = Self::within(input, operators_left.checked_sub(1)?)
            .filter(|below| !below.outputs.iter().any(Expr::is_volatile))?;
        match plan {
            LogicalPlan::Projection(projection) => {
                let outputs = projection.expr.iter().map(|expr| below.value(expr, input.schema()));
                below.outputs = outputs.collect::<Option<_>>()?;
            }
            LogicalPlan::Filter(filter) => {
                let own = below.value(&filter.predicate, input.schema())?;
                below.filter = below.filter.into_iter().chain([own]).reduce(Expr::and);
            }
            _ => {}
        }
        Some(below)
    }

    /// An expression over its outputs, if that needs nothing but the row.
    fn value(&self, expr: &Expr, schema: &DFSchema) -> Option<Expr> {
        if waits(expr) || has_subquery(expr) || has_call(expr) || expr.contains_outer() {
            return None;
        }
        let translated = expr.clone().transform_up(|part| {
            Ok(match part {
                Expr::Column(name) => {
                    Transformed::yes(self.outputs[schema.index_of_column(&name)?].clone())
                }
                Expr::Alias(alias) => Transformed::yes(*alias.expr),
                other => Transformed::no(other),
            })
        });
        translated.ok().map(|translated| translated.data)
    }
}
