//! How far down a condition goes: as far as DataFusion moves it, where that keeps its meaning.
//!
//! DataFusion moves a condition through any operator whose new columns it does not name. That is wrong for one that names no column at all, below an
//! aggregate that makes a row of none, and for a volatile one, which is asked once for each row of the place where it was written. Conditions over the
//! input of an [`Apply`] go below it, so that the dependent plan runs for the rows alone that are wanted.

use std::sync::Arc;

use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::utils::{conjunction, split_conjunction_owned};
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, lit};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::simplify_predicates;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};

use crate::apply::Apply;

/// The rule, in the place of DataFusion's.
#[derive(Debug)]
pub(crate) struct PlaceFilters;

impl OptimizerRule for PlaceFilters {
    fn name(&self) -> &str {
        "place_filters"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(&self, plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, LogicalPlan::Filter(_)) {
            return PushDownFilter::new().rewrite(plan, config);
        }
        let (mut conditions, input) = stacked(plan);
        // DataFusion would make FALSE of `x = 1 AND x = 3`, which names no column.
        if simplify_predicates(conditions.clone())?.contains(&lit(false)) {
            conditions = vec![lit(false)];
        }
        let (moving, staying): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(|condition| may_pass(condition, &input));
        let below = match Apply::of(&input) {
            _ if moving.is_empty() => input,
            Some(apply) => apply.clone().with_input(Arc::new(filtered(LogicalPlan::clone(&apply.input), moving)?)).into_plan(),
            None => PushDownFilter::new().rewrite(filtered(input, moving)?, config)?.data,
        };
        Ok(Transformed::yes(filtered(below, staying)?))
    }
}

/// The conditions of the filters that a plan ends with, the lowest first, and what is below them.
fn stacked(plan: LogicalPlan) -> (Vec<Expr>, LogicalPlan) {
    let LogicalPlan::Filter(filter) = plan else { return (Vec::new(), plan) };
    let (mut conditions, input) = stacked(Arc::unwrap_or_clone(filter.input));
    let mut own = split_conjunction_owned(filter.predicate);
    own.retain(|condition| !conditions.contains(condition) || condition.is_volatile());
    conditions.extend(own);
    (conditions, input)
}

fn may_pass(condition: &Expr, operator: &LogicalPlan) -> bool {
    match operator {
        // PostgreSQL, too, asks a condition over one side of a join for that side's rows.
        _ if condition.is_volatile() => matches!(operator, LogicalPlan::Join(_)) && condition.any_column_refs(),
        LogicalPlan::Aggregate(_) | LogicalPlan::Join(_) => condition.any_column_refs(),
        _ => Apply::of(operator).is_none_or(|apply| condition.column_refs().iter().all(|column| apply.input.schema().has_column(column))),
    }
}

/// The rows of a plan for which all conditions hold.
pub(crate) fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(all) => Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter),
        None => Ok(plan),
    }
}
