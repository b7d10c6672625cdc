//! Aggregates and DISTINCT. Grouping sets are a union of aggregates over the same rows.

use arrow::datatypes::DataType;
use datafusion::common::{DFSchemaRef, ScalarValue};
use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, ExprSchemable, GroupingSet, SortExpr, lit,
};

use super::Lowering;
use crate::access::structures::{extreme_key, structures};
use crate::relation::{Compound, Item, Query, Relation};
use crate::slots::{Slot, SlotName, SlotSet, column, not_covered, substituted};

impl Lowering<'_> {
    /// A slot for each value, of the type of a schema's column.
    fn named(&mut self, values: Vec<Expr>, schema: &DFSchemaRef) -> Vec<(Slot, Expr)> {
        let typed = values.into_iter().zip(schema.fields());
        typed
            .map(|(value, field)| {
                (
                    self.symbols
                        .slots
                        .add(field.data_type().clone(), SlotName::Value(Box::new(value.clone()))),
                    value,
                )
            })
            .collect()
    }

    pub(super) fn aggregate(&mut self, aggregate: &Aggregate) -> Result<Query> {
        let input = self.query(&aggregate.input)?;
        if let [Expr::GroupingSet(sets)] = aggregate.group_expr.as_slice() {
            return self.grouping_sets(aggregate, sets, input);
        }
        let all =
            |this: &mut Self| this.exprs(aggregate.group_expr.iter().chain(&aggregate.aggr_expr));
        let (values, _) = self.within(aggregate.input.schema(), input.outputs, all)?;
        let (keys, calls) = values.split_at(aggregate.group_expr.len());
        let query = self.grouped(input.relation, keys, calls)?;
        if let Relation::Aggregate { input, keys, calls } = &query.relation
            && keys.is_empty()
            && let Some(outputs) = self.extremes(input, calls)
        {
            return Ok(Query { relation: Relation::unit(), outputs });
        }
        Ok(query)
    }

    /// The groups of one grouping set. Its outputs are the keys, and then the aggregates.
    fn grouped(&mut self, input: Relation, set: &[Expr], aggregates: &[Expr]) -> Result<Query> {
        let (mut keys, mut calls, mut outputs) = (Vec::new(), Vec::new(), Vec::new());
        for key in set {
            let slot = self.slot_of_value(key)?;
            keys.push((slot, key.clone()));
            outputs.push(column(slot));
        }
        for aggregate in aggregates {
            outputs.push(match (grouping_bits(aggregate, set), aggregate) {
                (Some(bits), _) => bits,
                (None, Expr::Literal(..)) => aggregate.clone(),
                (None, Expr::AggregateFunction(call)) if call.params.order_by.is_empty() => {
                    let slot = self.slot_of_value(aggregate)?;
                    calls.push((slot, call.clone()));
                    column(slot)
                }
                _ => return not_covered("this aggregate"),
            });
        }
        Ok(Query { relation: Relation::Aggregate { input: Box::new(input), keys, calls }, outputs })
    }

    fn grouping_sets(
        &mut self,
        aggregate: &Aggregate,
        grouping: &GroupingSet,
        input: Query,
    ) -> Result<Query> {
        let GroupingSet::GroupingSets(sets) = grouping else { return not_covered("this grouping") };
        let written = grouping.distinct_expr();
        let all = |this: &mut Self| this.exprs(written.iter().copied().chain(&aggregate.aggr_expr));
        let (values, _) = self.within(aggregate.input.schema(), input.outputs, all)?;
        let used: SlotSet = values.iter().flat_map(crate::slots::slots_in).collect();
        let outputs = used.iter().copied().map(column).collect();
        let rows = self.materialized(Query { relation: input.relation, outputs })?;
        let renamed: Vec<(Slot, Expr)> = used.into_iter().zip(rows.outputs).collect();
        let values: Vec<Expr> =
            values.iter().map(|value| substituted(value, &renamed)).collect::<Result<_>>()?;
        let (keys, calls) = values.split_at(written.len());
        let mut branches = Vec::with_capacity(sets.len());
        for set in sets {
            let is_in_set = |at: usize| written.get(at).is_some_and(|key| set.contains(key));
            let own: Vec<Expr> =
                (0..keys.len()).filter(|at| is_in_set(*at)).map(|at| keys[at].clone()).collect();
            let call = |(written, call): (&Expr, &Expr)| {
                grouping_bits(written, set).unwrap_or_else(|| call.clone())
            };
            let calls: Vec<Expr> = aggregate.aggr_expr.iter().zip(calls).map(call).collect();
            let mut branch = self.grouped(rows.relation.clone(), &own, &calls)?;
            // After the keys comes DataFusion's number of the set, which the compiler does not use.
            for at in (0..=keys.len()).filter(|at| !is_in_set(*at)) {
                branch.outputs.insert(
                    at,
                    lit(ScalarValue::try_from(aggregate.schema.field(at).data_type())?),
                );
            }
            branches.push(branch);
        }
        let keys = self.named(keys.to_vec(), &aggregate.schema);
        let slot_of_key = |key: &Expr| Some(keys[written.iter().position(|one| *one == key)?].0);
        let sets = sets.iter().map(|set| set.iter().filter_map(slot_of_key).collect()).collect();
        let over_keys = |(written, call): (&Expr, &Expr)| match written.clone().unalias() {
            Expr::AggregateFunction(mut own) if own.func.name() == "grouping" => {
                own.params.args =
                    own.params.args.iter().filter_map(slot_of_key).map(column).collect();
                Expr::AggregateFunction(own)
            }
            _ => call.clone(),
        };
        let calls = aggregate.aggr_expr.iter().zip(calls).map(over_keys).collect();
        let whole = Compound::GroupingSets { input: Box::new(rows.relation), keys, sets, calls };
        Ok(Query::union(branches, self.slots_of(&aggregate.schema), Some(whole)))
    }

    /// `min` and `max` of indexed columns, each as the first row in an order.
    fn extremes(
        &mut self,
        input: &Relation,
        calls: &[(Slot, AggregateFunction)],
    ) -> Option<Vec<Expr>> {
        let item = match input {
            Relation::Tree { item, .. } => item,
            Relation::Join(block) => match block.items.as_slice() {
                [Item::Table(item) | Item::Derived(Relation::Tree { item, .. })] => item,
                _ => return None,
            },
            _ => return None,
        };
        let key = |(slot, call): &(Slot, AggregateFunction)| {
            let ([value], None) = (call.params.args.as_slice(), &call.params.filter) else {
                return None;
            };
            let name =
                call.func.name().split('(').next().filter(|name| matches!(*name, "min" | "max"))?;
            let structures = structures(item, self.catalog, self.props).ok()?;
            let key = extreme_key(&structures, value, call.func.name().contains("(citext)"))?;
            let ty = value.get_type(&self.symbols.slots).ok()?;
            (ty == *self.symbols.slots.ty(*slot))
                .then(|| (SortExpr::new(key, name == "min", false), value.clone(), ty))
        };
        let keys: Vec<_> = calls.iter().map(key).collect::<Option<_>>()?;
        let first = |(key, value, ty): (SortExpr, Expr, DataType)| {
            let (mut block, outputs) = (input.clone().into_block(), vec![value]);
            self.symbols.restrict(&mut block, key.expr.clone().is_not_null()).ok()?;
            let sorted = Relation::Sort { input: Box::new(Relation::Join(block)), keys: vec![key] };
            Some(self.slot_for(Query { relation: sorted.first(1), outputs }, ty))
        };
        keys.into_iter().map(first).collect()
    }

    pub(super) fn distinct(&mut self, distinct: &Distinct) -> Result<Query> {
        let Distinct::All(plan) = distinct else { return not_covered("DISTINCT ON") };
        let input = self.query(plan)?;
        if input.outputs.is_empty() {
            return Ok(Query { relation: input.relation.first(1), outputs: Vec::new() });
        }
        let keys = self.named(input.outputs, plan.schema());
        let outputs = keys.iter().map(|(slot, _)| column(*slot)).collect();
        Ok(Query {
            relation: Relation::Aggregate {
                input: Box::new(input.relation),
                keys,
                calls: Vec::new(),
            },
            outputs,
        })
    }
}

/// The value of a call of GROUPING in a grouping set; `None` for any other aggregate.
fn grouping_bits(call: &Expr, set: &[Expr]) -> Option<Expr> {
    let Expr::AggregateFunction(call) = call.clone().unalias() else { return None };
    let bits =
        || call.params.args.iter().fold(0, |bits, arg| bits << 1 | i32::from(!set.contains(arg)));
    (call.func.name() == "grouping").then(|| lit(bits()))
}
