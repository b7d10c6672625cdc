//! The order that a SELECT inherits from a sorted view, WITH query or subquery in its FROM clause.
//!
//! PostgreSQL passes such rows on one by one, so their order survives conditions, subqueries and
//! the outer side of joins. Here subqueries become joins, and joins keep no order. So the sort's
//! keys are found ([`super::keyed_rows`]), and the SELECT is sorted by them. The first sort stays
//! only where something depends on it, such as a LIMIT.

use common::types::Scalar;
use datafusion::logical_expr::{Expr, SortExpr};
use functions::effects::has_subquery;
use functions::resolve;
use functions::typed_expr::TypedExpr;
use tree::Expr as Tree;

use super::keyed_rows::keeps_order;
use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::error::Result;
use crate::operators::groups::window_of;
use crate::query::select::{Expressions, OrderItem};

impl Compiler<'_> {
    /// Adds the order of the rows of FROM and WHERE to that of a SELECT without groups.
    pub(super) fn inherit_order(
        &self,
        plan: Plan,
        parts: &mut Expressions,
        distinct: Option<&[Tree]>,
    ) -> Result<Plan> {
        let Some(rows) = self.keyed_plan(&plan)? else { return Ok(plan) };
        let windows = parts
            .windows
            .iter()
            .map(|call| Ok(window_of(&plan.resolved(call)?)))
            .collect::<Result<Vec<_>>>()?;
        let keep =
            |keys| windows.iter().all(|(partition, order)| keeps_order(partition, order, keys));
        let is_distinct = matches!(distinct, Some([]));
        let is_at_risk = rows.is_shuffled
            || is_distinct
            || self.locks_rows.get()
            || !keep(&[])
            || !(parts.order.is_empty() && parts.distinct_on.is_empty())
            || parts.outputs.iter().any(|output| has_subquery(&output.value.expr))
            || parts.sets.iter().any(|set| has_subquery(&set.expr.expr));
        if !is_at_risk {
            return Ok(plan);
        }
        let is_inherited =
            keep(&rows.keys) && self.extend_order(&plan, parts, &rows.keys, is_distinct);
        Ok(match parts.windows.is_empty() {
            true if is_inherited => Plan { relation: rows.relation, ..plan },
            false if is_inherited || rows.is_shuffled => Plan { relation: rows.sorted(), ..plan },
            _ => plan,
        })
    }

    /// The rows of FROM, sorted again if a join or a WHERE clause could lose their order.
    pub(super) fn in_inherited_order(&self, plan: Plan, has_filter: bool) -> Result<Plan> {
        Ok(match self.keyed_plan(&plan)?.filter(|rows| rows.is_shuffled || has_filter) {
            Some(rows) => Plan { relation: rows.sorted(), ..plan },
            None => plan,
        })
    }

    /// Makes `keys` the SELECT's order, if they begin with what its own ORDER BY and DISTINCT need:
    /// PostgreSQL then does not sort again.
    fn extend_order(
        &self,
        plan: &Plan,
        parts: &mut Expressions,
        keys: &[SortExpr],
        is_distinct: bool,
    ) -> bool {
        let is_key = |value: &TypedExpr, key: &SortExpr| {
            matches!(value.expr, Expr::Column(_))
                && resolve::sort_key_expr(&self.cx(), value.clone())
                    .is_ok_and(|own| plan.resolved(&own.expr).is_ok_and(|own| own == key.expr))
        };
        let Some((written, rest)) = keys.split_at_checked(parts.order.len()) else { return false };
        let agrees = parts.order.iter().zip(written).all(|((item, descending, nulls), key)| {
            is_key(item.value(&parts.outputs), key)
                && (!key.asc, key.nulls_first) == (*descending, *nulls)
        });
        let compared: Vec<&TypedExpr> = match is_distinct {
            true => parts.outputs.iter().map(|output| &output.value).collect(),
            false => parts.distinct_on.iter().map(|key| key.value(&parts.outputs)).collect(),
        };
        let compared_as = |key: &SortExpr| compared.iter().find(|value| is_key(value, key));
        let leading = keys.iter().take_while(|key| compared_as(key).is_some()).count();
        let leads = |value: &&TypedExpr| keys[..leading].iter().any(|key| is_key(value, key));
        if !agrees || !compared.iter().all(leads) {
            return false;
        }
        for key in rest {
            let item = match parts.outputs.iter().position(|output| is_key(&output.value, key)) {
                Some(at) => OrderItem::Output(at),
                None if is_distinct => break,
                None => OrderItem::Value(match compared_as(key) {
                    Some(value) => TypedExpr::clone(value),
                    None => TypedExpr::new(key.expr.clone(), Scalar::Bytea),
                }),
            };
            parts.order.push((item, !key.asc, key.nulls_first));
        }
        true
    }
}
