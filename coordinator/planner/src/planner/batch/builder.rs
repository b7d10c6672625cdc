//! A subtree while it is built, and expressions over its columns.

use std::collections::BTreeMap;
use std::sync::Arc;

use batch::describe::is_transparent;
use batch::optimizer::simplify::with_evident_type;
use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, DFSchema};
use datafusion::error::{DataFusionError, Result};
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{
    BinaryExpr, EmptyRelation, Expr, Filter, LogicalPlan, Operator, Projection,
};
use functions::effects::{has_part, needs_guard};
use functions::evaluation::chains::conjunction;
use functions::rewrite::Rewrite;
use functions::typed_expr::PLAN_NAME_SEPARATOR;
use logical::relation::TableItem;
use logical::slots::{Slot, SlotName, SlotSet, column, slot_of, slots_in};

use crate::cost;
use crate::expression::has_awaited_call;
use crate::planner::Planner;
use crate::steps::parameter_name;

/// The share of rows for which a condition holds that no statistics cover.
pub(super) const UNKNOWN_SHARE: f64 = 0.25;

/// The answer for what only the row executor runs.
pub(super) fn rows_only<T>() -> Result<T> {
    Err(DataFusionError::NotImplemented("this operator in the batch executor".into()))
}

#[derive(Clone, Copy)]
pub(super) struct Size {
    pub(super) rows: f64,
    /// What they would be without any filter.
    pub(super) unfiltered: f64,
}

impl Size {
    pub(super) fn of(rows: f64) -> Self {
        Self { rows, unfiltered: rows }
    }
}

#[derive(Clone)]
pub(super) struct Subtree {
    pub(super) plan: Arc<LogicalPlan>,
    /// Its columns.
    pub(super) slots: SlotSet,
    pub(super) size: Size,
    pub(super) cost: f64,
    /// The table by whose partitions its rows are divided.
    pub(super) home: Option<TableItem>,
    /// Its rows have an order, which a join would lose.
    pub(super) is_sorted: bool,
}

impl Subtree {
    pub(super) fn new(plan: LogicalPlan, slots: SlotSet, size: Size, cost: f64) -> Self {
        Self { plan: Arc::new(plan), slots, size, cost, home: None, is_sorted: false }
    }

    /// One row without columns.
    pub(super) fn unit() -> Self {
        let row = EmptyRelation { produce_one_row: true, schema: Arc::new(DFSchema::empty()) };
        Self::new(LogicalPlan::EmptyRelation(row), SlotSet::new(), Size::of(1.0), cost::BATCH_SCAN)
    }
}

pub(super) struct Builder<'p, 'a> {
    pub(super) planner: &'p mut Planner<'a>,
    /// The slots that have values before the subtree starts.
    pub(super) outer: &'p SlotSet,
    /// Those that it uses, and its subqueries that depend on none of its rows.
    pub(super) parameters: SlotSet,
    /// The columns of scans, which keep their names.
    pub(super) scanned: BTreeMap<Slot, Column>,
}

impl Planner<'_> {
    /// Whether the batch executor can compute an expression, apart from its correlated subqueries.
    /// The others run beforehand, so they must not fail where no row would have asked for them. A
    /// condition is taken to meet some row.
    pub(crate) fn suits_batches(&self, expr: &Expr, is_condition: bool) -> bool {
        let has_case = || has_part(expr, |part| matches!(part, Expr::Case(_)));
        let has_or = || {
            has_part(expr, |part| {
                matches!(part, Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }))
            })
        };
        let may_run_early = |slot: Slot| match self.symbols.subqueries.get(&slot) {
            Some(subquery) if subquery.has_effects => false,
            Some(_) if !matches!(self.slots.name(slot), SlotName::Subquery) => !has_case(),
            Some(subquery) if subquery.may_fail => is_condition && !has_case() && !has_or(),
            Some(subquery) if subquery.query.relation.may_have_several_rows() => {
                is_condition && !has_case()
            }
            _ => true,
        };
        !expr.is_volatile()
            && !has_awaited_call(expr)
            && slots_in(expr).into_iter().all(may_run_early)
    }
}

impl<'p, 'a> Builder<'p, 'a> {
    pub(super) fn new(planner: &'p mut Planner<'a>, outer: &'p SlotSet) -> Self {
        Self { planner, outer, parameters: SlotSet::new(), scanned: BTreeMap::new() }
    }

    /// The slots of the subtree's rows without which an expression cannot be computed.
    pub(super) fn needs(&self, expr: &Expr) -> SlotSet {
        &self.planner.symbols.needs(expr) - self.outer
    }

    pub(super) fn column(&self, slot: Slot) -> Column {
        self.scanned.get(&slot).cloned().unwrap_or_else(|| {
            let label = self.label(&column(slot));
            Column::new_unqualified(format!("{label}{PLAN_NAME_SEPARATOR}{slot}"))
        })
    }

    /// What EXPLAIN calls a computed column.
    fn label(&self, value: &Expr) -> String {
        let plain = |name: &str| name.split('(').next().unwrap_or(name).to_owned();
        match (slot_of(value).map(|slot| self.planner.slots.name(slot)), value) {
            (Some(SlotName::Column { column: name, .. } | SlotName::Plain(name)), _) => {
                name.clone()
            }
            (Some(SlotName::Value(value)), _) => self.label(value),
            (_, Expr::Cast(cast)) => self.label(&cast.expr),
            (_, Expr::AggregateFunction(call)) => plain(call.func.name()),
            (_, Expr::ScalarFunction(call)) => match (plain(call.name()), call.args.first()) {
                (name, Some(value)) if is_transparent(&name) => self.label(value),
                (name, _) if batch::describe::infix(&name).is_none() => name,
                _ => "value".into(),
            },
            _ => "value".into(),
        }
    }

    pub(super) fn value(&mut self, expr: &Expr, scope: &SlotSet) -> Result<Expr> {
        if self.planner.suits_batches(expr, false) { self.over(expr, scope) } else { rows_only() }
    }

    pub(super) fn condition(&mut self, expr: &Expr, scope: &SlotSet) -> Result<Expr> {
        if self.planner.suits_batches(expr, true) { self.over(expr, scope) } else { rows_only() }
    }

    pub(super) fn conjunction(&mut self, all: &[Expr], scope: &SlotSet) -> Result<Option<Expr>> {
        let each = all.iter().map(|condition| self.condition(condition, scope));
        each.collect::<Result<Vec<_>>>().map(conjunction)
    }

    fn over(&mut self, expr: &Expr, scope: &SlotSet) -> Result<Expr> {
        let translate = |part: Expr| match slot_of(&part) {
            None => Ok(Transformed::no(part)),
            Some(slot) if scope.contains(&slot) => {
                Ok(Transformed::yes(Expr::Column(self.column(slot))))
            }
            Some(slot) if self.needs(&part).is_empty() => {
                self.parameters.insert(slot);
                let field = Some(Arc::clone(self.planner.slots.field(slot)));
                Ok(Transformed::yes(Expr::Placeholder(Placeholder {
                    id: parameter_name(slot),
                    field,
                })))
            }
            Some(_) => rows_only(),
        };
        Ok(expr.clone().rewrite_up(translate)?.data)
    }

    /// The rows for which all conditions hold, which are about `share` of them.
    pub(super) fn filter(
        &mut self,
        mut input: Subtree,
        all: &[Expr],
        share: f64,
    ) -> Result<Subtree> {
        if let Some(condition) = self.conjunction(all, &input.slots)? {
            let condition = with_evident_type(condition)?.data;
            input.plan = Arc::new(LogicalPlan::Filter(Filter::try_new(condition, input.plan)?));
            input.cost += input.size.rows * cost::FUNCTION * f64::from(all.iter().any(needs_guard));
            input.size.rows *= share;
        }
        Ok(input)
    }

    /// The same rows with only these columns.
    pub(super) fn project(&mut self, input: Subtree, values: &[(Slot, Expr)]) -> Result<Subtree> {
        let mut exprs: Vec<Expr> = values.iter().map(|(_, value)| value.clone()).collect();
        let input = self.join_subqueries(input, &mut exprs)?;
        let exprs = exprs.iter().map(|expr| self.value(expr, &input.slots));
        let exprs = exprs.collect::<Result<Vec<_>>>()?;
        self.named(input, values.iter().map(|(slot, _)| *slot).zip(exprs))
    }

    /// The same with these columns besides its own, or in their place.
    pub(super) fn extend(&mut self, input: Subtree, values: &[(Slot, Expr)]) -> Result<Subtree> {
        if values.is_empty() {
            return Ok(input);
        }
        let kept = input.slots.iter().filter(|slot| values.iter().all(|(new, _)| new != *slot));
        let all: Vec<_> = kept.map(|slot| (*slot, column(*slot))).chain(values.to_vec()).collect();
        self.project(input, &all)
    }

    /// Gives the columns of a plan these slots, by position.
    pub(super) fn renamed(&self, input: Subtree, slots: &[Slot]) -> Result<Subtree> {
        let columns = input.plan.schema().columns().into_iter().map(Expr::Column);
        self.named(input, slots.iter().copied().zip(columns))
    }

    pub(super) fn named(
        &self,
        input: Subtree,
        values: impl Iterator<Item = (Slot, Expr)>,
    ) -> Result<Subtree> {
        let aliased = |(slot, value): (Slot, Expr)| match self.column(slot) {
            name if value.try_as_col() == Some(&name) => (slot, value),
            name => (slot, value.alias_qualified(name.relation, name.name)),
        };
        let (slots, exprs): (SlotSet, Vec<Expr>) = values.map(aliased).unzip();
        let plan = Arc::new(LogicalPlan::Projection(Projection::try_new(exprs, input.plan)?));
        Ok(Subtree { plan, slots, ..input })
    }

    /// About how many values some expressions have together, before any filter.
    pub(super) fn distinct<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, of: Size) -> f64 {
        let Planner { estimator, symbols, slots, .. } = &*self.planner;
        let of_slot = |slot: Slot| {
            let known = match slots.name(slot) {
                SlotName::Value(value) if !matches!(**value, Expr::AggregateFunction(_)) => {
                    estimator.distinct(value, symbols).filter(|_| value.any_column_refs())
                }
                _ => estimator.distinct(&column(slot), symbols),
            };
            known.unwrap_or(of.unfiltered)
        };
        let named: SlotSet = exprs.into_iter().flat_map(|expr| self.needs(expr)).collect();
        named.into_iter().map(of_slot).product::<f64>().min(of.unfiltered).max(1.0)
    }
}
