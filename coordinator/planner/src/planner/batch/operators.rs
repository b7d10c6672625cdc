//! The operators of a subtree that are neither scans nor joins.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::common::{Column, JoinType, NullHandling, ScalarValue, UnnestOptions};
use datafusion::error::Result;
use datafusion::logical_expr::expr::WindowFunction;
use datafusion::logical_expr::{
    Aggregate, Expr, GroupingSet, Limit, LogicalPlan, LogicalPlanBuilder, Sort, SortExpr, Union,
    Window, lit,
};
use logical::relation::{Compound, Query, Relation, with_stack};
use logical::slots::{Slot, SlotSet, column};

use super::builder::{Builder, Size, Subtree, UNKNOWN_SHARE, rows_only};
use super::scans::behind_barrier;
use crate::cost;

/// DataFusion plans each cell of VALUES by itself.
const VALUES_ROWS_MAX: usize = 1_000;

impl Builder<'_, '_> {
    pub(super) fn relation(&mut self, relation: &Relation) -> Result<Subtree> {
        self.planner.built += 1;
        with_stack(|| match relation {
            Relation::Join(block) => self.block(block, None),
            Relation::Compute { input, values } => {
                self.relation(input).and_then(|input| self.extend(input, values))
            }
            Relation::Aggregate { input, keys, calls } => {
                let slots: Vec<Slot> =
                    keys.iter().map(|key| key.0).chain(calls.iter().map(|call| call.0)).collect();
                let calls = calls.iter().map(|(_, call)| Expr::AggregateFunction(call.clone()));
                self.aggregate(input, keys, None, calls.collect(), &slots)
            }
            Relation::Sort { input, keys } => self.sort(input, keys),
            Relation::Limit { input, skip, fetch } => self.limit(input, [skip, fetch]),
            // Its condition is also one of the block around it.
            Relation::While { input, .. } => self.relation(input),
            Relation::Barrier { input } => self.relation(input).map(behind_barrier),
            Relation::Window { input, calls, .. } => self.window(input, calls),
            Relation::Materialized { rows, slots } => self.query(&rows.query, slots),
            Relation::Tree { item, conditions } => self.tree(item, conditions),
            Relation::Provided { provider, arguments, slots } => {
                self.provided(provider, arguments, slots)
            }
            Relation::Compound { operator, slots } => self.compound(operator, slots),
            Relation::Union { slots, origin: Some(origin), .. } => {
                let whole = self.compound(&origin.operator, slots)?;
                self.filter(whole, &origin.conditions, UNKNOWN_SHARE)
            }
            Relation::Union { branches, slots, origin: None } => self.union(branches, slots),
            Relation::Values { rows, slots } => self.values(rows, slots),
            Relation::Filter { .. }
            | Relation::Given { .. }
            | Relation::Shared { .. }
            | Relation::Recursion { .. } => rows_only(),
        })
    }

    /// A query with its outputs in these slots.
    fn query(&mut self, query: &Query, slots: &[Slot]) -> Result<Subtree> {
        let values: Vec<_> = slots.iter().copied().zip(query.outputs.iter().cloned()).collect();
        self.relation(&query.relation).and_then(|input| self.project(input, &values))
    }

    fn compound(&mut self, operator: &Compound, slots: &[Slot]) -> Result<Subtree> {
        match operator {
            Compound::FullJoin { sides, conditions } => {
                let [left, right] = &**sides;
                let (of_left, of_right) = slots.split_at(left.outputs.len());
                let (left, right) = (self.query(left, of_left)?, self.query(right, of_right)?);
                self.join(&left, &right, JoinType::Full, conditions)
            }
            Compound::GroupingSets { input, keys, sets, calls } => {
                self.aggregate(input, keys, Some(sets), calls.clone(), slots)
            }
        }
    }

    fn aggregate(
        &mut self,
        input: &Relation,
        keys: &[(Slot, Expr)],
        sets: Option<&[Vec<Slot>]>,
        mut calls: Vec<Expr>,
        slots: &[Slot],
    ) -> Result<Subtree> {
        if slots.is_empty() {
            return Ok(Subtree::unit());
        }
        let input = self.relation(input)?;
        let groups = self.distinct(keys.iter().map(|(_, key)| key), input.size);
        let input = self.extend(input, keys)?;
        let input = self.join_subqueries(input, &mut calls)?;
        let key = |slot: &Slot| Expr::Column(self.column(*slot));
        let grouping = match sets {
            None => keys.iter().map(|(slot, _)| key(slot)).collect(),
            Some(sets) => vec![Expr::GroupingSet(GroupingSet::GroupingSets(
                sets.iter().map(|set| set.iter().map(key).collect()).collect(),
            ))],
        };
        // DataFusion's rules for DISTINCT and GROUPING do not see through an alias.
        let mut names = HashSet::new();
        for (at, call) in calls.iter_mut().enumerate() {
            *call = match self.value(call, &input.slots)? {
                own if names.insert(own.schema_name().to_string()) => own,
                own => own.alias(at.to_string()),
            };
        }
        let rows = groups.min(input.size.rows).max(1.0);
        let work = input.size.rows * sets.map_or(1, <[_]>::len) as f64 + rows * calls.len() as f64;
        let plan = LogicalPlan::Aggregate(Aggregate::try_new(input.plan, grouping, calls)?);
        let (size, cost) =
            (Size { rows, unfiltered: groups }, input.cost + work * cost::BATCH_STEP);
        let mut outputs: Vec<Expr> =
            plan.schema().columns().into_iter().map(Expr::Column).collect();
        if sets.is_some() {
            // Nobody uses the number of the set, and resolving GROUPING removes it.
            outputs.remove(keys.len());
        }
        self.named(
            Subtree::new(plan, SlotSet::new(), size, cost),
            slots.iter().copied().zip(outputs),
        )
    }

    /// Gives computed keys columns. A sort would not account for their memory, and DataFusion does
    /// not always recognise the order of an expression.
    fn with_sort_keys<'e>(
        &mut self,
        input: Subtree,
        keys: impl IntoIterator<Item = &'e mut Expr>,
    ) -> Result<Subtree> {
        let mut computed: Vec<(Slot, Expr)> = Vec::new();
        for key in
            keys.into_iter().filter(|key| key.any_column_refs() && key.try_as_col().is_none())
        {
            let known = computed.iter().find(|(_, other)| other == key).map(|(slot, _)| *slot);
            let slot = known.map_or_else(|| self.planner.new_slot(key), Ok)?;
            let value = std::mem::replace(key, column(slot));
            computed.extend(known.is_none().then_some((slot, value)));
        }
        self.extend(input, &computed)
    }

    fn sort(&mut self, input: &Relation, keys: &[SortExpr]) -> Result<Subtree> {
        let input = self.relation(input)?;
        if keys.is_empty() {
            return Ok(input);
        }
        let mut values: Vec<Expr> = keys.iter().map(|key| key.expr.clone()).collect();
        let input = self.join_subqueries(input, &mut values)?;
        let input = self.with_sort_keys(input, &mut values)?;
        let key =
            |(key, value): (&SortExpr, &Expr)| Ok(key.with_expr(self.value(value, &input.slots)?));
        let expr = keys.iter().zip(&values).map(key).collect::<Result<_>>()?;
        Ok(Subtree {
            plan: Arc::new(LogicalPlan::Sort(Sort { expr, input: input.plan, fetch: None })),
            cost: input.cost + input.size.rows * cost::BATCH_ROW,
            home: None,
            is_sorted: true,
            ..input
        })
    }

    fn limit(&mut self, input: &Relation, counts: [&Option<Expr>; 2]) -> Result<Subtree> {
        let mut input = self.relation(input)?;
        // DataFusion removes a limit that keeps all rows, and then lets any condition pass.
        if counts[1].is_none() && self.planner.symbols.needs_fences {
            input = behind_barrier(input);
        }
        let fetched = counts[1].as_ref().and_then(|count| self.planner.estimator.count(count));
        let [skip, fetch] = counts.map(|count| {
            count.as_ref().map(|count| self.value(count, &SlotSet::new()).map(Box::new)).transpose()
        });
        let limit = Limit { skip: skip?, fetch: fetch?, input: input.plan };
        let size = Size { rows: input.size.rows.min(fetched.unwrap_or(f64::MAX)), ..input.size };
        Ok(Subtree { plan: Arc::new(LogicalPlan::Limit(limit)), size, home: None, ..input })
    }

    fn window(&mut self, input: &Relation, calls: &[(Slot, WindowFunction)]) -> Result<Subtree> {
        let (input, mut calls, mut exprs) = (self.relation(input)?, calls.to_vec(), Vec::new());
        let keys = calls.iter_mut().flat_map(|(_, WindowFunction { params, .. })| {
            params
                .partition_by
                .iter_mut()
                .chain(params.order_by.iter_mut().map(|key| &mut key.expr))
        });
        let mut input = self.with_sort_keys(input, keys)?;
        for (slot, call) in &calls {
            let call = self.value(&Expr::WindowFunction(Box::new(call.clone())), &input.slots)?;
            exprs.push(call.alias(self.column(*slot).name));
        }
        input.slots.extend(calls.iter().map(|(slot, _)| slot));
        Ok(Subtree {
            plan: Arc::new(LogicalPlan::Window(Window::try_new(exprs, input.plan)?)),
            cost: input.cost + input.size.rows * cost::BATCH_WINDOW_ROW * calls.len() as f64,
            home: None,
            is_sorted: true,
            ..input
        })
    }

    fn union(&mut self, branches: &[Query], slots: &[Slot]) -> Result<Subtree> {
        let each = branches.iter().map(|branch| self.query(branch, slots));
        let mut all = each.collect::<Result<Vec<Subtree>>>()?;
        if all.is_empty() {
            let null = |slot: &Slot| {
                Ok((*slot, lit(ScalarValue::try_from(self.planner.slots.ty(*slot))?)))
            };
            let nulls = slots.iter().map(null).collect::<Result<Vec<_>>>()?;
            let none = self.filter(Subtree::unit(), &[lit(false)], 1.0)?;
            return self.project(none, &nulls);
        }
        if all.len() == 1 {
            return Ok(all.remove(0));
        }
        let sum = |of: fn(&Subtree) -> f64| all.iter().map(of).sum();
        let size =
            Size { rows: sum(|one| one.size.rows), unfiltered: sum(|one| one.size.unfiltered) };
        let inputs = all.iter().map(|one| Arc::clone(&one.plan)).collect();
        let plan = LogicalPlan::Union(Union::try_new_with_loose_types(inputs)?);
        let whole = Subtree::new(plan, slots.iter().copied().collect(), size, sum(|one| one.cost));
        Ok(Subtree { is_sorted: all.iter().any(|one| one.is_sorted), ..whole })
    }

    fn values(&self, rows: &[Vec<Expr>], slots: &[Slot]) -> Result<Subtree> {
        let is_plain =
            |cell: &Expr| cell.as_literal().is_some_and(|it| !it.data_type().is_nested());
        if slots.is_empty() || rows.len() > VALUES_ROWS_MAX || !rows.iter().flatten().all(is_plain)
        {
            return rows_only();
        }
        let (plan, count) =
            (LogicalPlanBuilder::values(rows.to_vec())?.build()?, rows.len() as f64);
        let all = Subtree::new(plan, SlotSet::new(), Size::of(count), count * cost::SUBQUERY);
        self.renamed(all, slots)
    }

    /// Each row with the elements of its lists. The caller estimates their number.
    pub(super) fn unnest(
        &mut self,
        input: Subtree,
        lists: &[(Slot, Expr)],
        keeps_empty: bool,
    ) -> Result<Subtree> {
        let input = self.extend(input, lists)?;
        let columns: Vec<Column> = lists.iter().map(|(slot, _)| self.column(*slot)).collect();
        let nulls =
            if keeps_empty { NullHandling::PreserveAndExpandEmpty } else { NullHandling::Drop };
        let plan = LogicalPlanBuilder::from(input.plan)
            .unnest_columns_with_options(columns, UnnestOptions::new().with_null_handling(nulls))?;
        Ok(Subtree { plan: Arc::new(plan.build()?), home: None, ..input })
    }
}
