//! Ordered-set aggregates under grouping sets, and those of an enclosing query.
//!
//! A key that a set omits is NULL in the direct arguments, but not in the aggregated ones. So each
//! direct argument becomes a column, which the aggregation computes for each set. A user-defined
//! aggregate needs none, because its function gets the direct arguments after the grouping.

use datafusion::common::Column;
use datafusion::logical_expr::Expr;
use functions::typed_expr::TypedExpr;
use tree::{Aggregate, Expr as Tree, Function, Kind, Node};

use crate::context::environment::Environment;
use crate::context::{Compiler, plan_name};
use crate::error::Result;
use crate::expr::aggregates::{DIRECT_ARGUMENTS, collector};

/// Whether a value reads the rows of this level of a query.
fn reads(value: &Tree, level: &Environment<'_>) -> bool {
    Node::Expr(value).expressions().any(|part| match part.kind {
        Kind::Column(column) => level.scope.table(column.item).is_some(),
        Kind::WholeRow(item) => level.scope.table(item).is_some(),
        _ => false,
    })
}

impl Compiler<'_> {
    /// Compiles an aggregate with WITHIN GROUP.
    pub(super) fn ordered_set(&self, call: &Aggregate, env: &Environment<'_>) -> Result<TypedExpr> {
        // The aggregate belongs to the innermost query whose rows it aggregates.
        let aggregated = || call.order_by.iter().map(|key| &key.value).chain(&call.filter);
        let mut levels = std::iter::successors(Some(env), |level| level.outer);
        let found = levels.find(|level| aggregated().any(|it| reads(it, level)));
        let owner = found.unwrap_or(env);
        // One call may become several aggregates. Unless it reads the rows of its own query, their
        // arguments would place them in different queries.
        let reads_own_rows = found.is_some_and(|level| std::ptr::eq(level, env));
        let needs_columns =
            owner.collected.is_some_and(|it| it.has_grouping_sets || !reads_own_rows);
        let has_final_call = match &call.call.function {
            Function::User(function) => self.routine(function.oid)?.same_as.is_none(),
            _ => false,
        };
        if !needs_columns || has_final_call {
            return self.any_aggregate(call, env);
        }
        let collected = collector(owner, "aggregate functions")?;

        let (mut call, mut columns) = (call.clone(), Vec::new());
        for argument in &mut call.call.arguments {
            if matches!(argument.kind, Kind::Constant(_) | Kind::Parameter(..)) {
                continue;
            }
            let value = self.expression(argument, &owner.inside(DIRECT_ARGUMENTS, false, false))?;
            let mut known = collected.direct_columns.borrow_mut();
            let is_same = |other: &Expr| *other == value.expr && !self.is_volatile(other);
            let at = known.iter().position(|(_, other)| is_same(other)).unwrap_or_else(|| {
                let name = Column::from_name(plan_name("direct", &self.unique("d")));
                known.push((name, value.expr.clone()));
                known.len() - 1
            });
            argument.kind = Kind::Output(columns.len());
            columns.push(TypedExpr { expr: Expr::Column(known[at].0.clone()), ..value });
        }
        let inside =
            Environment { direct_arguments: &columns, ..owner.inside(owner.clause, true, true) };
        let result = self.any_aggregate(&call, &inside)?;
        Ok(if std::ptr::eq(owner, env) { result } else { self.exported(result, collected) })
    }
}
