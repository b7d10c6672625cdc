//! A subquery in a select list runs for the rows that need it: not at all when nobody reads its
//! column, and not for those that ORDER BY … LIMIT leaves out. PostgreSQL spares them too, so that
//! they cannot fail.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::Column;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, Projection, Sort, SortExpr};
use datafusion::optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule};
use functions::effects::{has_subquery, is_volatile_plan};

use crate::optimizer::apply::{Apply, ApplyKind};

/// The rule.
#[derive(Debug)]
pub(crate) struct PlaceApplies;

impl OptimizerRule for PlaceApplies {
    fn name(&self) -> &str {
        "place_applies"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::TopDown)
    }

    fn rewrite(
        &self,
        plan: LogicalPlan,
        _: &dyn OptimizerConfig,
    ) -> Result<Transformed<LogicalPlan>> {
        let placed = match &plan {
            LogicalPlan::Projection(projection) => without_unread(projection)?,
            LogicalPlan::Sort(sort) => after_first_rows(sort)?,
            _ => None,
        };
        Ok(placed.map_or_else(|| Transformed::no(plan), Transformed::yes))
    }
}

/// The applies right below a projection that add a column and do nothing else, the last one first;
/// and what stands below them.
fn chain(projection: &Projection) -> (Vec<&Apply>, &Arc<LogicalPlan>) {
    let adds_column = |apply: &&Apply| {
        matches!(apply.kind, ApplyKind::Value | ApplyKind::Exists)
            && !is_volatile_plan(&apply.dependent)
    };
    let first = Apply::of(&projection.input).filter(adds_column);
    let applies: Vec<&Apply> =
        std::iter::successors(first, |apply| Apply::of(&apply.input).filter(adds_column)).collect();
    let below = applies.last().map_or(&projection.input, |apply| &apply.input);
    (applies, below)
}

/// The projection over these applies, and them over other rows.
fn rebuilt(
    projection: &Projection,
    applies: &[&Apply],
    rows: Arc<LogicalPlan>,
) -> Result<LogicalPlan> {
    let input = applies.iter().try_rfold(rows, |input, apply| {
        apply.over(input).map(|apply| Arc::new(apply.into_plan()))
    })?;
    Projection::try_new_with_schema(projection.expr.clone(), input, Arc::clone(&projection.schema))
        .map(LogicalPlan::Projection)
}

fn without_unread(projection: &Projection) -> Result<Option<LogicalPlan>> {
    let (applies, below) = chain(projection);
    if applies.is_empty() || projection.expr.iter().any(has_subquery) {
        return Ok(None);
    }
    let mut read: HashSet<Column> =
        projection.expr.iter().flat_map(Expr::column_refs).cloned().collect();
    let mut kept = Vec::with_capacity(applies.len());
    for apply in &applies {
        if apply.result().try_as_col().is_some_and(|result| read.contains(result)) {
            read.extend(apply.guard.iter().flat_map(Expr::column_refs).cloned());
            read.extend(apply.outer_columns()?.into_iter().map(|(column, _)| column));
            kept.push(*apply);
        }
    }
    (kept.len() < applies.len()).then(|| rebuilt(projection, &kept, Arc::clone(below))).transpose()
}

/// A sort that keeps its first rows stands once more below the applies, if they have no part in its
/// keys.
fn after_first_rows(sort: &Sort) -> Result<Option<LogicalPlan>> {
    let (Some(fetch), LogicalPlan::Projection(projection)) = (sort.fetch, sort.input.as_ref())
    else {
        return Ok(None);
    };
    let (applies, below) = chain(projection);
    if applies.is_empty()
        || below.max_rows().is_some_and(|rows| rows <= fetch)
        || projection.expr.iter().any(Expr::is_volatile)
    {
        return Ok(None);
    }
    let computed = |part: Expr| match part
        .try_as_col()
        .and_then(|column| projection.schema.maybe_index_of_column(column))
    {
        Some(at) => Ok(Transformed::yes(projection.expr[at].clone().unalias())),
        None => Ok(Transformed::no(part)),
    };
    let key = |key: &SortExpr| Ok(key.with_expr(key.expr.clone().transform_up(computed)?.data));
    let keys = sort.expr.iter().map(key).collect::<Result<Vec<_>>>()?;
    let is_known = |key: &SortExpr| {
        !has_subquery(&key.expr)
            && key.expr.column_refs().iter().all(|column| below.schema().has_column(column))
    };
    if !keys.iter().all(is_known) {
        return Ok(None);
    }
    let first_rows =
        LogicalPlan::Sort(Sort { expr: keys, input: Arc::clone(below), fetch: Some(fetch) });
    Ok(Some(LogicalPlan::Sort(Sort {
        input: Arc::new(rebuilt(projection, &applies, Arc::new(first_rows))?),
        ..sort.clone()
    })))
}
