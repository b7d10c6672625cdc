//! The end of a SELECT: its projection, DISTINCT and ORDER BY.

use std::collections::HashSet;

use common::sqlstate::SqlState;
use datafusion::logical_expr::{SortExpr, lit};
use functions::collation::Derivation;
use functions::resolve::{self, SortKey};
use functions::typed_expr::TypedExpr;
use tree::Expr as Tree;

use crate::context::Compiler;
use crate::context::plan::Plan;
use crate::context::relation::{Output, Relation};
use crate::error::{CompileError, Result};
use crate::expr::positions::at_beginning;
use crate::query::select::{Expressions, OrderItem};

/// The index of an output that rows are sorted by, whether descending, and whether NULLs come
/// first.
type OutputOrder = (usize, bool, bool);

impl Compiler<'_> {
    pub(crate) fn finish(
        &self,
        plan: Plan,
        parts: Expressions,
        distinct: Option<&[Tree]>,
    ) -> Result<Relation> {
        let visible = parts.outputs.len();

        let mut outputs = parts.outputs;
        let mut order: Vec<OutputOrder> = Vec::with_capacity(parts.order.len());
        for (item, descending, nulls_first) in parts.order {
            let at = match item {
                OrderItem::Output(at) => at,
                OrderItem::Value(value) => {
                    outputs.push(Output { name: String::new(), value, origin: None });
                    outputs.len() - 1
                }
            };
            order.push((at, descending, nulls_first));
        }
        // A column that is named again decides nothing.
        let mut seen = HashSet::new();
        order.retain(|(at, ..)| seen.insert(*at));
        let mut on: Vec<usize> = Vec::new();
        for key in parts.distinct_on {
            let value = key.value(&outputs);
            // Two volatile outputs differ even if they are written alike.
            if let OrderItem::Output(at) = key
                && self.is_volatile(&value.expr)
            {
                on.extend((!on.contains(&at)).then_some(at));
                continue;
            }
            let is_same = |at: &usize| self.group_alike(&outputs[*at].value, value);
            if on.iter().any(is_same) {
                continue;
            }
            // The select list may have a value twice, and ORDER BY may name either.
            let (sorted, known) = (order.iter().map(|(at, ..)| *at), on.len());
            on.extend(sorted.filter(is_same));
            if on.len() == known {
                on.push(index_among(value.clone(), &mut outputs, |a, b| self.group_alike(a, b)));
            }
        }
        refuse_conflicts(&outputs, order.iter().map(|(at, ..)| *at).chain(on.iter().copied()))?;
        // Volatile functions are called for the rows in their order, and not for those beyond a
        // limit.
        let is_late = |at: usize| {
            outputs[at].value.expr.is_volatile() && order.iter().all(|(key, ..)| *key != at)
        };
        let relation = match distinct.is_none() && !order.is_empty() && (0..visible).any(is_late) {
            true => self.sorted_first(plan, outputs, &order)?,
            false => self.sorted_last(self.project(plan, outputs)?, &order, distinct, &on)?,
        };
        if relation.columns.len() > visible {
            self.project(relation.plan, relation.columns[..visible].to_vec())
        } else {
            Ok(relation)
        }
    }

    fn order_keys(&self, outputs: &[Output], order: &[OutputOrder]) -> Result<Vec<SortKey>> {
        let key = |&(at, descending, nulls_first): &OutputOrder| {
            Ok(SortKey {
                expr: resolve::sort_key_expr(&self.cx(), outputs[at].value.clone())?,
                descending,
                nulls_first,
            })
        };
        order.iter().map(key).collect()
    }

    fn in_order(&self, plan: Plan, outputs: &[Output], order: &[OutputOrder]) -> Result<Plan> {
        let keys = self
            .order_keys(outputs, order)?
            .into_iter()
            .map(|key| SortExpr::new(key.expr.expr, !key.descending, key.nulls_first));
        self.sorted(plan, keys.collect())
    }

    /// The sort, and then the outputs that are none of its keys.
    fn sorted_first(
        &self,
        mut plan: Plan,
        mut outputs: Vec<Output>,
        order: &[OutputOrder],
    ) -> Result<Relation> {
        for (at, ..) in order {
            (plan, outputs[*at].value) = self.extend(plan, outputs[*at].value.clone())?;
        }
        self.project(self.in_order(plan, &outputs, order)?, outputs)
    }

    /// DISTINCT, and then the sort.
    fn sorted_last(
        &self,
        relation: Relation,
        order: &[OutputOrder],
        distinct: Option<&[Tree]>,
        on: &[usize],
    ) -> Result<Relation> {
        let relation = match distinct {
            Some([]) => self.distinct(relation)?,
            Some(trees) => {
                let firsts = self.distinct_on(relation.plan, &relation.columns, on, order);
                self.project(
                    firsts.map_err(|error| at_beginning(&trees[0], error))?,
                    relation.columns,
                )?
            }
            None => relation,
        };
        Ok(Relation { plan: self.in_order(relation.plan, &relation.columns, order)?, ..relation })
    }

    /// The first row, in the order of ORDER BY, of each set of rows with equal ON values.
    fn distinct_on(
        &self,
        plan: Plan,
        columns: &[Output],
        on: &[usize],
        order: &[OutputOrder],
    ) -> Result<Plan> {
        let leading = order.iter().take_while(|(at, ..)| on.contains(at)).count();
        if leading < order.len()
            && !on.iter().all(|key| order[..leading].iter().any(|(at, ..)| at == key))
        {
            let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
            return Err(CompileError::new(SqlState::INVALID_COLUMN_REFERENCE, message));
        }
        let mut partition_by = Vec::with_capacity(on.len());
        for &at in on {
            partition_by.push(resolve::group_key_expr(&self.cx(), columns[at].value.clone())?.expr);
        }
        let (plan, number) = self
            .with_number(plan, self.row_number(partition_by, self.order_keys(columns, order)?)?)?;
        self.filter(plan, number.expr.eq(lit(1_i64)))
    }

    /// Carries out DISTINCT ON before the select list is computed.
    pub(crate) fn first_of_each(&self, plan: Plan, parts: &mut Expressions) -> Result<Plan> {
        let mut keys = Vec::new();
        let settled = |item: &OrderItem| {
            resolve::settle_unknown(&self.cx(), item.value(&parts.outputs).clone())
        };
        let order = parts.order.iter().map(|(item, descending, nulls)| {
            let at = index_among(settled(item)?, &mut keys, |a, b| self.sort_alike(a, b));
            Ok((at, *descending, *nulls))
        });
        let order = order.collect::<Result<Vec<_>>>()?;
        let on = std::mem::take(&mut parts.distinct_on)
            .iter()
            .map(|key| Ok(index_among(settled(key)?, &mut keys, |a, b| self.group_alike(a, b))))
            .collect::<Result<Vec<_>>>()?;
        self.distinct_on(plan, &keys, &on, &order)
    }
}

/// The index of a value among outputs, to which it is added if it is new.
fn index_among(
    value: TypedExpr,
    outputs: &mut Vec<Output>,
    is_same: impl Fn(&TypedExpr, &TypedExpr) -> bool,
) -> usize {
    outputs.iter().position(|output| is_same(&output.value, &value)).unwrap_or_else(|| {
        outputs.push(Output { name: String::new(), value, origin: None });
        outputs.len() - 1
    })
}

/// A value by which rows are sorted or distinguished has one collation.
fn refuse_conflicts(outputs: &[Output], positions: impl Iterator<Item = usize>) -> Result<()> {
    for at in positions {
        outputs[at].value.collation.in_one_column(Derivation::Default, false)?;
    }
    Ok(())
}
