//! A locking subquery of one value, as in a job queue's `WHERE id = (SELECT … LIMIT 1 FOR UPDATE)`.
//!
//! The statement around it takes that value as one more parameter. So it is prepared once, and may
//! take the point path, where otherwise each execution would fill the rows into a copy of it.

use std::sync::Arc;

use arrow::datatypes::Field;
use common::datum::Datum;
use common::types::Scalar;
use compiler::bound::{Bound, BoundLocking, BoundStatement, RowCount};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::error::DataFusionError;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, LogicalPlan};

use super::for_update::is_scan_of;

/// The statement with a parameter in place of its only locking query, if that is such a subquery.
pub(crate) fn around(bound: &Bound) -> Option<Bound> {
    let [BoundLocking { types, limit: Some(RowCount::Value(limit)), called_with: None, .. }] =
        bound.locking.as_slice()
    else {
        return None;
    };
    let (&[ty], Some(Datum::Int8(1))) =
        (types.as_slice(), functions::resolve::constant(limit, Scalar::Int8.into()))
    else {
        return None;
    };
    if !matches!(
        bound.statement,
        BoundStatement::Query { .. } | BoundStatement::Update(_) | BoundStatement::Delete(_)
    ) {
        return None;
    }
    let mut around = Bound { locking: Vec::new(), ..bound.clone() };
    around.parameters.push(ty);
    let field = Arc::new(Field::new("", ty.arrow(), true));
    let parameter = Expr::Placeholder(Placeholder::new_with_field(
        format!("${}", around.parameters.len()),
        Some(field),
    ));
    let (mut is_replaced, mut is_scanned) = (false, false);
    let mut replace = |part: Expr| match &part {
        Expr::ScalarSubquery(query)
            if is_locked_value(&query.subquery)
                && *query.subquery.schema().field(0).data_type() == ty.arrow() =>
        {
            is_replaced = true;
            Ok(Transformed::yes(parameter.clone()))
        }
        _ => Ok(Transformed::no(part)),
    };
    let mut in_node = |node: LogicalPlan| {
        is_scanned |= is_scan_of(&node, 0);
        node.map_expressions(|expr| expr.transform_down(&mut replace))
    };
    around
        .statement
        .for_each_plan(&mut |plan| {
            *plan = std::mem::take(plan).transform_down_with_subqueries(&mut in_node)?.data;
            Ok::<_, DataFusionError>(())
        })
        .ok()?;
    (is_replaced && !is_scanned).then_some(around)
}

/// Whether a plan gives the one column of the locking query as it is.
fn is_locked_value(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => {
            matches!(&projection.expr[..], [only] if matches!(only.clone().unalias(), Expr::Column(_)))
                && is_locked_value(&projection.input)
        }
        LogicalPlan::SubqueryAlias(alias) => is_locked_value(&alias.input),
        _ => is_scan_of(plan, 0),
    }
}
