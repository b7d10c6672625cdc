//! The operators that are neither joins nor aggregates.

use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::TreeNode;
use datafusion::common::{DFSchemaRef, JoinType, NullHandling};
use datafusion::datasource::source_as_provider;
use datafusion::error::Result;
use datafusion::logical_expr::{
    Expr, Limit, LogicalPlan, RecursiveQuery, Sort, SortExpr, Union, Unnest, Values, Window,
};

use super::{Lowering, WorkTable};
use crate::expression::has_awaited_call;
use crate::relation::{Block, Item, Query, Relation, Usage};
use crate::slots::{Slot, SlotName, SlotSet, column, columns, not_covered};

/// The rows of VALUES whose cells get their steps together. Each step carries all earlier values.
const STAGED_ROWS_MAX: usize = 16;

impl Lowering<'_> {
    fn sort_keys(&mut self, keys: &[SortExpr]) -> Result<Vec<SortExpr>> {
        let mut translated = Vec::with_capacity(keys.len());
        for key in keys {
            let value = self.expr(&key.expr)?;
            translated.push(key.with_expr(self.decided(value)?));
        }
        translated.retain(|key| key.expr.any_column_refs() || key.expr.is_volatile());
        Ok(translated)
    }

    pub(super) fn values(&mut self, values: &Values) -> Result<Query> {
        let rows: Vec<Vec<Expr>> =
            values.values.iter().map(|row| self.exprs(row)).collect::<Result<_>>()?;
        let has_steps = rows.len() > STAGED_ROWS_MAX
            && rows
                .iter()
                .flatten()
                .any(|cell| has_awaited_call(cell) || self.symbols.has_subquery(cell));
        let slots = self.slots_of(&values.schema);
        let query = |rows| Query {
            outputs: columns(&slots),
            relation: Relation::Values { rows, slots: slots.clone() },
        };
        if !has_steps {
            return Ok(query(rows));
        }
        let branches = rows.chunks(STAGED_ROWS_MAX).map(|some| query(some.to_vec())).collect();
        Ok(Query::union(branches, self.slots_of(&values.schema), None))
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
            let (call, _) =
                self.within(window.input.schema(), outputs[..width].to_vec(), |this| {
                    this.expr(call)
                })?;
            let Expr::WindowFunction(call) = call else { return not_covered("this window") };
            let name =
                call.fun.name().split('(').next().unwrap_or_default().trim_start_matches("pg_");
            let slot = self
                .symbols
                .slots
                .add(field.data_type().clone(), SlotName::Plain(format!("{name}()")));
            match &mut relation {
                // The compiler gives the calls of one operator the same window.
                Relation::Window { calls, .. } if outputs.len() > width => {
                    calls.push((slot, *call))
                }
                _ => {
                    let decided =
                        |key: &SortExpr| Ok(key.with_expr(self.decided(key.expr.clone())?));
                    relation = Relation::Window {
                        input: Box::new(relation),
                        partition: call.params.partition_by.clone(),
                        order: call.params.order_by.iter().map(decided).collect::<Result<_>>()?,
                        calls: vec![(slot, *call)],
                    };
                }
            }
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
        let mut all = Vec::with_capacity(union.inputs.len());
        for input in &union.inputs {
            match self.branch(input, &union.schema)? {
                Query { relation: Relation::Union { branches, slots, origin: None }, outputs }
                    if outputs == columns(&slots) =>
                {
                    all.extend(branches)
                }
                branch => all.push(branch),
            }
        }
        Ok(Query::union(all, self.slots_of(&union.schema), None))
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
        let schema = Arc::clone(recursion.static_term.schema());
        let start = Box::new(self.query(&recursion.static_term)?);
        let slots = self.slots_of(&schema);
        let list = |field: &FieldRef| {
            let ty = DataType::new_list(field.data_type().clone(), true);
            self.symbols.slots.add(ty, SlotName::Plain(query::describe::name(field.name())))
        };
        let lists: Option<Vec<Slot>> = (!is_linear(&recursion.recursive_term, &recursion.name))
            .then(|| schema.fields().iter().map(list).collect());
        let table = lists.clone().map_or_else(|| WorkTable::Row(slots.clone()), WorkTable::Lists);
        self.work_tables.push((recursion.name.clone(), table));
        let step = Box::new(self.branch(&recursion.recursive_term, &schema)?);
        self.work_tables.pop();
        Ok(Query {
            outputs: columns(&slots),
            relation: Relation::Recursion {
                start,
                step,
                slots,
                lists,
                is_distinct: recursion.is_distinct,
            },
        })
    }

    pub(super) fn work_table(&mut self, name: &str, schema: &DFSchemaRef) -> Result<Query> {
        let lists = match self.work_tables.iter().rfind(|(other, _)| other == name) {
            Some((_, WorkTable::Row(slots))) => {
                let outputs = columns(&slots[..schema.fields().len()]);
                return Ok(Query { relation: Relation::unit(), outputs });
            }
            Some((_, WorkTable::Lists(lists))) => columns(lists),
            None => return not_covered("a working table outside of its recursion"),
        };
        let (slots, mut block) = (self.slots_of(schema), Block::default());
        let lists = slots.iter().copied().zip(lists).collect();
        block.items.push(Item::Unnest { lists, keeps_empty: false, after: SlotSet::new() });
        Ok(Query { relation: Relation::Join(block), outputs: columns(&slots) })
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
