//! The steps of a block: its items in the order that the search has found, and each condition as
//! soon as it can be evaluated.

use std::sync::Arc;

use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::effects::{fails_readily, has_part, needs_guard};
use functions::evaluation::chains::conjunction;
use logical::relation::{Block, Item, Relation, TableItem};
use logical::slots::not_covered;

use super::entries::{JoinKey, Source};
use super::search::{Move, Search, Way};
use super::{PipelineBuilder, Planner};
use crate::access::paths::Requirements;
use crate::cost;
use crate::expression::has_awaited_call;
use crate::steps::{Branch, HashJoin, HashKey, Step};
use crate::symbols::Usage;

/// A block's pipeline while its items are added.
struct JoinState<'a> {
    search: &'a Search<'a>,
    /// For each condition: whether it holds by now, and whether the estimate accounts for it.
    holds: Vec<bool>,
    is_counted: Vec<bool>,
    /// The share of its source's rows that is read before the limit has its own.
    share_read: f64,
}

impl JoinState<'_> {
    /// Takes a condition to be evaluated for so many rows, and returns the share that it keeps.
    fn take(&mut self, at: usize, rows: f64) -> f64 {
        self.holds[at] = true;
        if self.is_counted[at] { 1.0 } else { self.search.share(at, rows) }
    }
}

impl Planner<'_> {
    pub(super) fn block(
        &mut self,
        block: &Block,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<usize> {
        let block = &*self.symbols.correlated(block, &line.available)?;
        if let ([Item::Derived(relation)], []) =
            (block.items.as_slice(), block.conditions.as_slice())
            && (line.is_single || !Usage::of_relation(self.symbols, relation).needs().is_empty())
        {
            return self.relation(relation, line, wanted);
        }
        let conditions = self.conditions(block);
        let entries = self.entries(block, &conditions, line, wanted)?;
        let Self { estimator, symbols, options, .. } = *self;
        let search = Search {
            entries: &entries,
            conditions: &conditions,
            wanted,
            runs_once: line.is_single,
            estimator,
            symbols,
            options,
        };
        let Some(best) = search.best(&line.available) else {
            return not_covered("items that wait for each other");
        };
        let none = vec![false; conditions.exprs.len()];
        let mut joined = JoinState {
            search: &search,
            holds: none.clone(),
            is_counted: none,
            share_read: search.share_read(&best),
        };
        self.filters(line, &mut joined)?;
        for (position, next) in best.moves.iter().enumerate() {
            let entry = &entries[next.entry];
            entry.instead.into_iter().for_each(|at| joined.holds[at] = true);
            next.used.iter().for_each(|at| joined.is_counted[*at] = true);
            if next.is_hashed {
                let stops_early = position == 0 && wanted.through(&[], 0).rows.is_some();
                self.hash_join(line, next, &mut joined, stops_early)?;
            } else {
                self.item(line, next, &mut joined)?;
            }
            self.filters(line, &mut joined)?;
        }
        if joined.holds[..block.conditions.len()].contains(&false) {
            return not_covered("a condition on values that are not there");
        }
        Ok(best.sorted.unwrap_or(wanted.order.len()))
    }

    /// Evaluates the conditions that can be evaluated by now.
    fn filters(&mut self, line: &mut PipelineBuilder, joined: &mut JoinState<'_>) -> Result<()> {
        let highest = joined.search.conditions.levels.iter().max().copied().unwrap_or(0);
        (0..=highest).try_for_each(|level| self.filters_at(level, line, joined))
    }

    /// Those of one level: first those that cannot fail, last those with calls and subqueries.
    fn filters_at(
        &mut self,
        level: usize,
        line: &mut PipelineBuilder,
        joined: &mut JoinState<'_>,
    ) -> Result<()> {
        let conditions = joined.search.conditions;
        let (mut safe, mut safe_share, mut others) = (Vec::new(), 1.0, Vec::new());
        for (at, expr) in conditions.exprs.iter().enumerate() {
            if joined.holds[at]
                || conditions.levels[at] != level
                || !conditions.needs[at].is_subset(&line.available)
            {
                continue;
            }
            let share = joined.take(at, line.estimate.rows);
            if needs_guard(expr) || has_awaited_call(expr) || self.symbols.has_subquery(expr) {
                others.push((Expr::clone(expr), share));
            } else {
                safe.push(Expr::clone(expr));
                safe_share *= share;
            }
        }
        others.sort_by_cached_key(|(expr, _)| {
            (self.symbols.has_correlated_subquery(expr), has_awaited_call(expr))
        });
        let mut all = conjunction(safe).map(|safe| (safe, safe_share)).into_iter().chain(others);
        all.try_for_each(|(condition, share)| self.filter(line, &condition, share))
    }

    fn hash_join(
        &mut self,
        line: &mut PipelineBuilder,
        next: &Move<'_>,
        joined: &mut JoinState<'_>,
        stops_early: bool,
    ) -> Result<()> {
        let (entry, conditions) = (&joined.search.entries[next.entry], joined.search.conditions);
        let mut body = PipelineBuilder::alone();
        // In a subquery, a condition that may fail is not for the rows that no outer row asks for.
        let is_deferred = |at: &usize| {
            !joined.search.runs_once
                && !joined.holds[*at]
                && !next.used.contains(at)
                && conditions.needs[*at].is_subset(&entry.makes)
                && conditions.levels.iter().all(|level| *level == 0)
                && has_part(conditions.exprs[*at], fails_readily)
        };
        let deferred: Vec<usize> = (0..conditions.exprs.len()).filter(is_deferred).collect();
        deferred.iter().for_each(|at| joined.holds[*at] = true);
        self.item(&mut body, next, joined)?;
        // A join key may be a policy's condition, which holds only after the join.
        self.filters_at(0, &mut body, joined)?;
        deferred.iter().for_each(|at| joined.holds[*at] = false);
        // These rows are held also without hash joins. Keys let them spill, and avoid all pairs.
        let is_open = |key: &JoinKey<'_>| !joined.holds[key.condition];
        let join_keys: Vec<JoinKey<'_>> =
            conditions.join_keys(&line.available, &entry.makes).filter(is_open).collect();
        let (mut keys, mut share) = (Vec::new(), 1_f64);
        for JoinKey { condition, outer, own } in join_keys {
            // The columns of one key are seldom independent.
            share = share.min(joined.take(condition, f64::MAX));
            keys.push(HashKey {
                outer: self.value(line, outer)?,
                inner: self.slot(&mut body, own)?,
                nulls_are_equal: !matches!(
                    conditions.exprs[condition],
                    Expr::BinaryExpr(BinaryExpr { op: Operator::Eq, .. })
                ),
            });
        }
        line.estimate.add_once(body.estimate);
        line.estimate.once += body.estimate.rows * cost::HASH_ROW;
        line.estimate.cost += line.estimate.rows * cost::HASH_ROW;
        line.stops_early |= stops_early;
        let gives = entry.makes.iter().copied().collect();
        let hash = HashJoin {
            rows: Arc::new(Branch { body: body.stages, outputs: Vec::new() }),
            keys,
            gives,
            shared: None,
            stops_early,
        };
        self.push_source(
            line,
            Step::Hash(Box::new(hash)),
            body.estimate.rows * share,
            entry.makes.iter().copied(),
        );

        Ok(())
    }

    fn item(
        &mut self,
        line: &mut PipelineBuilder,
        next: &Move<'_>,
        joined: &mut JoinState<'_>,
    ) -> Result<()> {
        let entry = &joined.search.entries[next.entry];
        match (entry.item, &entry.source, &next.way) {
            (Item::Table(table), Source::Table(paths), Way::Access(access)) => {
                access.exact.iter().for_each(|at| joined.holds[*at] = true);
                let share = if access.stops_early { joined.share_read } else { 1.0 };
                self.read(line, (table, paths), (access, share), &joined.search.conditions.exprs)?;
            }
            (Item::Table(table), ..) => self.scan_in_batches(line, table, joined)?,
            (Item::System(system), Source::System(probes), _) => {
                self.system_read(line, system, probes, next.rows)?
            }
            (Item::Unnest { lists, keeps_empty, .. }, ..) => {
                let (slots, values): (Vec<_>, Vec<Expr>) = lists.iter().cloned().unzip();
                let lists = slots.iter().copied().zip(self.values(line, &values)?).collect();
                self.push_source(
                    line,
                    Step::Unnest { lists, keeps_empty: *keeps_empty },
                    next.rows,
                    slots,
                );
            }
            (Item::Left(relation), ..) => {
                let mut body = line.within();
                self.relation(relation, &mut body, Requirements::default())?;
                self.apply(line, body, &entry.makes, true);
            }
            (_, Source::Derived(candidates), Way::Candidate(at))
                if let Some(body) = candidates[*at].body.take() =>
            {
                next.used.iter().for_each(|at| joined.holds[*at] = true);
                self.apply(line, body, &entry.makes, false);
            }
            _ => return not_covered("an item without a plan"),
        }
        Ok(())
    }

    /// A scan at the workers, with the conditions that they can evaluate before any barrier.
    fn scan_in_batches(
        &mut self,
        line: &mut PipelineBuilder,
        table: &TableItem,
        joined: &mut JoinState<'_>,
    ) -> Result<()> {
        let (conditions, known) =
            (joined.search.conditions, &line.available | &table.slots().collect());
        let item = Item::Table(TableItem { barriers: Vec::new(), ..table.clone() });
        let mut block = Block { items: vec![item], conditions: Vec::new() };
        for (at, expr) in conditions.exprs.iter().enumerate() {
            if !joined.holds[at]
                && conditions.levels[at] == 0
                && conditions.needs[at].is_subset(&known)
                && !self.symbols.has_correlated_subquery(expr)
                && self.suits_batches(expr, true)
            {
                joined.holds[at] = true;
                block.conditions.push(Expr::clone(expr));
            }
        }
        self.subtree(&Relation::Join(block), line)
    }
}
