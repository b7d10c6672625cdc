//! The order that a SELECT inherits from a sorted view, WITH query or subquery in its FROM clause.
//!
//! PostgreSQL passes such rows on one by one, so their order survives conditions, subqueries and
//! the outer side of joins. Here subqueries become joins, and joins keep no order. So the sort's
//! keys are carried up as columns, and the SELECT is sorted by them. The first sort stays only
//! where something depends on it, such as a LIMIT.

use std::sync::Arc;

use common::types::Scalar;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Column, JoinType, TableReference};
use datafusion::logical_expr::{Expr, Join, LogicalPlan, Projection, SortExpr, lit};
use functions::effects::{has_subquery, waits};
use functions::resolve;
use functions::routines::has_call;
use functions::typed_expr::TypedExpr;
use tree::Expr as Tree;

use crate::context::outer_references::as_subquery;
use crate::context::{Compiler, needs_plan, plan_name};
use crate::error::Result;
use crate::query::joins::join_plan;
use crate::query::row_locks::LockedRows;
use crate::query::select::{Expressions, OrderItem};
use crate::query::{row_order, sorted};

/// Rows with the keys that they are to be sorted by.
struct Keyed {
    plan: LogicalPlan,
    keys: Vec<SortExpr>,
    /// They come from a LIMIT, or are all in memory.
    is_bounded: bool,
    /// A join or a subquery has come after the sort.
    is_shuffled: bool,
}

impl Compiler<'_> {
    /// Adds the order of the rows of FROM and WHERE to that of a SELECT without groups.
    pub(super) fn inherit_order(
        &self,
        plan: LogicalPlan,
        parts: &mut Expressions,
        distinct: Option<&[Tree]>,
    ) -> Result<LogicalPlan> {
        let Some(rows) = self.keyed(&plan, false)? else { return Ok(plan) };
        let is_distinct = matches!(distinct, Some([]));
        let is_at_risk = rows.is_shuffled
            || is_distinct
            || self.locks_rows.get()
            || !parts.windows.iter().all(|call| keeps_order(call, &[]))
            || !(parts.order.is_empty() && parts.distinct_on.is_empty())
            || parts.outputs.iter().any(|output| has_subquery(&output.value.expr))
            || parts.sets.iter().any(|set| has_subquery(&set.expr.expr));
        if !is_at_risk {
            return Ok(plan);
        }
        let is_inherited = parts.windows.iter().all(|call| keeps_order(call, &rows.keys))
            && self.extend_order(parts, &rows.keys, is_distinct);
        Ok(match parts.windows.is_empty() {
            true if is_inherited => rows.plan,
            false if is_inherited || rows.is_shuffled => sorted(rows.plan, rows.keys),
            _ => plan,
        })
    }

    /// The rows of FROM, sorted again if a join or a WHERE clause could lose their order.
    pub(super) fn in_inherited_order(
        &self,
        plan: LogicalPlan,
        has_filter: bool,
    ) -> Result<LogicalPlan> {
        let rows = self.keyed(&plan, false)?.filter(|rows| rows.is_shuffled || has_filter);
        Ok(rows.map_or(plan, |rows| sorted(rows.plan, rows.keys)))
    }

    /// Makes `keys` the SELECT's order, if they begin with what its own ORDER BY and DISTINCT need:
    /// PostgreSQL then does not sort again.
    fn extend_order(&self, parts: &mut Expressions, keys: &[SortExpr], is_distinct: bool) -> bool {
        let is_key = |value: &TypedExpr, key: &SortExpr| {
            matches!(value.expr, Expr::Column(_))
                && resolve::sort_key_expr(&self.cx(), value.clone())
                    .is_ok_and(|own| own.expr == key.expr)
        };
        let Some((written, rest)) = keys.split_at_checked(parts.order.len()) else { return false };
        let agrees = parts.order.iter().zip(written).all(|((item, descending, nulls), key)| {
            is_key(item.value(&parts.outputs), key)
                && (!key.asc, key.nulls_first) == (*descending, *nulls)
        });
        let compared: Vec<&TypedExpr> = match is_distinct {
            true => parts.outputs.iter().map(|output| &output.value).collect(),
            false => parts.distinct_on.iter().collect(),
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

    /// `None` if the plan's rows have no order. `keeps_sort`: an operator above depends on it.
    fn keyed(&self, plan: &LogicalPlan, keeps_sort: bool) -> Result<Option<Keyed>> {
        let (input, exprs, needs_sort): (&LogicalPlan, &[Expr], bool) = match plan {
            LogicalPlan::Sort(sort) => {
                let is_plain = |key: &SortExpr| !key.expr.is_volatile() && !needs_plan(&key.expr);
                return Ok(sort.expr.iter().all(is_plain).then(|| Keyed {
                    plan: if keeps_sort { plan.clone() } else { LogicalPlan::clone(&sort.input) },
                    keys: sort.expr.clone(),
                    is_bounded: false,
                    is_shuffled: false,
                }));
            }
            LogicalPlan::Join(join) if !keeps_sort => return self.keyed_join(join),
            LogicalPlan::TableScan(_) | LogicalPlan::Unnest(_)
                if self.arrives_in_order(plan)? =>
            {
                let (plan, keys) = (plan.clone(), Vec::new());
                let rows = Keyed { plan, keys, is_bounded: true, is_shuffled: false };
                return self.keyed_by_number(rows).map(Some);
            }
            LogicalPlan::Projection(node) => (&node.input, &node.expr, false),
            LogicalPlan::Filter(node) => {
                (&node.input, std::slice::from_ref(&node.predicate), false)
            }
            LogicalPlan::Limit(node) => (&node.input, &[], true),
            LogicalPlan::Window(node) => (&node.input, &node.window_expr, true),
            _ => match functions::evaluation::barrier::Barrier::beneath(plan) {
                Some(input) => (input, &[], false),
                None => return Ok(None),
            },
        };
        let Some(mut rows) = self.keyed(input, keeps_sort || needs_sort)? else { return Ok(None) };
        // Beneath a sort, these would run for the rows that a LIMIT leaves out.
        let has_effects = exprs.iter().any(|expr| expr.is_volatile() || waits(expr));
        let is_filter = matches!(plan, LogicalPlan::Filter(_));
        if has_effects && (is_filter || !rows.is_bounded)
            || !exprs.iter().all(|expr| keeps_order(expr, &rows.keys))
        {
            return Ok(None);
        }
        rows.is_shuffled |= exprs.iter().any(has_subquery);
        rows.is_bounded |= matches!(plan, LogicalPlan::Limit(_));
        if let LogicalPlan::Projection(projection) = plan {
            return self.projected_with_keys(projection, rows).map(Some);
        }
        rows.plan = plan.with_new_exprs(plan.expressions(), vec![rows.plan])?;
        Ok(Some(rows))
    }

    /// Whether rows have an order without having keys: those of a sorted locking query or of a
    /// user-defined function, and the sets of a sorted page.
    fn arrives_in_order(&self, plan: &LogicalPlan) -> Result<bool> {
        if let LogicalPlan::TableScan(scan) = plan {
            let source: &dyn std::any::Any = scan.source.as_ref();
            let queries = self.locking.borrow();
            let query = source.downcast_ref::<LockedRows>().and_then(|of| queries.get(of.number));
            return query.map_or(Ok(false), |query| Ok(self.keyed(&query.plan, true)?.is_some()));
        }
        let [input @ LogicalPlan::Projection(calls)] = plan.inputs()[..] else { return Ok(false) };
        Ok(match calls.input.as_ref() {
            LogicalPlan::EmptyRelation(_) => calls.expr.iter().any(has_call),
            _ => self.keyed(input, true)?.is_some_and(|rows| rows.is_bounded && !rows.is_shuffled),
        })
    }

    /// A join has the order of its outer side, and within that the order of a lateral subquery.
    fn keyed_join(&self, join: &Join) -> Result<Option<Keyed>> {
        let joined = |left, right| {
            join_plan(left, right, join.join_type, join.filter.clone().unwrap_or_else(|| lit(true)))
        };
        if !join.on.is_empty() || join.filter.iter().any(|on| on.is_volatile() || waits(on)) {
            return Ok(None);
        }
        let outer = |side: &LogicalPlan, kind: JoinType| -> Result<Option<Keyed>> {
            if ![JoinType::Inner, kind].contains(&join.join_type) {
                return Ok(None);
            }
            match self.keyed(side, false)? {
                // The rows that each one is joined with stay together, also where keys are equal.
                Some(rows) if rows.is_bounded && !rows.is_shuffled => {
                    self.keyed_by_number(rows).map(Some)
                }
                other => Ok(other),
            }
        };
        let Some(mut rows) = outer(&join.left, JoinType::Left)? else {
            let Some(rows) = outer(&join.right, JoinType::Right)? else { return Ok(None) };
            let plan = joined(LogicalPlan::clone(&join.left), rows.plan)?;
            return Ok(Some(Keyed { plan, is_shuffled: true, ..rows }));
        };
        let mut right = LogicalPlan::clone(&join.right);
        if let LogicalPlan::Subquery(lateral) = join.right.as_ref() {
            match self.keyed(&lateral.subquery, false)? {
                Some(inner) => {
                    rows.keys.extend(inner.keys);
                    right = LogicalPlan::Subquery(as_subquery(inner.plan));
                }
                // A sort would lose the order of each set.
                None if ends_with_set(&lateral.subquery) => return Ok(None),
                None => {}
            }
        }
        Ok(Some(Keyed { plan: joined(rows.plan, right)?, is_shuffled: true, ..rows }))
    }

    /// Adds each row's number as the last key.
    fn keyed_by_number(&self, mut rows: Keyed) -> Result<Keyed> {
        let call = self.row_number(Vec::new(), rows.keys.iter().map(row_order::key).collect())?;
        let (plan, number) = self.with_number(rows.plan, call)?;
        rows.keys.push(number.expr.sort(true, false));
        Ok(Keyed { plan, ..rows })
    }

    /// A projection that also passes on the columns of the keys.
    fn projected_with_keys(&self, projection: &Projection, mut rows: Keyed) -> Result<Keyed> {
        let (mut exprs, mut columns) = (projection.expr.clone(), projection.schema.columns());
        let mut passed_on = |part: Expr| {
            if !matches!(part, Expr::Column(_)) {
                return Ok(Transformed::no(part));
            }
            let at = exprs.iter().position(|expr| *unaliased(expr) == part).unwrap_or_else(|| {
                let alias = TableReference::bare(self.unique("order"));
                let name = plan_name("", alias.table());
                exprs.push(part.alias_qualified(Some(alias.clone()), &name));
                columns.push(Column::new(Some(alias), name));
                columns.len() - 1
            });
            Ok(Transformed::yes(Expr::Column(columns[at].clone())))
        };
        for key in &mut rows.keys {
            key.expr = std::mem::take(&mut key.expr).transform_up(&mut passed_on)?.data;
        }
        let plan = LogicalPlan::Projection(Projection::try_new(exprs, Arc::new(rows.plan))?);
        Ok(Keyed { plan, ..rows })
    }
}

/// False for a window function that needs its rows in another order.
fn keeps_order(expr: &Expr, keys: &[SortExpr]) -> bool {
    let Expr::WindowFunction(call) = unaliased(expr) else { return true };
    let (partition, order) = (&call.params.partition_by, &call.params.order_by);
    keys.split_at_checked(partition.len()).is_some_and(|(first, rest)| {
        first.iter().map(|key| &key.expr).eq(partition) && rest.starts_with(order)
    })
}

fn unaliased(expr: &Expr) -> &Expr {
    if let Expr::Alias(alias) = expr { &alias.expr } else { expr }
}

fn ends_with_set(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Limit(_) => {
            plan.inputs().into_iter().any(ends_with_set)
        }
        other => matches!(other, LogicalPlan::Unnest(_) | LogicalPlan::Values(_)),
    }
}
