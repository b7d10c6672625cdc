//! Filter pushdown: a condition goes down as far as DataFusion moves it, where that keeps its
//! meaning.
//!
//! DataFusion moves a condition through any operator whose new columns it does not name. That is
//! wrong for one that names no column at all, below an aggregate that makes a row of none.

use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::Transformed;
use datafusion::error::Result;
use datafusion::logical_expr::utils::split_conjunction_owned;
use datafusion::logical_expr::{Expr, Filter, LogicalPlan, lit};
use datafusion::optimizer::push_down_filter::PushDownFilter;
use datafusion::optimizer::simplify_expressions::simplify_predicates;
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use functions::effects::{has_part, needs_guard};
use functions::evaluation::barrier::Barrier;
use functions::evaluation::chains::conjunction;
use functions::rewrite::Rewrite;

use crate::optimizer::barriers::place_around;
use crate::optimizer::disjunctions::hidden;

/// The rule, which replaces DataFusion's.
#[derive(Debug)]
pub(crate) struct PlaceFilters;

impl OptimizerRule for PlaceFilters {
    fn name(&self) -> &str {
        "place_filters"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        config: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        if !matches!(plan, LogicalPlan::Filter(_)) {
            return pushed(plan, config);
        }
        let (conditions, input) = stacked(plan);
        let mut conditions: Vec<Expr> = conditions.into_iter().map(hidden).collect();
        // DataFusion would make FALSE of `x = 1 AND x = 3`, which names no column.
        if simplify_predicates(conditions.clone())?.contains(&lit(false)) {
            conditions = vec![lit(false)];
        }
        if let Some(beneath) = Barrier::beneath(&input) {
            return place_around(beneath.clone(), conditions).map(Transformed::yes);
        }
        let (moving, staying): (Vec<Expr>, Vec<Expr>) =
            conditions.into_iter().partition(|condition| may_pass(condition, &input));
        let below =
            if moving.is_empty() { input } else { pushed(filtered(input, moving)?, config)?.data };
        Ok(Transformed::yes(filtered(below, staying)?))
    }
}

/// One step of DataFusion's rule. It copies what is said of a join's key to the other side, where
/// `key::int > 0` may meet other texts: such copies go again.
fn pushed(plan: LogicalPlan, config: &dyn OptimizerConfig) -> Result<Transformed<LogicalPlan>> {
    let (above, below) = match &plan {
        LogicalPlan::Filter(filter) => (Some(&filter.predicate), filter.input.as_ref()),
        other => (None, other),
    };
    let join = match below {
        LogicalPlan::Join(join) if above.into_iter().chain(&join.filter).any(may_fail) => join,
        _ => return PushDownFilter::new().rewrite(plan, config),
    };
    let mut written: Vec<Expr> =
        above.into_iter().chain(&join.filter).cloned().flat_map(split_conjunction_owned).collect();
    written.extend(
        [&join.left, &join.right].into_iter().flat_map(|side| stacked(LogicalPlan::clone(side)).0),
    );
    let is_key = |column: &&Column| {
        join.on
            .iter()
            .any(|(left, right)| [left, right].iter().any(|key| key.try_as_col() == Some(column)))
    };
    let without_copies = |side| {
        let (mut conditions, input) = stacked(side);
        conditions.retain(|condition| {
            !may_fail(condition)
                || written.contains(condition)
                || !condition.column_refs().iter().all(is_key)
        });
        filtered(input, conditions).map(Transformed::yes)
    };
    let (staying, joined) = stacked(PushDownFilter::new().rewrite(plan.clone(), config)?.data);
    filtered(joined.rewrite_children(without_copies)?.data, staying).map(Transformed::yes)
}

/// Whether a condition may fail for some values of its columns.
fn may_fail(condition: &Expr) -> bool {
    has_part(condition, |part| {
        matches!(part, Expr::ScalarFunction(_)) && part.any_column_refs() && needs_guard(part)
    })
}

/// The conditions of the filters that a plan ends with, the lowest first, and what is below them.
fn stacked(plan: LogicalPlan) -> (Vec<Expr>, LogicalPlan) {
    let LogicalPlan::Filter(filter) = plan else { return (Vec::new(), plan) };
    let (mut conditions, input) = stacked(Arc::unwrap_or_clone(filter.input));
    let mut own = split_conjunction_owned(filter.predicate);
    own.retain(|condition| !conditions.contains(condition));
    conditions.extend(own);
    (conditions, input)
}

fn may_pass(condition: &Expr, operator: &LogicalPlan) -> bool {
    condition.any_column_refs()
        || !matches!(operator, LogicalPlan::Aggregate(_) | LogicalPlan::Join(_))
}

/// The rows of a plan for which all conditions hold.
pub(crate) fn filtered(plan: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    match conjunction(conditions) {
        Some(all) => Filter::try_new(all, Arc::new(plan)).map(LogicalPlan::Filter),
        None => Ok(plan),
    }
}
