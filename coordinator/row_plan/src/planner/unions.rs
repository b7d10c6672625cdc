//! Relations of several queries: UNION ALL, tables with children, and recursion.
//!
//! For the first rows in an order, each branch is asked for the same, and their rows are merged.

use std::sync::Arc;

use catalog::objects::Table;
use common::types::Scalar;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, SortExpr, lit};

use super::{FEW_ROWS, PipelineBuilder, Planner};
use crate::access::estimate::is_of_parameters;
use crate::access::paths::Requirements;
use crate::access::restriction::Restriction;
use crate::access::structures::is_lossless;
use crate::access::terms::{Subjects, Term};
use crate::cost;
use crate::relation::{Block, Item, Query, Relation, TableItem, Usage};
use crate::slots::{Slot, SlotName, SlotSet, column, not_covered, slots_in, substituted};
use crate::steps::{Append, HashJoin, Pruning, Recursion, SortKey, Step};

impl Planner<'_> {
    pub(super) fn union(
        &mut self,
        queries: &[Query],
        slots: &[Slot],
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        let is_own = |key: &&SortExpr| {
            wanted.rows.is_some() && slots_in(&key.expr).iter().all(|slot| slots.contains(slot))
        };
        let order = &wanted.order[..wanted.order.iter().take_while(is_own).count()];
        let mut append =
            Append { branches: Vec::new(), slots: slots.to_vec(), keys: Vec::new(), tree: None };
        // Each branch gives its sort keys as further columns.
        for key in order {
            let ty = key.expr.get_type(self.slots.as_ref())?;
            let slot = self.slots.to_mut().add(ty, SlotName::Value(Box::new(key.expr.clone())));
            append.slots.push(slot);
            append.keys.push(SortKey { slot, descending: !key.asc, nulls_first: key.nulls_first });
        }
        let mut rows = 0.0;
        for query in queries {
            let values: Vec<(Slot, Expr)> =
                slots.iter().copied().zip(query.outputs.iter().cloned()).collect();
            let own = |key: &SortExpr| Ok(key.with_expr(substituted(&key.expr, &values)?));
            let mut keys: Vec<SortExpr> = order.iter().map(own).collect::<Result<_>>()?;
            let outputs: Vec<Expr> =
                query.outputs.iter().chain(keys.iter().map(|key| &key.expr)).cloned().collect();
            keys.retain(|key| key.expr.any_column_refs());
            let mut body = line.within();
            self.in_order(&query.relation, &mut body, wanted.through(&keys, order.len()))?;
            let outputs = self.values(&mut body, &outputs)?;
            line.estimate.add_for_each_row(body.estimate);
            line.stops_early |= body.stops_early;
            line.resists_batches |= body.resists_batches;
            rows += body.estimate.rows;
            append.branches.push(crate::steps::Branch { body: body.stages, outputs });
        }
        self.push_source(line, Step::Append(Box::new(append)), rows, slots.iter().copied());
        Ok(order.len())
    }

    /// Partitions are pruned here by constants and parameters, and while the plan runs by all other
    /// values.
    pub(super) fn tree(
        &mut self,
        item: &TableItem,
        conditions: &[Expr],
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        let terms = self.pruning_terms(item, conditions);
        let (now, later): (Vec<_>, Vec<_>) = terms
            .iter()
            .map(|(position, term)| (*position, term))
            .partition(|(_, term)| term.test.values().iter().all(is_of_parameters));
        let members = self.estimator.members(&item.table, &now)?;
        let restriction = |(position, term): (usize, &Term)| {
            Restriction::new(position, &[term], |value| self.value(line, value))
        };
        let restrictions = later.into_iter().map(restriction).collect::<Result<_>>()?;
        let queries: Vec<Query> = members
            .iter()
            .map(|member| member_query(item, member, conditions))
            .collect::<Result<_>>()?;
        let (slots, mut body): (Vec<Slot>, _) =
            ((item.first..=item.oid_slot()).collect(), line.within());
        let sorted = self.union(&queries, &slots, &mut body, wanted)?;
        if let Some(Step::Append(append)) = body.stages.last_mut().map(|stage| &mut stage.step) {
            let members = members.iter().map(|member| member.oid).collect();
            append.tree = Some(Pruning { table: Arc::clone(&item.table), members, restrictions });
        }
        self.apply(line, body, &slots.into_iter().collect(), false);
        Ok(sorted)
    }

    /// The terms on columns that the table or one of its partitions is partitioned by, with their
    /// positions.
    fn pruning_terms(&self, item: &TableItem, conditions: &[Expr]) -> Vec<(usize, Term)> {
        let (mut names, mut parents) = (Vec::new(), vec![Arc::clone(&item.table)]);
        while let Some(parent) = parents.pop() {
            let Some(key) = &parent.partition_key else { continue };
            names.extend(
                key.columns.iter().filter_map(|attnum| Some(parent.column(*attnum)?.name.clone())),
            );
            parents.extend(self.estimator.catalog.children(parent.oid).map(Arc::clone));
        }
        let subjects = Subjects { item, computed: Vec::new(), symbols: self.symbols };
        let certain = conditions
            .iter()
            .map(|condition| subjects.alternatives(condition, 0))
            .filter(|all| all.len() == 1);
        let of_key = |term: Term| {
            let (position, ty) = (item.position_of(&term.subject.expr)?, term.subject.ty);
            let prunes = names.contains(&item.table.columns[position].name)
                && (is_lossless(ty) || ty.scalar == Scalar::Numeric && !ty.is_array)
                && term.needs.range(item.slots()).next().is_none();
            prunes.then_some((position, term))
        };
        certain.flatten().flatten().filter_map(of_key).collect()
    }

    pub(super) fn materialized(
        &mut self,
        query: &Query,
        slots: &[Slot],
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let queries = std::slice::from_ref(query);
        if !Usage::of_query(self.symbols, query).needs().is_empty() {
            return self.union(queries, slots, line, Requirements::default()).map(drop);
        }
        let mut body = PipelineBuilder::alone();
        self.union(queries, slots, &mut body, Requirements::default())?;
        line.estimate.add_once(body.estimate);
        let hash = HashJoin {
            body: body.stages,
            keys: Vec::new(),
            gives: slots.to_vec(),
            shared: slots.first().copied(),
            is_repeatable: false,
            stops_early: false,
        };
        self.push_source(
            line,
            Step::Hash(Box::new(hash)),
            body.estimate.rows,
            slots.iter().copied(),
        );
        Ok(())
    }

    pub(super) fn recursion(
        &mut self,
        [start, step]: [&Query; 2],
        slots: &[Slot],
        is_distinct: bool,
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let available: SlotSet = line.available.iter().chain(slots).copied().collect();
        let (mut first, mut again) = (line.within(), PipelineBuilder::new(available, false));
        let recursion = Recursion {
            start: self.branch(start, &mut first, Requirements::default())?,
            step: self.branch(step, &mut again, Requirements::default())?,
            uses: Vec::new(),
            slots: slots.to_vec(),
            is_distinct,
        };
        // It is taken to run for a few rounds, in each of which the batch executor starts again.
        line.estimate = first.estimate;
        line.estimate.rows *= FEW_ROWS;
        again.estimate.batch = FEW_ROWS * (cost::BATCH_SCAN + again.estimate.batch);
        line.estimate.add_for_each_row(again.estimate);
        (line.stops_early, line.resists_batches) = (true, true);
        self.push_source(line, Step::Recursion(Box::new(recursion)), 1.0, slots.iter().copied());
        Ok(())
    }
}

/// The rows of one table of a tree, whose columns are found by their names.
fn member_query(item: &TableItem, member: &Arc<Table>, conditions: &[Expr]) -> Result<Query> {
    let position = |own: &usize| {
        let found =
            member.visible_columns().find(|column| column.name == item.table.columns[*own].name);
        usize::try_from(found?.attnum - 1).ok()
    };
    let Some(positions) = item.positions.iter().map(position).collect() else {
        return not_covered("a child without the columns of its parent");
    };
    let table =
        TableItem { table: Arc::clone(member), first: item.first, positions, barriers: Vec::new() };
    let outputs =
        item.slots().map(column).chain([lit(ScalarValue::UInt32(Some(member.oid.0)))]).collect();
    Ok(Query {
        relation: Relation::Join(Block {
            items: vec![Item::Table(table)],
            conditions: conditions.to_vec(),
        }),
        outputs,
    })
}
