//! Relations of several queries: UNION ALL, tables with children, and recursion.
//!
//! For the first rows in an order, each branch is asked for the same, and their rows are merged.

use std::sync::Arc;

use catalog::objects::Table;
use common::types::Scalar;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, ExprSchemable, SortExpr, lit};
use logical::relation::{Block, Item, Query, Relation, Subquery, TableItem};
use logical::slots::{
    Slot, SlotName, SlotSet, column, columns, not_covered, slots_in, substituted,
};

use super::{FEW_ROWS, PipelineBuilder, Planner};
use crate::access::estimate::is_of_parameters;
use crate::access::paths::Requirements;
use crate::access::restriction::Restriction;
use crate::access::structures::is_lossless;
use crate::access::terms::{Subjects, Term};
use crate::steps::{Append, Branch, HashJoin, Pruning, Recursion, SortKey, Step};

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

            rows += body.estimate.rows;
            append.branches.push(Branch { body: body.stages, outputs });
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
        let later = terms.iter().filter(|(_, term)| !is_known(term)).map(|(at, term)| (*at, term));
        let members = self.members(item, conditions)?;
        let restriction = |(position, term): (usize, &Term)| {
            Restriction::new(position, &[term], |value| self.value(line, value))
        };
        let restrictions = later.map(restriction).collect::<Result<_>>()?;
        let queries: Vec<Query> =
            members.iter().map(|member| member_query(member, conditions)).collect();
        let (slots, mut body): (Vec<Slot>, _) =
            ((item.first..=item.oid_slot()).collect(), line.within());
        let sorted = self.union(&queries, &slots, &mut body, wanted)?;
        if let Some(Step::Append(append)) = body.stages.last_mut().map(|stage| &mut stage.step) {
            let members = members.iter().map(|member| member.table.oid).collect();
            append.tree = Some(Pruning { table: Arc::clone(&item.table), members, restrictions });
        }
        self.apply(line, body, &slots.into_iter().collect(), false);
        Ok(sorted)
    }

    /// The tables of a tree that constants and parameters leave, each with the tree's slots.
    pub(super) fn members(&self, item: &TableItem, conditions: &[Expr]) -> Result<Vec<TableItem>> {
        let terms = self.pruning_terms(item, conditions);
        let known: Vec<_> =
            terms.iter().filter(|(_, term)| is_known(term)).map(|(at, term)| (*at, term)).collect();
        self.estimator
            .members(&item.table, &known)?
            .iter()
            .map(|one| member_item(item, one))
            .collect()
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
        rows: &Subquery,
        slots: &[Slot],
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let queries = std::slice::from_ref(&rows.query);
        if !rows.needs.is_empty() {
            return self.union(queries, slots, line, Requirements::default()).map(drop);
        }
        let (rows, estimate) = self.planned_once(slots[0], |this| {
            let mut body = PipelineBuilder::alone();
            this.union(queries, slots, &mut body, Requirements::default())?;
            let outputs = this.values(&mut body, &columns(slots))?;
            Ok((Branch { body: body.stages, outputs }, body.estimate))
        })?;
        line.estimate.add_once(estimate);
        let hash = HashJoin {
            rows,
            keys: Vec::new(),
            gives: slots.to_vec(),
            shared: slots.first().copied(),
            stops_early: false,
        };
        self.push_source(line, Step::Hash(Box::new(hash)), estimate.rows, slots.iter().copied());
        Ok(())
    }

    pub(super) fn recursion(
        &mut self,
        [start, step]: [&Query; 2],
        (slots, lists): (&[Slot], Option<&[Slot]>),
        is_distinct: bool,
        line: &mut PipelineBuilder,
    ) -> Result<()> {
        let available: SlotSet =
            line.available.iter().chain(lists.unwrap_or(slots)).copied().collect();
        let (mut first, mut again) = (line.within(), PipelineBuilder::new(available, false));
        let recursion = Recursion {
            start: self.branch(start, &mut first, Requirements::default())?,
            step: self.branch(step, &mut again, Requirements::default())?,
            uses: Vec::new(),
            slots: slots.to_vec(),
            lists: lists.map(<[_]>::to_vec),
            is_distinct,
        };
        // It is taken to run for a few rounds.
        line.estimate = first.estimate;
        line.estimate.rows *= FEW_ROWS;
        line.estimate.add_for_each_row(again.estimate);
        line.stops_early = true;
        self.push_source(line, Step::Recursion(Box::new(recursion)), 1.0, slots.iter().copied());
        Ok(())
    }
}

fn is_known(term: &Term) -> bool {
    term.test.values().iter().all(is_of_parameters)
}

/// One table of a tree, whose columns are found by their names.
fn member_item(item: &TableItem, member: &Arc<Table>) -> Result<TableItem> {
    let position = |own: &usize| {
        let found =
            member.visible_columns().find(|column| column.name == item.table.columns[*own].name);
        usize::try_from(found?.attnum - 1).ok()
    };
    let Some(positions) = item.positions.iter().map(position).collect() else {
        return not_covered("a child without the columns of its parent");
    };
    Ok(TableItem { table: Arc::clone(member), first: item.first, positions, barriers: Vec::new() })
}

fn member_query(member: &TableItem, conditions: &[Expr]) -> Query {
    let oid = lit(ScalarValue::UInt32(Some(member.table.oid.0)));
    let block = Block { items: vec![Item::Table(member.clone())], conditions: conditions.to_vec() };
    Query {
        relation: Relation::Join(block),
        outputs: member.slots().map(column).chain([oid]).collect(),
    }
}
