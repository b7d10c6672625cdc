//! By which columns a bound plan looks for rows: what `partita.advice` is derived from.

use common::ids::Oid;
use datafusion::common::Column;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator};
use functions::evaluation::barrier::Barrier;
use rpc::coordinator_api::Shape;

use crate::access::table::PartitaTable;

/// The shape of a plan and its subqueries.
pub fn of(plan: &LogicalPlan) -> Shape {
    let mut shape = Shape::default();
    // The closure never fails.
    _ = plan.apply_with_subqueries(|node| {
        let condition = match node {
            LogicalPlan::Filter(filter) => Some(&filter.predicate),
            LogicalPlan::Join(join) => {
                join.on
                    .iter()
                    .for_each(|(left, right)| compare(node, (left, right), true, &mut shape));
                join.filter.as_ref()
            }
            _ => None,
        };
        for part in condition.map(split_conjunction).unwrap_or_default() {
            match part {
                Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) => {
                    compare(node, (left, right), true, &mut shape)
                }
                Expr::BinaryExpr(BinaryExpr {
                    left,
                    op: Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq,
                    right,
                }) => {
                    compare(node, (left, right), false, &mut shape);
                }
                Expr::InList(list) if !list.negated => shape.equal.extend(source(node, &list.expr)),
                Expr::Between(between) if !between.negated => {
                    shape.bounded.extend(source(node, &between.expr))
                }
                _ => {}
            }
        }
        Ok(TreeNodeRecursion::Continue)
    });
    for columns in [&mut shape.equal, &mut shape.bounded] {
        columns.sort_unstable();
        columns.dedup();
    }
    shape
}

fn compare(node: &LogicalPlan, (left, right): (&Expr, &Expr), is_equal: bool, shape: &mut Shape) {
    let given = if is_equal { &mut shape.equal } else { &mut shape.bounded };
    match (source(node, left), source(node, right)) {
        (Some(left), Some(right)) if is_equal && left.0 != right.0 => {
            shape.joins.push([left, right])
        }
        (Some(column), None) if !right.any_column_refs() => given.push(column),
        (None, Some(column)) if !left.any_column_refs() => given.push(column),
        _ => {}
    }
}

/// The column of a table that an expression over a node's inputs is, as table and attnum.
fn source(node: &LogicalPlan, expr: &Expr) -> Option<(Oid, i16)> {
    match expr {
        Expr::Column(column) => in_inputs(node, column),
        Expr::Alias(alias) => source(node, &alias.expr),
        _ => None,
    }
}

fn in_inputs(node: &LogicalPlan, column: &Column) -> Option<(Oid, i16)> {
    let (input, at) = node
        .inputs()
        .into_iter()
        .find_map(|input| Some((input, input.schema().maybe_index_of_column(column)?)))?;
    output(input, at)
}

fn output(node: &LogicalPlan, at: usize) -> Option<(Oid, i16)> {
    match node {
        LogicalPlan::TableScan(scan) => {
            let at = scan
                .projection
                .as_ref()
                .map_or(Some(at), |projection| projection.get(at).copied())?;
            source_as_provider(&scan.source).ok()?.downcast_ref::<PartitaTable>()?.column(at)
        }
        LogicalPlan::Projection(projection) => source(node, projection.expr.get(at)?),
        LogicalPlan::SubqueryAlias(alias) => output(&alias.input, at),
        LogicalPlan::Filter(_) | LogicalPlan::Sort(_) | LogicalPlan::Join(_) => {
            in_inputs(node, &node.schema().qualified_field(at).into())
        }
        other => output(Barrier::beneath(other)?, at),
    }
}
