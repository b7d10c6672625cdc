//! Fences around rows that somebody may not see.
//!
//! What users have made may tell of the rows that it sees, and so may functions that do more than
//! compute. So nothing that stands above a table's policies, or above a view with
//! `security_barrier`, is computed for rows that these leave out: a fence keeps it from being moved
//! beneath. Binding puts one around each of them. Only once the statement is bound is it known what
//! stands above: then a fence goes that keeps off nothing, for it would keep conditions from the
//! table's key and indexes too.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as PlanResult;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, Limit, LogicalPlan, LogicalPlanBuilder, lit};

use crate::bound::{BoundLocking, BoundStatement};
use crate::context::Binder;
use crate::error::Result;

impl Binder<'_> {
    /// Nothing that stands above it is computed beneath it, as long as that may tell of rows.
    pub(crate) fn fence(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.has_fences.set(true);
        Ok(fenced(plan)?)
    }

    /// Takes away the fences that keep off nothing.
    pub(crate) fn settle_fences(
        &self,
        statement: &mut BoundStatement,
        locking: &mut [BoundLocking],
    ) -> Result<()> {
        if !self.has_fences.get() {
            return Ok(());
        }
        locking.iter_mut().flat_map(BoundLocking::plans).try_for_each(settle)?;
        statement.for_each_plan(&mut settle)
    }
}

/// A limit that no table reaches: no condition is moved through a limit.
fn fenced(plan: LogicalPlan) -> PlanResult<LogicalPlan> {
    LogicalPlanBuilder::from(plan).limit_by_expr(None, Some(lit(i64::MAX)))?.build()
}

/// What is within a fence.
fn within(plan: &LogicalPlan) -> Option<&Arc<LogicalPlan>> {
    match plan {
        LogicalPlan::Limit(Limit { skip: None, fetch: Some(fetch), input })
            if **fetch == lit(i64::MAX) =>
        {
            Some(input)
        }
        _ => None,
    }
}

fn settle(plan: &mut LogicalPlan) -> Result<()> {
    *plan = settled(std::mem::take(plan), false)?;
    Ok(())
}

/// The plan with those fences alone that keep something off; `tells`: something above it may tell
/// of rows.
fn settled(plan: LogicalPlan, tells: bool) -> PlanResult<LogicalPlan> {
    if let Some(inner) = within(&plan) {
        let inner = settled(LogicalPlan::clone(inner), false)?;
        return if tells { fenced(inner) } else { Ok(inner) };
    }
    let tells = tells || node_tells(&plan)?;
    let plan = if tells { with_harmless_within(plan)? } else { plan };
    let plan = plan.map_subqueries(|subquery| settled(subquery, tells).map(Transformed::yes))?.data;
    Ok(plan.map_children(|child| settled(child, tells).map(Transformed::yes))?.data)
}

/// Conditions right above a fence that tell nothing go beneath it, where they choose the way to the
/// rows.
fn with_harmless_within(plan: LogicalPlan) -> PlanResult<LogicalPlan> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(plan) };
    let Some(inner) = within(&filter.input) else { return Ok(plan) };
    let is_harmless = |expr: &Expr| {
        !tells(expr) && !functions::effects::has_subquery(expr) && !expr.contains_outer()
    };
    let (harmless, others): (Vec<Expr>, Vec<Expr>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(is_harmless);
    let Some(harmless) = conjunction(harmless) else { return Ok(plan) };
    let fence = fenced(LogicalPlan::Filter(Filter::try_new(harmless, Arc::clone(inner))?))?;
    match conjunction(others) {
        Some(others) => Filter::try_new(others, Arc::new(fence)).map(LogicalPlan::Filter),
        None => Ok(fence),
    }
}

/// Whether something that a node computes by itself, or in its subqueries, may tell of rows.
fn node_tells(plan: &LogicalPlan) -> PlanResult<bool> {
    let mut found = false;
    plan.apply_expressions(|expr| {
        found |= tells(expr);
        expr.apply(|part| {
            found |= functions::effects::subquery_of(part)
                .is_some_and(|subquery| plan_tells(&subquery.subquery));
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    Ok(found)
}

fn plan_tells(plan: &LogicalPlan) -> bool {
    plan.exists(node_tells).unwrap_or(true)
}

/// Whether an expression calls what a user has made, be it for an operator, a cast or a domain, or
/// does more than compute.
fn tells(expr: &Expr) -> bool {
    let does_more = |part: &Expr| Ok(part.is_volatile_node() && !functions::is_required_row(part));
    functions::routines::has_call(expr)
        || functions::domains::checks_by_routines(expr)
        || expr.exists(does_more).unwrap_or(true)
}
