//! [Security barriers](functions::evaluation::barrier) in the batch executor.
//!
//! DataFusion's logical rules move no expression through a node that they do not know. A barrier is
//! no operator: it is removed when the plan becomes physical, where filters stay in their order.

use datafusion::common::JoinType;
use datafusion::common::tree_node::Transformed;
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, lit};
use functions::evaluation::barrier::{Barrier, is_leakproof};
use functions::rewrite::Rewrite;

use crate::access::table::PartitaTable;
use crate::optimizer::filter_placement::filtered;

/// The barrier over a plan, with the leakproof conditions beneath it and the others above.
pub(crate) fn place_around(beneath: LogicalPlan, conditions: Vec<Expr>) -> Result<LogicalPlan> {
    let (moving, staying): (Vec<Expr>, Vec<Expr>) = conditions.into_iter().partition(is_leakproof);
    let beneath = staying.iter().try_fold(beneath, with_access_condition)?;
    filtered(Barrier::over(filtered(beneath, moving)?), staying)
}

/// Lets the scan of a table choose its partitions and keys by a condition that is evaluated later.
fn with_access_condition(plan: LogicalPlan, condition: &Expr) -> Result<LogicalPlan> {
    let columns = condition.column_refs();
    if columns.is_empty() || !columns.iter().all(|column| plan.schema().has_column(column)) {
        return Ok(plan);
    }
    let passes = match plan {
        LogicalPlan::TableScan(mut scan) => {
            if source_as_provider(&scan.source).is_ok_and(|table| table.is::<PartitaTable>())
                && scan.fetch.is_none()
                && !scan.filters.contains(condition)
            {
                scan.filters.push(condition.clone());
            }
            return Ok(LogicalPlan::TableScan(scan));
        }
        // No two relations of a statement have the same qualifier.
        LogicalPlan::Filter(_) | LogicalPlan::Projection(_) => true,
        LogicalPlan::Join(ref join) => {
            matches!(join.join_type, JoinType::Inner | JoinType::LeftSemi | JoinType::LeftAnti)
        }
        ref other => Barrier::beneath(other).is_some(),
    };
    if !passes {
        return Ok(plan);
    }
    let narrowed = |input| with_access_condition(input, condition).map(Transformed::yes);
    Ok(plan.rewrite_children(narrowed)?.data)
}

/// Replaces a barrier by its input. If that is a join, a filter stays in its place: it keeps other
/// joins, and sorts with their keys, from moving beneath.
pub(crate) fn remove_barrier(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let Some(beneath) = Barrier::beneath(&node) else { return Ok(Transformed::no(node)) };
    let mut last = beneath;
    while let LogicalPlan::Projection(projection) = last {
        last = &projection.input;
    }
    let is_join = matches!(last, LogicalPlan::Join(_));
    filtered(beneath.clone(), Vec::from_iter(is_join.then(|| lit(true)))).map(Transformed::yes)
}
