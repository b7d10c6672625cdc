//! The operators that are no joins.

use std::sync::Arc;

use arrow::datatypes::DataType;
use common::types::Scalar;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchemaRef, JoinType, NullHandling};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate, Distinct, Expr, Limit, LogicalPlan, RecursiveQuery, Sort, SortExpr, Union, Unnest,
    Values, Window,
};

use super::Lowering;
use crate::relation::{Item, Query, Relation, Usage};
use crate::slots::{Slot, SlotName, column, not_covered, slot_of};

fn columns(slots: &[Slot]) -> Vec<Expr> {
    slots.iter().copied().map(column).collect()
}

impl Lowering<'_> {
    fn exprs<'e>(&mut self, exprs: impl IntoIterator<Item = &'e Expr>) -> Result<Vec<Expr>> {
        exprs.into_iter().map(|expr| self.expr(expr)).collect()
    }

    fn sort_keys(&mut self, keys: &[SortExpr]) -> Result<Vec<SortExpr>> {
        keys.iter().map(|key| Ok(key.with_expr(self.expr(&key.expr)?))).collect()
    }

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

    pub(super) fn values(&mut self, values: &Values, may_be_volatile: bool) -> Result<Query> {
        let row = |row: &Vec<Expr>| {
            row.iter().map(|expr| self.translated(expr, may_be_volatile)).collect()
        };
        let rows: Vec<Vec<Expr>> = values.values.iter().map(row).collect::<Result<_>>()?;
        self.has_effects |= rows.iter().flatten().any(Expr::is_volatile);
        let slots = self.slots_of(&values.schema);
        Ok(Query { outputs: columns(&slots), relation: Relation::Values { rows, slots } })
    }

    pub(super) fn aggregate(&mut self, aggregate: &Aggregate) -> Result<Query> {
        let input = self.query(&aggregate.input)?;
        let all =
            |this: &mut Self| this.exprs(aggregate.group_expr.iter().chain(&aggregate.aggr_expr));
        let (values, _) = self.within(aggregate.input.schema(), input.outputs, all)?;
        let mut keys = self.named(values, &aggregate.schema);
        let outputs = keys.iter().map(|(slot, _)| column(*slot)).collect();
        let call = |(slot, call)| match call {
            Expr::AggregateFunction(call) if call.params.order_by.is_empty() => Ok((slot, call)),
            _ => not_covered("this aggregate"),
        };
        let calls =
            keys.drain(aggregate.group_expr.len()..).map(call).collect::<Result<Vec<_>>>()?;
        if keys.is_empty()
            && let Some(outputs) = self.extremes(&input.relation, &calls)
        {
            return Ok(Query { relation: Relation::unit(), outputs });
        }
        Ok(Query {
            relation: Relation::Aggregate { input: Box::new(input.relation), keys, calls },
            outputs,
        })
    }

    /// `min` and `max` of indexed columns, each as the first row in an order.
    fn extremes(
        &mut self,
        input: &Relation,
        calls: &[(Slot, AggregateFunction)],
    ) -> Option<Vec<Expr>> {
        let Relation::Join(block) = input else { return None };
        let [Item::Table(item)] = block.items.as_slice() else { return None };
        let indexed = self
            .catalog
            .indexes_of(&item.table)
            .flat_map(|index| index.columns.iter().map(|column| column.attnum));
        let indexed: Vec<i16> =
            indexed.chain(item.table.partitioning.key_columns.iter().copied()).collect();
        let sorts_as_stored = |attnum: &i16| {
            use Scalar::{
                Date, Int2, Int4, Int8, Numeric, Text, Time, Timestamp, Timestamptz, Varchar,
            };
            let ty = item.table.column(*attnum).map(|column| column.ty).filter(|ty| !ty.is_array);
            matches!(
                ty.map(|ty| ty.scalar),
                Some(
                    Int2 | Int4
                        | Int8
                        | Numeric
                        | Text
                        | Varchar
                        | Date
                        | Time
                        | Timestamp
                        | Timestamptz
                )
            )
        };
        let key = |(slot, call): &(Slot, AggregateFunction)| {
            let ([value], None) = (call.params.args.as_slice(), &call.params.filter) else {
                return None;
            };
            let name =
                call.func.name().split('(').next().filter(|name| matches!(*name, "min" | "max"))?;
            let ty = self.symbols.slots.ty(slot_of(value)?);
            let is_indexed = indexed.iter().any(|attnum| {
                item.column(*attnum).as_ref() == Some(value) && sorts_as_stored(attnum)
            });
            (is_indexed && ty == self.symbols.slots.ty(*slot))
                .then(|| (SortExpr::new(value.clone(), name == "min", false), ty.clone()))
        };
        let keys: Vec<(SortExpr, DataType)> = calls.iter().map(key).collect::<Option<_>>()?;
        let first = |(key, ty): (SortExpr, DataType)| {
            let (mut block, outputs) = (block.clone(), vec![key.expr.clone()]);
            block.conditions.push(key.expr.clone().is_not_null());
            let sorted = Relation::Sort { input: Box::new(Relation::Join(block)), keys: vec![key] };
            self.slot_for(Query { relation: sorted.first(1), outputs }, ty)
        };
        Some(keys.into_iter().map(first).collect())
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

    pub(super) fn sort(&mut self, sort: &Sort) -> Result<Query> {
        if sort.fetch.is_some() {
            return not_covered("an optimised sort");
        }
        let input = self.query(&sort.input)?;
        let (keys, outputs) =
            self.within(sort.input.schema(), input.outputs, |this| this.sort_keys(&sort.expr))?;
        Ok(Query { relation: Relation::Sort { input: Box::new(input.relation), keys }, outputs })
    }

    pub(super) fn limit(&mut self, limit: &Limit) -> Result<Query> {
        let Query { relation, outputs } = self.query(&limit.input)?;
        let mut count =
            |count: Option<&Expr>| match count.map(|count| self.expr(count)).transpose()? {
                Some(count) if count.any_column_refs() => not_covered("a computed limit"),
                count => Ok(count),
            };
        let (skip, fetch) = (count(limit.skip.as_deref())?, count(limit.fetch.as_deref())?);
        Ok(Query { relation: Relation::Limit { input: Box::new(relation), skip, fetch }, outputs })
    }

    pub(super) fn window(&mut self, window: &Window) -> Result<Query> {
        let Query { mut relation, mut outputs } = self.query(&window.input)?;
        let width = outputs.len();
        for (call, field) in
            window.window_expr.iter().zip(window.schema.fields().iter().skip(width))
        {
            let Expr::WindowFunction(call) = call.clone().unalias() else {
                return not_covered("this window");
            };
            if call.fun.name() != "pg_row_number" || *field.data_type() != DataType::Int64 {
                return not_covered("this window function");
            }
            let keys = |this: &mut Self| {
                Ok((this.exprs(&call.params.partition_by)?, this.sort_keys(&call.params.order_by)?))
            };
            let ((partition, order), _) =
                self.within(window.input.schema(), outputs[..width].to_vec(), keys)?;
            let slot =
                self.symbols.slots.add(DataType::Int64, SlotName::Plain("row_number()".to_owned()));
            relation = Relation::Number { input: Box::new(relation), partition, order, slot };
            outputs.push(column(slot));
        }
        Ok(Query { relation, outputs })
    }

    /// A query whose columns have the types of a schema's.
    fn branch(&mut self, plan: &LogicalPlan, schema: &DFSchemaRef) -> Result<Query> {
        let types = |schema: &DFSchemaRef| {
            schema.fields().iter().map(|field| field.data_type().clone()).collect::<Vec<_>>()
        };
        if types(plan.schema()) == types(schema) {
            self.query(plan)
        } else {
            not_covered("a branch of other types")
        }
    }

    pub(super) fn union(&mut self, union: &Union) -> Result<Query> {
        let branches = union
            .inputs
            .iter()
            .map(|input| self.branch(input, &union.schema))
            .collect::<Result<_>>()?;
        let slots = self.slots_of(&union.schema);
        Ok(Query { outputs: columns(&slots), relation: Relation::Union { branches, slots } })
    }

    pub(super) fn unnest(&mut self, unnest: &Unnest) -> Result<Query> {
        let Query { relation, mut outputs } = self.query(&unnest.input)?;
        let keeps_empty = match unnest.options.null_handling {
            NullHandling::Drop => false,
            NullHandling::PreserveAndExpandEmpty => true,
            NullHandling::Preserve => return not_covered("this unnesting"),
        };
        if !unnest.struct_type_columns.is_empty() || outputs.len() != unnest.schema.fields().len() {
            return not_covered("this unnesting");
        }
        let mut lists = Vec::with_capacity(unnest.list_type_columns.len());
        for (at, _) in &unnest.list_type_columns {
            let slot = self.symbols.slots.add(
                unnest.schema.field(*at).data_type().clone(),
                SlotName::Value(Box::new(outputs[*at].clone())),
            );
            lists.push((slot, std::mem::replace(&mut outputs[*at], column(slot))));
        }
        let mut block = relation.into_block();
        // The rows keep their order.
        let items = block.items.iter().filter(|item| !matches!(item, Item::Semi { .. }));
        let after =
            items.filter_map(|item| Usage::of_item(&self.symbols, item).made.pop_last()).collect();
        block.items.push(Item::Unnest { lists, keeps_empty, after });
        Ok(Query { relation: Relation::Join(block), outputs })
    }

    pub(super) fn recursion(&mut self, recursion: &RecursiveQuery) -> Result<Query> {
        if !is_linear(&recursion.recursive_term, &recursion.name) {
            return not_covered("a recursive term that looks at several new rows at once");
        }
        let schema = Arc::clone(recursion.static_term.schema());
        let start = Box::new(self.query(&recursion.static_term)?);
        let slots = self.slots_of(&schema);
        self.work_tables.push((recursion.name.clone(), slots.clone()));
        let step = Box::new(self.branch(&recursion.recursive_term, &schema)?);
        self.work_tables.pop();
        Ok(Query {
            outputs: columns(&slots),
            relation: Relation::Recursion {
                start,
                step,
                slots,
                is_distinct: recursion.is_distinct,
            },
        })
    }
}

/// Whether a plan reads a working table once, and its rows are those for each row of that table
/// together.
fn is_linear(plan: &LogicalPlan, name: &str) -> bool {
    let is_scan = |node: &LogicalPlan| {
        let LogicalPlan::TableScan(scan) = node else { return false };
        source_as_provider(&scan.source).is_ok_and(|provider| {
            provider.downcast_ref::<CteWorkTable>().is_some_and(|work| work.name() == name)
        })
    };
    let mut scans = 0;
    _ = plan.apply_with_subqueries(|node| {
        scans += usize::from(is_scan(node));
        Ok(datafusion::common::tree_node::TreeNodeRecursion::Continue)
    });
    let reads = |plan: &LogicalPlan| plan.exists(|node| Ok(is_scan(node))).unwrap_or(false);
    let mut node = plan;
    loop {
        node = match node {
            LogicalPlan::Projection(_) | LogicalPlan::Filter(_) | LogicalPlan::Unnest(_) => {
                node.inputs()[0]
            }
            LogicalPlan::Join(join)
                if matches!(join.join_type, JoinType::Inner | JoinType::Left)
                    && reads(&join.left) =>
            {
                &join.left
            }
            LogicalPlan::Join(join)
                if matches!(join.join_type, JoinType::Inner | JoinType::Right) =>
            {
                &join.right
            }
            other => return scans == 1 && is_scan(other),
        };
    }
}
