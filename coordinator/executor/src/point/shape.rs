//! What the point path needs to know of a SELECT, UPDATE or DELETE, from the plan of its rows.

use catalog::state::CatalogState;
use common::ids::Oid;
use compiler::bound::{Bound, BoundLocking, BoundStatement, ROW_IDENTITY};
use datafusion::logical_expr::Expr;
use functions::effects::{has_part, is_required_row};
use logical::LogicalQuery;
use logical::relation::Query;
use planner::SingleTable;

use crate::locks::for_update::is_scan_of;
use crate::point::subqueries::SubqueryValues;

/// A statement on one table that looks at nothing but a row's visible columns, `t.<i>`.
pub(super) struct Shape {
    pub(super) table: Oid,
    /// The rows are in partitions of the table.
    pub(super) in_partitions: bool,
    pub(super) filter: Option<Expr>,
    /// The result's columns, or for UPDATE the values of its assigned columns.
    pub(super) values: Vec<Expr>,
    /// Those values of an UPDATE that look at more. They are NULL among the others.
    pub(super) subqueries: Option<SubqueryValues>,
}

impl Shape {
    pub(super) fn of(bound: &Bound, catalog: &CatalogState) -> Option<Self> {
        let (plan, target) = match (&bound.statement, bound.locking.as_slice()) {
            (BoundStatement::Query { query }, []) => (&query.plan, None),
            (BoundStatement::Query { query }, [locking]) if returns_all(&query.plan, locking) => {
                (&locking.plan, None)
            }
            (BoundStatement::Update(update), []) if update.checks.is_empty() => {
                (&update.source, Some(update.target))
            }
            (BoundStatement::Delete(delete), []) => (&delete.source, Some(delete.target)),
            _ => return None,
        };
        let (subqueries, rest) = split_subqueries(bound, catalog).unzip();
        let Query { relation, outputs } = plan.query();
        let SingleTable { item, is_tree, filter, outputs } =
            SingleTable::of(relation, rest.as_ref().unwrap_or(outputs))?;
        let table = &item.table;
        let width = table.visible_columns().count();
        let values = match &bound.statement {
            BoundStatement::Query { query } => outputs.get(..query.columns.len())?.to_vec(),
            BoundStatement::Update(update) if outputs.len() == ROW_IDENTITY + 2 * width => update
                .assigned
                .iter()
                .map(|at| outputs[ROW_IDENTITY + width + at].clone())
                .collect(),
            BoundStatement::Delete(_) if outputs.len() == ROW_IDENTITY + width => Vec::new(),
            _ => return None,
        };
        let mut named = values.iter().chain(&filter).flat_map(Expr::column_refs);
        let suits = named.all(|column| column.name.parse().is_ok_and(|at: usize| at < width))
            && target.is_none_or(|target| target == table.oid)
            && (!is_tree || (table.is_declaratively_partitioned() && subqueries.is_none()))
            // A policy checks the new row in one of its values, which need not be assigned.
            && !outputs.iter().any(|output| has_part(output, is_required_row));
        let (table, in_partitions) = (table.oid, is_tree);
        suits.then_some(Self { table, in_partitions, filter, values, subqueries })
    }
}

fn split_subqueries(bound: &Bound, catalog: &CatalogState) -> Option<(SubqueryValues, Vec<Expr>)> {
    let BoundStatement::Update(update) = &bound.statement else { return None };
    let table = catalog.table(update.target)?;
    let columns: Vec<_> = table.visible_columns().map(|column| column.ty).collect();
    SubqueryValues::split(bound, update, &columns)
}

/// Whether a plan returns the rows of a locking query as they are.
fn returns_all(plan: &LogicalQuery, locking: &BoundLocking) -> bool {
    matches!(locking, BoundLocking { limit: None, offset: None, called_with: None, .. })
        && is_scan_of(plan.query(), 0)
}
