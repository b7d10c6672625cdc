//! Sorts, aggregates and windows. The last two work on sorted rows, so they use the order of an
//! index, pass it on, and stop when a limit has its rows.

use std::sync::Arc;

use arrow::datatypes::{Field, Schema};
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{AggregateFunction, WindowFunction};
use datafusion::logical_expr::physical_planning_context::PhysicalPlanningContext;
use datafusion::logical_expr::{
    Expr, ExprSchemable, SortExpr, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition,
};
use datafusion::physical_expr::aggregate::AggregateExprBuilder;
use datafusion::physical_expr::{PhysicalExpr, expressions};
use datafusion::physical_planner::create_window_expr_with_name;
use logical::relation::Relation;
use logical::slots::{Slot, SlotSet, column, slot_of, slots_in};

use super::{FEW_ROWS, PipelineBuilder, Planner};
use crate::access::paths::Requirements;
use crate::cost;
use crate::steps::{Call, SortKey, Step, Window};

type Grouping<'r> = (&'r [(Slot, Expr)], &'r [(Slot, AggregateFunction)]);
type Windowing<'r> = (&'r [Expr], &'r [SortExpr], &'r [(Slot, WindowFunction)]);

impl Planner<'_> {
    /// The rows of a relation in all of the wanted order.
    pub(super) fn in_order(
        &mut self,
        relation: &Relation,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<()> {
        let presorted = self.relation(relation, line, wanted)?;
        self.sort(line, wanted.order, presorted)
    }

    fn sort(
        &mut self,
        line: &mut PipelineBuilder,
        order: &[SortExpr],
        presorted: usize,
    ) -> Result<()> {
        if presorted < order.len() {
            let key = |key: &SortExpr| {
                Ok(SortKey {
                    slot: self.slot(line, &key.expr)?,
                    descending: !key.asc,
                    nulls_first: key.nulls_first,
                })
            };
            let keys = order.iter().map(key).collect::<Result<_>>()?;
            line.estimate.cost += cost::sort(line.estimate.rows);

            line.stops_early &= presorted > 0;
            self.push(line, Step::Sort { keys, presorted });
        }
        Ok(())
    }

    /// About how many values some keys have among so many rows.
    fn groups<'e>(&self, keys: impl IntoIterator<Item = &'e Expr>, rows: f64) -> f64 {
        let distinct = |key| self.estimator.distinct(key, self.symbols).unwrap_or(rows.max(1.0));
        keys.into_iter().map(distinct).product::<f64>().min(rows)
    }

    /// About how many rows of its table have one value of a key.
    fn rows_of_group(&self, key: &Expr) -> f64 {
        let slots = slots_in(key);
        let item =
            self.symbols.tables.iter().find(|item| slots.range(item.slots()).next().is_some());
        let known = item.zip(self.estimator.distinct(key, self.symbols));
        known.map_or(FEW_ROWS, |(item, distinct)| {
            (self.estimator.table_rows(&item.table) / distinct).max(1.0)
        })
    }

    pub(super) fn aggregate(
        &mut self,
        input: &Relation,
        (keys, calls): Grouping<'_>,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        let (order, sorted) =
            grouping_order(keys.iter().map(|(slot, _)| column(*slot)), wanted.order);
        let value = |key: &SortExpr| {
            keys.iter()
                .find(|(slot, _)| slot_of(&key.expr) == Some(*slot))
                .map(|(_, value)| key.with_expr(value.clone()))
        };
        let by_values: Vec<SortExpr> = order.iter().filter_map(value).collect();
        let below = match (wanted.through(&by_values, sorted), by_values.last()) {
            (below @ Requirements { rows: Some(_), .. }, Some(last)) => {
                below.times(self.rows_of_group(&last.expr))
            }
            (below, _) => Requirements { rows: None, ..below },
        };
        let (outer, is_single) = (line.available.clone(), line.is_single);
        let presorted = self.relation(input, line, Requirements { may_miss: false, ..below })?;
        self.compute(line, keys)?;
        self.sort(line, &order, presorted)?;
        let calls: Vec<Call> =
            calls.iter().map(|(slot, call)| self.call(line, *slot, call)).collect::<Result<_>>()?;
        line.estimate.rows = match keys {
            [] => 1.0,
            _ => self.groups(keys.iter().map(|(_, value)| value), line.estimate.rows),
        };
        line.estimate.cost += line.estimate.rows * cost::GROUP * calls.len() as f64;
        let keys: Vec<Slot> = keys.iter().map(|(slot, _)| *slot).collect();
        line.available = outer;
        line.available.extend(keys.iter().chain(calls.iter().map(|call| &call.slot)));
        line.is_single = is_single && keys.is_empty();
        line.stops_early &= !keys.is_empty();
        // No two groups are equal in all keys.
        let sorted = if sorted == keys.len() { wanted.order.len() } else { sorted };
        self.push(line, Step::Aggregate { keys, calls });
        Ok(sorted)
    }

    fn call(
        &mut self,
        line: &mut PipelineBuilder,
        slot: Slot,
        call: &AggregateFunction,
    ) -> Result<Call> {
        let field = |(at, arg): (usize, &Expr)| {
            Ok(Field::new(at.to_string(), arg.get_type(&self.symbols.slots)?, true))
        };
        let fields: Vec<Field> =
            call.params.args.iter().enumerate().map(field).collect::<Result<_>>()?;
        let input = |(at, field): (usize, &Field)| {
            Arc::new(expressions::Column::new(field.name(), at)) as Arc<dyn PhysicalExpr>
        };
        let builder = AggregateExprBuilder::new(
            Arc::clone(&call.func),
            fields.iter().enumerate().map(input).collect(),
        );
        let function = builder
            .schema(Arc::new(Schema::new(fields)))
            .alias("value")
            .with_distinct(call.params.distinct)
            .build()?;
        let filter = call
            .params
            .filter
            .as_ref()
            .map(|filter| self.slot(line, filter).map(column))
            .transpose()?;
        let args = call
            .params
            .args
            .iter()
            .map(|arg| self.argument(line, arg, filter.as_ref()))
            .collect::<Result<_>>()?;
        Ok(Call {
            slot,
            function,
            args,
            filter: filter.map(|filter| self.value(line, &filter)).transpose()?,
        })
    }

    pub(super) fn window(
        &mut self,
        input: &Relation,
        (partition, order, calls): Windowing<'_>,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        // DISTINCT ON has its keys in both lists.
        let (mut keys, _) =
            grouping_order(partition.iter().cloned(), &[wanted.order, order].concat());
        let partitions = keys.len();
        keys.extend(
            order
                .iter()
                .inspect(|_| common::tasks::interrupt::check())
                .filter(|key| key.expr.any_column_refs() && !partition.contains(&key.expr))
                .cloned(),
        );
        let lookahead =
            calls.iter().try_fold(0, |most, (_, call)| Some(lookahead(call)?.max(most)));
        let only_numbers = calls.iter().all(|(_, call)| is_row_number(call));
        let mut sorted = wanted.met_by(&keys);
        let is_number = |key: &SortExpr| {
            key.asc
                && calls
                    .iter()
                    .any(|(slot, call)| is_row_number(call) && slot_of(&key.expr) == Some(*slot))
        };
        if partition.is_empty() && wanted.order.get(sorted).is_some_and(is_number) {
            sorted = wanted.order.len();
        }
        let mut below = wanted.through(&keys, sorted);
        match keys[..partitions].last() {
            Some(last) if below.rows.is_some() => {
                below = below.times(self.rows_of_group(&last.expr))
            }
            None if lookahead.is_none() || keys.is_empty() && !only_numbers => below.rows = None,
            _ => {}
        }
        // Rows may be numbered in any order, so the wanted one will do.
        let passes_order = keys.is_empty() && only_numbers && sorted == 0 && wanted.rows.is_some();
        let presorted = self.relation(input, line, if passes_order { wanted } else { below })?;
        for key in &mut keys {
            key.expr = column(self.slot(line, &key.expr)?);
        }
        self.sort(line, &keys, presorted)?;
        let step = self.window_step(line, keys.split_at(partitions), calls, lookahead)?;
        line.charge_rows(cost::GROUP * step.calls.len() as f64);
        line.available.extend(calls.iter().map(|(slot, _)| slot));

        self.push(line, Step::Window(Box::new(step)));
        Ok(if passes_order { presorted } else { sorted })
    }

    /// The keys are slots.
    fn window_step(
        &mut self,
        line: &mut PipelineBuilder,
        (partition, order): (&[SortExpr], &[SortExpr]),
        calls: &[(Slot, WindowFunction)],
        lookahead: Option<usize>,
    ) -> Result<Window> {
        let (mut numbers, mut over_slots) = (Vec::new(), Vec::new());
        for (slot, call) in calls {
            if is_row_number(call) {
                numbers.push(*slot);
                continue;
            }
            let mut call = call.clone();
            let params = &mut call.params;
            params.partition_by.clear();
            let keys = params.order_by.iter_mut().map(|key| &mut key.expr);
            let args = params.args.iter_mut().filter(|arg| arg.as_literal().is_none());
            for value in args.chain(params.filter.as_deref_mut()).chain(keys) {
                *value = column(self.slot(line, value)?);
            }
            over_slots.push((*slot, Expr::WindowFunction(Box::new(call))));
        }
        let inputs: SlotSet = over_slots.iter().flat_map(|(_, call)| slots_in(call)).collect();
        let fields = inputs
            .iter()
            .map(|slot| Field::new(slot.to_string(), self.slots.ty(*slot).clone(), true));
        let schema = DFSchema::try_from(Schema::new(fields.collect::<Vec<_>>()))?;
        let (props, context) = (self.estimator.props, PhysicalPlanningContext::default());
        let compiled = |(slot, call): &(Slot, Expr)| {
            Ok((*slot, create_window_expr_with_name(call, "value", &schema, props, &context)?))
        };
        let slots = |keys: &[SortExpr]| keys.iter().filter_map(|key| slot_of(&key.expr)).collect();
        Ok(Window {
            partition: slots(partition),
            order: slots(order),
            numbers,
            calls: over_slots.iter().map(compiled).collect::<Result<_>>()?,
            inputs: inputs.into_iter().collect(),
            schema: Arc::clone(schema.inner()),
            lookahead,
        })
    }
}

/// An order that brings equal keys together, and with how many keys of the wanted one it begins.
fn grouping_order(keys: impl Iterator<Item = Expr>, wanted: &[SortExpr]) -> (Vec<SortExpr>, usize) {
    let (mut rest, mut order): (Vec<Expr>, _) = (keys.collect(), Vec::new());
    for key in wanted {
        common::tasks::interrupt::check();
        let Some(at) = rest.iter().position(|own| *own == key.expr) else { break };
        order.push(key.with_expr(rest.remove(at)));
    }
    let met = order.len();
    order.extend(rest.into_iter().map(|key| key.sort(true, false)));
    (order, met)
}

fn is_row_number(call: &WindowFunction) -> bool {
    call.fun.name() == "pg_row_number"
}

/// See [`Window::lookahead`].
fn lookahead(call: &WindowFunction) -> Option<usize> {
    let offset = || match call.params.args.get(1) {
        None => Some(1),
        Some(Expr::Literal(ScalarValue::Int32(Some(offset)), _)) => {
            Some(offset.unsigned_abs() as usize)
        }
        Some(_) => None,
    };
    let frame = &call.params.window_frame;
    let of_frame = match &frame.end_bound {
        WindowFrameBound::Preceding(_) | WindowFrameBound::CurrentRow => Some(0),
        WindowFrameBound::Following(ScalarValue::UInt64(Some(rows)))
            if frame.units == WindowFrameUnits::Rows =>
        {
            usize::try_from(*rows).ok()
        }
        WindowFrameBound::Following(_) => None,
    };
    match call.fun.name() {
        "pg_row_number" | "pg_rank" | "pg_dense_rank" => Some(0),
        "pg_lag" | "pg_lead" => offset(),
        "first_value" | "last_value" | "nth_value" => of_frame,
        _ => of_frame.filter(|_| matches!(call.fun, WindowFunctionDefinition::AggregateUDF(_))),
    }
}
