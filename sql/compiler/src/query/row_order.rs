//! The order of a FROM item that ends with ORDER BY, for the aggregates that follow it:
//! `SELECT array_agg(x) FROM (SELECT x FROM t ORDER BY x) s`.
//!
//! A plan's operators keep no order that nobody asks for, so the rows get numbers at the sort, and
//! the aggregates are ordered by these.

use common::types::Scalar;
use datafusion::logical_expr::{Expr, SortExpr};
use functions::resolve::SortKey;
use functions::typed_expr::TypedExpr;
use logical::relation::{Item, Relation};
use tree::{Expr as Tree, Kind, Select};

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::sort_keys::depends_on_order;
use crate::error::Result;

impl Compiler<'_> {
    /// Numbers the rows at the sort that a relation ends with, if it does.
    pub(crate) fn number_at_sort(&self, relation: &mut Relation) -> Result<Option<SortKey>> {
        match relation {
            Relation::Sort { input, keys } => {
                let expr = TypedExpr::new(self.number_rows(input, keys)?, Scalar::Int8);
                Ok(Some(SortKey { expr, descending: false, nulls_first: false }))
            }
            Relation::Compute { input, .. }
            | Relation::Limit { input, .. }
            | Relation::Filter { input, .. } => self.number_at_sort(input),
            Relation::Join(block) => match block.items.as_mut_slice() {
                [Item::Derived(input)] => self.number_at_sort(input),
                _ => Ok(None),
            },
            _ => Ok(None),
        }
    }

    /// Numbers rows in the order of some keys, and returns the slot of the number.
    pub(super) fn number_rows(&self, rows: &mut Relation, keys: &[SortExpr]) -> Result<Expr> {
        let call = self.row_number(Vec::new(), keys.iter().map(key).collect())?;
        let (mut plan, _) = self.with_number(Plan::of(rows.take()), call)?;
        *rows = plan.relation;
        Ok(plan.columns.pop().map(|number| number.value).unwrap_or_default())
    }
}

/// A key of a sort in a plan as one of a window: it is in the form that is compared already.
pub(crate) fn key(key: &SortExpr) -> SortKey {
    SortKey {
        expr: TypedExpr::new(key.expr.clone(), Scalar::Bytea),
        descending: !key.asc,
        nulls_first: key.nulls_first,
    }
}

/// Whether a SELECT has an aggregate whose result depends on the order of its rows.
pub(crate) fn needs_order(select: &Select) -> bool {
    let trees = select.outputs.iter().map(|output| &output.value).chain(&select.having);
    trees.flat_map(Tree::parts).any(|part| match &part.kind {
        Kind::Aggregate(it) => {
            it.over.is_none() && it.call.built_in_name().is_some_and(depends_on_order)
        }
        _ => false,
    })
}
