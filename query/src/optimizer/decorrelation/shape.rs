//! The shapes of correlated subqueries that DataFusion decorrelates correctly.

use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchema, JoinType};
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Subquery};
use functions::effects::{fails_readily, has_part, has_subquery, is_volatile_plan, subquery_of};

use crate::optimizer::apply::{Apply, visit_outer};

/// Subqueries that DataFusion's rules turn into joins of the same meaning.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Shape {
    /// Any rows, of which only the existence counts, or each of which is joined.
    Rows,
    /// One aggregate without groups.
    Aggregate,
}

impl Shape {
    pub(super) fn fits(self, subquery: &Subquery, around: &DFSchema) -> Result<bool> {
        // Without correlation there is nothing to pull up, whatever the subqueries in its own
        // expressions name.
        let is_dependent =
            |node: &LogicalPlan| Ok(node.contains_outer_reference() || Apply::of(node).is_some());
        if self == Self::Rows
            && subquery.outer_ref_columns.is_empty()
            && !subquery.subquery.exists(is_dependent)?
        {
            return Ok(true);
        }
        // All outer references mean the query right around.
        let mut near = true;
        visit_outer(&subquery.subquery, &mut |column| near &= around.has_column(column))?;
        if !near || !subquery.outer_ref_columns.is_empty() && is_volatile_plan(&subquery.subquery) {
            return Ok(false);
        }
        match self {
            Self::Rows => path(&subquery.subquery, false, around),
            Self::Aggregate => aggregate(&subquery.subquery, around),
        }
    }
}

fn names_outer(expr: &Expr, around: &DFSchema) -> bool {
    let named = |part: &Expr| match part {
        Expr::OuterReferenceColumn(_, column) => around.has_column(column),
        _ => subquery_of(part).is_some_and(|s| plan_names_outer(&s.subquery, around)),
    };
    expr.exists(|part| Ok(named(part))).unwrap_or(true)
}

fn plan_names_outer(plan: &LogicalPlan, around: &DFSchema) -> bool {
    let mut found = false;
    visit_outer(plan, &mut |column| found |= around.has_column(column)).is_err() || found
}

fn aggregate(plan: &LogicalPlan, around: &DFSchema) -> Result<bool> {
    match plan {
        LogicalPlan::Projection(projection)
            if !projection.expr.iter().any(|e| names_outer(e, around)) =>
        {
            aggregate(&projection.input, around)
        }
        LogicalPlan::Aggregate(node) => {
            let plain = node.group_expr.is_empty()
                && !node
                    .aggr_expr
                    .iter()
                    .any(|e| names_outer(e, around) || has_part(e, needs_own_rows));
            Ok(plain && path(&node.input, true, around)?)
        }
        _ => Ok(false),
    }
}

/// In a join, an aggregate is computed for groups that nobody asks for as well, and is NULL for no
/// rows unless it is `count`.
fn needs_own_rows(part: &Expr) -> bool {
    fails_readily(part)
        || matches!(part, Expr::AggregateFunction(call)
            if call.func.name().starts_with("regr_count"))
}

/// Whether all outer references are in filters below nothing but filters, projections and inner
/// joins.
fn path(plan: &LogicalPlan, equalities_only: bool, around: &DFSchema) -> Result<bool> {
    match plan {
        LogicalPlan::Filter(filter) => {
            for condition in split_conjunction_owned(filter.predicate.clone()) {
                if !names_outer(&condition, around) {
                    continue;
                }
                let in_subquery = has_subquery(&condition);
                if in_subquery || (equalities_only && !is_equality(&condition)) {
                    return Ok(false);
                }
            }
            path(&filter.input, equalities_only, around)
        }
        LogicalPlan::Projection(projection) => {
            // In a join it is computed for rows that the correlated conditions leave out.
            let is_guarded = projection.expr.iter().any(|e| has_part(e, fails_readily))
                && plan_names_outer(&projection.input, around);
            Ok(!is_guarded
                && !projection.expr.iter().any(|e| names_outer(e, around))
                && path(&projection.input, equalities_only, around)?)
        }
        LogicalPlan::Join(join) if join.join_type == JoinType::Inner => {
            let mut own = join.on.iter().flat_map(|(l, r)| [l, r]).chain(&join.filter);
            // Having met a correlated condition, DataFusion takes each further limit for one above
            // it, and drops it.
            let loses_limit = plan_names_outer(&join.left, around)
                && join.right.exists(|node| Ok(matches!(node, LogicalPlan::Limit(_))))?;
            Ok(!own.any(|e| names_outer(e, around))
                && !loses_limit
                && path(&join.left, equalities_only, around)?
                && path(&join.right, equalities_only, around)?)
        }
        other => Ok(!plan_names_outer(other, around)),
    }
}

/// `inner column = outer expression`.
fn is_equality(condition: &Expr) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
        return false;
    };
    let is_pair =
        |inner: &Expr, outer: &Expr| matches!(inner, Expr::Column(_)) && !outer.any_column_refs();
    is_pair(left, right) || is_pair(right, left)
}
