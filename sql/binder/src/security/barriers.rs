//! Security barriers around rows that the current role may not see.
//!
//! User-defined code may leak the rows that it sees, and so may functions that do more than
//! compute. So nothing that stands above a table's policies, or above a view with
//! `security_barrier`, is computed for rows that these leave out: a barrier keeps it from being
//! moved beneath. Binding puts one around each of them. Only once the statement is bound is it
//! known what stands above: then a barrier that blocks nothing is removed, for it would keep
//! conditions from the table's key and indexes too.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::error::Result as PlanResult;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, Limit, LogicalPlan, LogicalPlanBuilder, lit};

use crate::bound::{BoundLocking, BoundStatement};
use crate::context::Binder;
use crate::error::Result;

impl Binder<'_> {
    /// Adds a security barrier: nothing above it that may leak rows is computed beneath it.
    pub(crate) fn security_barrier(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.has_barriers.set(true);
        Ok(with_barrier(plan)?)
    }

    /// Removes the barriers that block nothing.
    pub(crate) fn settle_barriers(
        &self,
        statement: &mut BoundStatement,
        locking: &mut [BoundLocking],
    ) -> Result<()> {
        if !self.has_barriers.get() {
            return Ok(());
        }
        locking.iter_mut().flat_map(BoundLocking::plans).try_for_each(settle)?;
        statement.for_each_plan(&mut settle)
    }
}

/// A limit that no table reaches: no condition is moved through a limit.
fn with_barrier(plan: LogicalPlan) -> PlanResult<LogicalPlan> {
    LogicalPlanBuilder::from(plan).limit_by_expr(None, Some(lit(i64::MAX)))?.build()
}

/// The input of a barrier, if the plan is one.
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

/// The plan with only the barriers that block something; `leaks`: something above it may leak
/// rows.
fn settled(plan: LogicalPlan, leaks: bool) -> PlanResult<LogicalPlan> {
    if let Some(inner) = within(&plan) {
        let inner = settled(LogicalPlan::clone(inner), false)?;
        return if leaks { with_barrier(inner) } else { Ok(inner) };
    }
    let leaks = leaks || node_leaks(&plan)?;
    let plan = if leaks { with_harmless_within(plan)? } else { plan };
    let plan = plan.map_subqueries(|subquery| settled(subquery, leaks).map(Transformed::yes))?.data;
    Ok(plan.map_children(|child| settled(child, leaks).map(Transformed::yes))?.data)
}

/// Leakproof conditions directly above a barrier move beneath it, where they can determine the
/// access path.
fn with_harmless_within(plan: LogicalPlan) -> PlanResult<LogicalPlan> {
    let LogicalPlan::Filter(filter) = &plan else { return Ok(plan) };
    let Some(inner) = within(&filter.input) else { return Ok(plan) };
    let is_harmless = |expr: &Expr| {
        !expr_leaks(expr) && !functions::effects::has_subquery(expr) && !expr.contains_outer()
    };
    let (harmless, others): (Vec<Expr>, Vec<Expr>) =
        split_conjunction_owned(filter.predicate.clone()).into_iter().partition(is_harmless);
    let Some(harmless) = conjunction(harmless) else { return Ok(plan) };
    let barrier = with_barrier(LogicalPlan::Filter(Filter::try_new(harmless, Arc::clone(inner))?))?;
    match conjunction(others) {
        Some(others) => Filter::try_new(others, Arc::new(barrier)).map(LogicalPlan::Filter),
        None => Ok(barrier),
    }
}

/// Whether something that a node computes by itself, or in its subqueries, may leak rows.
fn node_leaks(plan: &LogicalPlan) -> PlanResult<bool> {
    let mut found = false;
    plan.apply_expressions(|expr| {
        found |= expr_leaks(expr);
        expr.apply(|part| {
            found |= functions::effects::subquery_of(part)
                .is_some_and(|subquery| plan_leaks(&subquery.subquery));
            Ok(if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    })?;
    Ok(found)
}

fn plan_leaks(plan: &LogicalPlan) -> bool {
    plan.exists(node_leaks).unwrap_or(true)
}

/// Whether an expression calls user-defined code, be it for an operator, a cast or a domain, or
/// does more than compute.
fn expr_leaks(expr: &Expr) -> bool {
    let does_more = |part: &Expr| Ok(part.is_volatile_node() && !functions::is_required_row(part));
    functions::routines::has_call(expr)
        || functions::domains::checks_by_routines(expr)
        || expr.exists(does_more).unwrap_or(true)
}
