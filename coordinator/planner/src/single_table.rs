//! Queries that only filter one table and compute values of its rows. If the filter gives a whole
//! key, the executor runs them by the point path, without steps.

use datafusion::common::{Column, ScalarValue, TableReference};
use datafusion::logical_expr::Expr;
use functions::effects::{has_part, has_subquery, needs_guard, waits};
use functions::evaluation::chains::conjunction;
use functions::routines::has_call;
use logical::nested::is_reference;
use logical::relation::{Item, Relation, TableItem};
use logical::slots::slot_of;
use logical::substitution::Substitution;

/// What a query returns, given that at most one row passes its filter. Expressions name the table's
/// columns as `t.<position>`.
pub struct SingleTable<'a> {
    pub item: &'a TableItem,
    /// It also reads the tables that inherit from this one.
    pub is_tree: bool,
    pub filter: Option<Expr>,
    pub outputs: Vec<Expr>,
}

impl<'a> SingleTable<'a> {
    /// `None` for a query of any other shape.
    pub fn of(mut relation: &'a Relation, outputs: &[Expr]) -> Option<Self> {
        // A filter above a limit would not be the one that leaves a single row for it.
        if let Relation::Limit { input, skip: None, fetch: Some(count) } = relation
            && let Some(ScalarValue::Int64(Some(1..))) = count.as_literal()
        {
            relation = input;
        }
        let is_idle = |key: &Expr| !needs_guard(key) && !key.is_volatile() && !has_subquery(key);
        let mut conditions = Vec::new();
        let (item, is_tree) = loop {
            relation = match relation {
                Relation::Sort { input, keys }
                    if keys.iter().all(|key| outputs.contains(&key.expr) || is_idle(&key.expr)) =>
                {
                    input
                }
                Relation::Tree { item, .. } => break (item, true),
                Relation::Join(block) => {
                    conditions.extend(block.conditions.iter().rev());
                    match block.items.as_slice() {
                        [Item::Table(item)] => break (item, false),
                        [Item::Derived(input)] => input,
                        _ => return None,
                    }
                }
                _ => return None,
            };
        };
        let conditions = conditions.into_iter().rev().map(|one| over_row(one, item));
        let filter = conjunction(conditions.collect::<Option<Vec<_>>>()?);
        let outputs = outputs.iter().map(|one| over_row(one, item)).collect::<Option<_>>()?;
        Some(Self { item, is_tree, filter, outputs })
    }

    /// The table's column at a position.
    pub fn column(position: usize) -> Expr {
        Expr::Column(Column::new(Some(TableReference::bare("t")), position.to_string()))
    }
}

/// An expression over `t.<position>`, if it needs nothing but the row.
fn over_row(expr: &Expr, item: &TableItem) -> Option<Expr> {
    let position = |leaf: &Expr| {
        slot_of(leaf).filter(|slot| *slot <= item.oid_slot())?.checked_sub(item.first)
    };
    if waits(expr)
        || has_subquery(expr)
        || has_call(expr)
        || has_part(expr, |part| is_reference(part) && position(part).is_none())
    {
        return None;
    }
    Substitution::new(&|leaf| position(leaf).map(SingleTable::column)).of(expr.clone()).ok()
}
