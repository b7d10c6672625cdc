//! Columns of type `tid`. Their bytes can only be compared if all values are the `ctid` of rows, or
//! none is ([`functions::tid`]).

use common::types::{Scalar, SqlType};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use functions::tid;
use functions::typed_expr::TypedExpr;

use crate::context::Compiler;
use crate::context::relation::Relation;
use crate::error::Result;
use crate::query::row_locks::LockedRows;

/// The functions and operators that compare the elements of arrays.
const SEARCHES: [&str; 9] = [
    "array_position",
    "array_positions",
    "array_remove",
    "array_replace",
    "@>",
    "<@",
    "&&",
    "=",
    "<>",
];

impl Compiler<'_> {
    /// The arguments of a call, with short values if it searches an array of `tid`.
    pub(crate) fn with_searchable_tids(
        &self,
        name: &str,
        args: Vec<TypedExpr>,
    ) -> Result<Vec<TypedExpr>> {
        let is_array = |arg: &TypedExpr| arg.ty.scalar == Scalar::Tid && arg.ty.is_array;
        if !args.iter().any(is_array) || !SEARCHES.contains(&name) {
            return Ok(args);
        }
        let shortened = |arg: TypedExpr| match arg.ty {
            ty @ SqlType { scalar: Scalar::Tid, .. } => {
                self.cast_to(self.cast_to(arg, Scalar::Text.into())?, ty)
            }
            _ => Ok(arg),
        };
        args.into_iter().map(shortened).collect()
    }

    /// A condition over some plans' rows, after a comparison of bytes for each of its equalities
    /// between two `ctid` columns. That tells the planner that the values contain their rows' keys.
    pub(crate) fn with_full_tids(&self, condition: Expr, plans: &[&LogicalPlan]) -> Expr {
        let is_full = |value: &Expr| plans.iter().any(|plan| self.is_ctid(value, plan));
        let implied: Vec<Expr> = split_conjunction(&condition)
            .into_iter()
            .filter_map(tid::as_equality)
            .filter(|equal| !equal.is_full && is_full(equal.left) && is_full(equal.right))
            .map(|equal| equal.left.clone().eq(equal.right.clone()))
            .collect();
        implied.into_iter().fold(condition, |rest, first| first.and(rest))
    }

    /// Whether a value over a plan's rows is known to be a `ctid` that the statement has read.
    pub(crate) fn is_ctid(&self, value: &Expr, plan: &LogicalPlan) -> bool {
        let column = match value {
            Expr::Column(column) => column,
            Expr::Alias(alias) => return self.is_ctid(&alias.expr, plan),
            // The built-in ones of this type are `min` and `max`.
            Expr::AggregateFunction(call) => {
                return matches!(call.params.args.as_slice(), [arg] if self.is_ctid(arg, plan));
            }
            other => return tid::is_of_row(other),
        };
        let Some(at) = plan.schema().maybe_index_of_column(column) else { return false };
        let is_in = |input: &LogicalPlan| {
            self.is_ctid(&Expr::Column(input.schema().qualified_field(at).into()), input)
        };
        match plan {
            LogicalPlan::Projection(node) => self.is_ctid(&node.expr[at], &node.input),
            LogicalPlan::Aggregate(node) => {
                let mut values = node.group_expr.iter().chain(&node.aggr_expr);
                !matches!(node.group_expr.as_slice(), [Expr::GroupingSet(_)])
                    && values.nth(at).is_some_and(|value| self.is_ctid(value, &node.input))
            }
            LogicalPlan::Union(_) => plan.inputs().into_iter().all(is_in),
            LogicalPlan::TableScan(scan) => {
                let source: &dyn std::any::Any = scan.source.as_ref();
                let locked = source.downcast_ref::<LockedRows>();
                let queries = self.locking.borrow();
                locked.and_then(|rows| queries.get(rows.number)).is_some_and(|of| is_in(&of.plan))
            }
            LogicalPlan::Filter(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Window(_)
            | LogicalPlan::Distinct(_)
            | LogicalPlan::Join(_) => {
                plan.inputs().into_iter().any(|input| self.is_ctid(value, input))
            }
            _ => false,
        }
    }

    /// The sides of a set operation, with short values in each column that may have both kinds.
    pub(crate) fn with_comparable_tids(&self, mut sides: [Relation; 2]) -> Result<[Relation; 2]> {
        for at in 0..sides[0].columns.len() {
            let is_ctid = |side: &Relation| self.is_ctid(&side.columns[at].value.expr, &side.plan);
            if !tid::is_tid(sides[0].columns[at].value.ty) || sides.iter().all(is_ctid) {
                continue;
            }
            for side in &mut sides {
                let mut columns = side.columns.clone();
                columns[at].value.expr = tid::shortened(columns[at].value.expr.clone());
                *side = self.project(side.plan.clone(), columns)?;
            }
        }
        Ok(sides)
    }
}
