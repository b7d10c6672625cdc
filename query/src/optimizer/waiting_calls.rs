//! Conditional evaluation of functions that wait: `CASE WHEN is_due THEN pg_try_advisory_lock(id)
//! END` locks only the rows that are due.
//!
//! DataFusion calls the functions that wait (locks, sleeps, signals to sessions) for all rows,
//! before the expression around them. So the conditions before such a call become columns, one
//! after the other, and the call gets NULL, for which it does nothing, in the rows that they keep
//! from it.

use std::sync::Arc;

use common::error::Report;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, JoinType};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{
    BinaryExpr, Case, Expr, Filter, LogicalPlan, Operator, Projection, binary_expr, lit, when,
};
use functions::effects::waits;

use crate::optimizer::short_circuit::guard_operands;

/// An operator whose calls that wait are made below it, for the rows that come to them.
pub(crate) fn lower_waiting_calls(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let lowered = |exprs: Vec<Expr>, input| {
        let mut steps = Steps(input);
        let exprs = exprs
            .into_iter()
            .map(|expr| Ok(names.save(&expr).restore(steps.lower(expr, &lit(true))?)))
            .collect::<Result<Vec<_>>>();
        exprs.map(|exprs| (exprs, steps.0))
    };
    Ok(Transformed::yes(match node {
        LogicalPlan::Projection(mut projection) if projection.expr.iter().any(waits) => {
            (projection.expr, projection.input) = lowered(projection.expr, projection.input)?;
            LogicalPlan::Projection(projection)
        }
        LogicalPlan::Aggregate(mut aggregate) if aggregate.aggr_expr.iter().any(waits) => {
            (aggregate.aggr_expr, aggregate.input) = lowered(aggregate.aggr_expr, aggregate.input)?;
            LogicalPlan::Aggregate(aggregate)
        }
        LogicalPlan::Filter(filter) if waits(&filter.predicate) => {
            filtered(filter.input, filter.predicate)?
        }
        LogicalPlan::Join(mut join) if join.filter.as_ref().is_some_and(waits) => {
            let refused = || {
                DataFusionError::External(Box::new(Report::unsupported(
                    "a function that waits in the condition of this join",
                )))
            };
            let condition = join
                .filter
                .take()
                .filter(|_| join.join_type == JoinType::Inner)
                .ok_or_else(refused)?;
            filtered(Arc::new(LogicalPlan::Join(join)), condition)?
        }
        other => return Ok(Transformed::no(other)),
    }))
}

fn filtered(input: Arc<LogicalPlan>, condition: Expr) -> Result<LogicalPlan> {
    let (schema, mut steps) = (Arc::clone(input.schema()), Steps(input));
    let conditions = datafusion::logical_expr::utils::split_conjunction_owned(condition);
    let (waiting, plain): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(waits);
    for condition in plain.into_iter().chain(waiting) {
        let condition = steps.lower(condition, &lit(true))?;
        steps.0 = Arc::new(
            guard_operands(LogicalPlan::Filter(Filter::try_new(condition, steps.0)?))?.data,
        );
    }
    Ok(LogicalPlan::Projection(Projection::new_from_schema(steps.0, schema)))
}

/// The plan below an operator, which gets more columns.
struct Steps(Arc<LogicalPlan>);

impl Steps {
    /// An expression without calls that wait, for the rows in which `reached` holds.
    fn lower(&mut self, expr: Expr, reached: &Expr) -> Result<Expr> {
        Ok(match expr {
            _ if !waits(&expr) => expr,
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: op @ (Operator::And | Operator::Or),
                right,
            }) => {
                let left = self.once(*left, reached)?;
                let is_open = if op == Operator::And {
                    left.clone().is_not_false()
                } else {
                    left.clone().is_not_true()
                };
                binary_expr(left, op, self.lower(*right, &reached.clone().and(is_open))?)
            }
            Expr::Case(case) => {
                let operand = case.expr.map(|operand| self.once(*operand, reached)).transpose()?;
                let (mut open, mut branches) = (reached.clone(), Vec::new());
                for (condition, result) in case.when_then_expr {
                    let holds =
                        self.once(operand.iter().cloned().fold(*condition, Expr::eq), &open)?;
                    branches
                        .push((Box::new(holds.clone()), Box::new(self.lower(*result, &holds)?)));
                    open = open.and(holds.is_not_true());
                }
                Expr::Case(Case::new(
                    None,
                    branches,
                    case.else_expr
                        .map(|result| self.lower(*result, &open).map(Box::new))
                        .transpose()?,
                ))
            }
            Expr::ScalarFunction(mut call) if call.func.as_async().is_some() => {
                if call.args.is_empty() && *reached != lit(true) {
                    return Err(crate::errors::raise(Report::unsupported(format!(
                        "{} under a condition",
                        call.func.name()
                    ))));
                }
                call.args = call
                    .args
                    .into_iter()
                    .map(|arg| self.once(arg, reached))
                    .collect::<Result<_>>()?;
                self.column(Expr::ScalarFunction(call))?
            }
            other => {
                other.map_children(|part| self.lower(part, reached).map(Transformed::yes))?.data
            }
        })
    }

    /// A column with the value in the rows that come to it, and NULL in the others.
    fn once(&mut self, value: Expr, reached: &Expr) -> Result<Expr> {
        match self.lower(value, reached)? {
            plain @ (Expr::Column(_) | Expr::Literal(..)) if *reached == lit(true) => Ok(plain),
            value => self.column(when(reached.clone(), value).end()?),
        }
    }

    fn column(&mut self, value: Expr) -> Result<Expr> {
        let mut all: Vec<Expr> = self.0.schema().columns().into_iter().map(Expr::Column).collect();
        let name = format!("\u{1}step{}", all.len());
        all.push(value.alias(&name));
        self.0 = Arc::new(
            guard_operands(LogicalPlan::Projection(Projection::try_new(
                all,
                Arc::clone(&self.0),
            )?))?
            .data,
        );
        Ok(Expr::Column(Column::from_name(name)))
    }
}
