//! Expressions of a statement that changes settings while it runs.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection};
use functions::effects::has_subquery;
use functions::evaluation::live_settings::{self, Readers};
use functions::typed_expr::TypedExpr;
use tree::Expr as Tree;

use crate::context::Compiler;
use crate::context::environment::Environment;
use crate::context::relation::Output;
use crate::error::Result;

impl Compiler<'_> {
    /// Notes the calls of `set_config` in a value.
    pub(crate) fn note_changed_settings(&self, value: &TypedExpr) {
        let affected = live_settings::affected_by(&value.expr);
        self.live_readers.set(self.live_readers.get().max(affected));
    }

    /// A plan runs the subqueries of a select list before its other expressions. So the outputs up
    /// to a `set_config` that precedes a subquery are computed in a step of their own.
    pub(crate) fn settings_before_subqueries(
        &self,
        plan: LogicalPlan,
        outputs: &mut [Output],
    ) -> Result<LogicalPlan> {
        if self.live_readers.get().is_none() {
            return Ok(plan);
        }
        let reader = outputs.iter().rposition(|output| has_subquery(&output.value.expr));
        let sets = |output: &Output| live_settings::affected_by(&output.value.expr).is_some();
        let Some(last) = outputs[..reader.unwrap_or(0)].iter().rposition(sets) else {
            return Ok(plan);
        };
        let earlier = &mut outputs[..=last];
        let plan = self.settings_before_subqueries(plan, earlier)?;
        let mut columns: Vec<Expr> =
            plan.schema().columns().into_iter().map(Expr::Column).collect();
        for Output { value, .. } in earlier {
            if value.expr.is_volatile() || has_subquery(&value.expr) {
                let name = self.unique("c");
                let column = Expr::Column(Column::from_name(&name));
                columns.push(std::mem::replace(&mut value.expr, column).alias(name));
            }
        }
        Ok(LogicalPlan::Projection(Projection::try_new(columns, Arc::new(plan))?))
    }

    /// Makes the calls [live](live_settings) that must see such changes.
    ///
    /// A live call cannot be the key of a lookup. So conditions get live calls only of
    /// `current_setting`, and only in a statement that calls `set_config` itself.
    pub(super) fn with_changed_settings(
        &self,
        tree: &Tree,
        value: TypedExpr,
        env: &Environment<'_>,
    ) -> Result<TypedExpr> {
        if tree.as_call().is_some() {
            self.note_changed_settings(&value);
        }
        let is_output = || env.collected.is_some() && self.securing.borrow().is_empty();
        let readers = match self.live_readers.get() {
            Some(readers) if is_output() => readers,
            Some(_) => Readers::CurrentSetting,
            None if self.calls_routines.get() && is_output() => Readers::CurrentSetting,
            None => return Ok(value),
        };
        Ok(TypedExpr { expr: live_settings::made_live(value.expr, readers)?, ..value })
    }
}
