//! The parts of a cursor's query that PostgreSQL may evaluate after the first FETCH.
//!
//! It computes the whole input of a sort or an aggregate, and all rows of a function in FROM, for
//! the first row. Those rows are the first reader's, whoever goes on with the cursor.

use std::borrow::Cow;

use catalog::state::CatalogState;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use logical::relation::{Block, Item, Query, Relation, TableItem};
use logical::slots::slot_of;

/// A query that has the expressions and the relations of those parts.
pub(super) fn lazy_parts<'a>(state: &CatalogState, query: &'a Query) -> Cow<'a, Query> {
    let mut outputs = query.outputs.clone();
    let mut relation = &query.relation;
    let is_blocked = loop {
        relation = match relation {
            Relation::Limit { input, .. } | Relation::Barrier { input } => input,
            Relation::Compute { input, values } => {
                outputs.extend(values.iter().map(|(_, value)| value.clone()));
                input
            }
            Relation::Sort { input, keys } => {
                // PostgreSQL computes costly columns after the sort, unless they are its keys.
                outputs.retain(|output| keys.iter().all(|key| key.expr != *output));
                if let Relation::Compute { values, .. } = &**input {
                    let is_key = |slot| keys.iter().any(|key| slot_of(&key.expr) == Some(slot));
                    let others = values.iter().filter(|(slot, _)| !is_key(*slot));
                    outputs.extend(others.map(|(_, value)| value.clone()));
                }
                let first = keys.iter().map(|key| &key.expr).find(|key| !is_fixed(query, key));
                break first.is_some_and(|key| !is_indexed(state, query, key));
            }
            Relation::Aggregate { keys, .. } => {
                break !keys.iter().any(|(_, key)| is_indexed(state, query, key));
            }
            Relation::Join(block) => {
                outputs.extend(block.conditions.iter().cloned());
                match block.items.as_slice() {
                    [Item::Derived(input)] => input,
                    [Item::Derived(input), Item::Unnest { .. }] => break is_one_row(input),
                    _ => break false,
                }
            }
            _ => break false,
        };
    };
    match is_blocked {
        true => Cow::Owned(Query { relation: Relation::unit(), outputs }),
        false => Cow::Borrowed(query),
    }
}

fn is_one_row(mut relation: &Relation) -> bool {
    while let Relation::Compute { input, .. } = relation {
        relation = input;
    }
    relation.is_unit()
}

/// Whether a key may have one value in all rows, so that PostgreSQL does not sort by it.
fn is_fixed(query: &Query, key: &Expr) -> bool {
    let fixes = |one: &Expr, other: &Expr| one == key && !other.any_column_refs();
    let conditions = query.relations().flat_map(|relation| match relation {
        Relation::Join(Block { conditions, .. }) | Relation::Tree { conditions, .. } => {
            &**conditions
        }
        Relation::Filter { condition, .. } => std::slice::from_ref(&**condition),
        _ => &[],
    });
    matches!(key, Expr::Literal(..))
        || conditions.flat_map(split_conjunction).any(|part| {
            matches!(part, Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right })
                if fixes(left, right) || fixes(right, left))
        })
}

/// Whether an index may give rows in the order of a key, so that nothing has to be sorted.
fn is_indexed(state: &CatalogState, query: &Query, key: &Expr) -> bool {
    let leads = |item: &TableItem| {
        let indexes = state.indexes_of(&item.table);
        let of_indexes = indexes.filter_map(|index| Some(index.columns.first()?.attnum));
        let of_keys = item.table.uniques.iter().filter_map(|it| it.columns.first().copied());
        of_indexes.chain(of_keys).any(|attnum| match attnum {
            0 => !matches!(key, Expr::Column(_)),
            _ => item.column(attnum).as_ref() == Some(key),
        })
    };
    query.relations().any(|relation| match relation {
        Relation::Tree { item, .. } => leads(item),
        Relation::Join(block) => {
            block.items.iter().any(|item| matches!(item, Item::Table(table) if leads(table)))
        }
        _ => false,
    })
}
