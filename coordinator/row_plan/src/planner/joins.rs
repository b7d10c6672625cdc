//! The order of a block's items.
//!
//! Each item that can come first, by each of its accesses, begins one order, which goes on with
//! whatever gives the fewest rows next. The cheapest order is the plan, and the others are its
//! variations.

use datafusion::error::Result;
use datafusion::logical_expr::utils::conjunction;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::effects::needs_guard;
use functions::evaluation::barrier::is_leakproof;

use super::{PipelineBuilder, Planner, Variation};
use crate::access::paths::{Access, Requirements, Sorted, TABLE_ROWS, TablePaths};
use crate::access::probes::Probes;
use crate::relation::{Block, Item, Relation, Usage};
use crate::slots::{SlotSet, not_covered};
use crate::steps::{ApplyKind, Step};

/// The orders of one block that are kept.
const CHOICES_MAX: usize = 4;
/// The rows of something of which nothing is known but that they are few.
const FEW_ROWS: f64 = 10.0;

/// The conditions of a block, with those of its semi joins.
struct Conditions<'a> {
    exprs: Vec<&'a Expr>,
    needs: Vec<SlotSet>,
    /// How many security barriers each may not pass. The conditions beneath a table's barrier need
    /// no other item, so they can all be asked as soon as it is read, before any of a higher level.
    levels: Vec<usize>,
}

struct Entry<'a> {
    item: &'a Item,
    needs: SlotSet,
    makes: SlotSet,
    paths: Option<TablePaths<'a>>,
    probes: Option<Probes<'a>>,
    /// For a semi join: the condition that replaces it.
    instead: Option<usize>,
    /// Of an item that is no table.
    rows: f64,
}

impl Entry<'_> {
    /// Of an item that is no table: about how many rows it gives, and whether these depend on other
    /// rows.
    fn guess(&self, available: &SlotSet) -> (f64, bool) {
        self.probes
            .as_ref()
            .map_or((self.rows, !self.needs.is_empty()), |probes| probes.guess(available))
    }
}

/// The addition of one item to the join order.
#[derive(Clone)]
struct Move<'t> {
    entry: usize,
    access: Option<Access<'t>>,
    cost: f64,
}

/// Some items in an order.
#[derive(Clone)]
struct Sequence<'t> {
    moves: Vec<Move<'t>>,
    available: SlotSet,
    /// All items so far have one row at most.
    is_single: bool,
    rows: f64,
    cost: f64,
}

struct Search<'t> {
    entries: &'t [Entry<'t>],
    conditions: &'t Conditions<'t>,
    wanted: Requirements<'t>,
}

impl<'t> Search<'t> {
    /// The items that are not in the order yet.
    fn open(&self, sequence: &Sequence<'t>) -> Vec<usize> {
        let is_placed = |at: usize| sequence.moves.iter().any(|placed| placed.entry == at);
        let is_replaced = |entry: &Entry<'_>| {
            entry.instead.is_some_and(|at| self.conditions.needs[at].is_subset(&sequence.available))
        };
        (0..self.entries.len())
            .filter(|at| !is_placed(*at) && !is_replaced(&self.entries[*at]))
            .collect()
    }

    /// What may come next. An outer join takes no rows away, so it waits while there is anything
    /// else.
    fn moves(&self, sequence: &Sequence<'t>) -> Vec<Move<'t>> {
        let mut ready = self.open(sequence);
        ready.retain(|at| self.entries[*at].needs.is_subset(&sequence.available));
        let is_left = |at: &usize| matches!(self.entries[*at].item, Item::Left(_));
        if ready.iter().all(is_left) {
            ready.truncate(1);
        } else {
            ready.retain(|at| !is_left(at));
        }
        let wanted = if sequence.is_single { self.wanted } else { Requirements::default() };
        let of_entry = |entry: usize| match &self.entries[entry].paths {
            Some(paths) => {
                let accesses =
                    paths.accesses(&sequence.available, wanted, sequence.moves.is_empty());
                accesses
                    .into_iter()
                    .map(|access| Move { entry, cost: access.cost, access: Some(access) })
                    .collect()
            }
            None => vec![Move {
                entry,
                access: None,
                cost: self.entries[entry].guess(&sequence.available).0,
            }],
        };
        ready.into_iter().flat_map(of_entry).collect()
    }

    fn with(&self, mut sequence: Sequence<'t>, next: Move<'t>) -> Sequence<'t> {
        let entry = &self.entries[next.entry];
        let (rows, is_correlated) = next.access.as_ref().map_or_else(
            || entry.guess(&sequence.available),
            |access| (access.rows, access.is_correlated()),
        );
        sequence.cost += next.cost * if is_correlated { sequence.rows } else { 1.0 };
        sequence.rows *=
            if is_correlated || sequence.is_single { rows } else { rows.min(FEW_ROWS) };
        sequence.is_single &= next.access.as_ref().is_some_and(|access| access.is_unique);
        sequence.available.extend(&entry.makes);
        sequence.moves.push(next);
        sequence
    }

    /// The sequence to its end, if all items can be added.
    fn completed(&self, mut sequence: Sequence<'t>) -> Option<Sequence<'t>> {
        while !self.open(&sequence).is_empty() {
            let next = self
                .moves(&sequence)
                .into_iter()
                .min_by(|left, right| left.cost.total_cmp(&right.cost))?;
            sequence = self.with(sequence, next);
        }
        Some(sequence)
    }

    /// The cheapest first. There is no choice to be made among items of one row.
    fn sequences(&self, available: &SlotSet) -> Vec<Sequence<'t>> {
        let mut start = Sequence {
            moves: Vec::new(),
            available: available.clone(),
            is_single: true,
            rows: 1.0,
            cost: 0.0,
        };
        loop {
            if self.open(&start).is_empty() {
                return vec![start];
            }
            let mut firsts = self.moves(&start);
            firsts.sort_by(|left, right| left.cost.total_cmp(&right.cost));
            let is_certain =
                |access: &Access<'_>| access.is_unique && access.paths[0].guards.is_empty();
            if let Some(at) =
                firsts.iter().position(|first| first.access.as_ref().is_some_and(is_certain))
            {
                start = self.with(start, firsts.swap_remove(at));
                continue;
            }
            firsts.truncate(2 * CHOICES_MAX);
            let mut all: Vec<_> = firsts
                .into_iter()
                .filter_map(|first| self.completed(self.with(start.clone(), first)))
                .collect();
            all.sort_by(|left, right| left.cost.total_cmp(&right.cost));
            all.truncate(CHOICES_MAX);
            return all;
        }
    }
}

/// A block's pipeline while its items are added.
struct JoinState<'a> {
    conditions: &'a Conditions<'a>,
    /// For each condition: whether it holds by now.
    holds: Vec<bool>,
}

impl<'a> Planner<'a> {
    fn conditions<'b>(&self, block: &'b Block) -> Conditions<'b> {
        let exprs = block.all_conditions();
        let needs: Vec<SlotSet> = exprs.iter().map(|expr| self.symbols.needs(expr)).collect();
        let levels =
            exprs.iter().zip(&needs).map(|(expr, needs)| self.level(block, expr, needs)).collect();
        Conditions { exprs, needs, levels }
    }

    fn level(&self, block: &Block, condition: &Expr, needs: &SlotSet) -> usize {
        let barriers = |item: &Item| match item {
            Item::Table(table) if needs.iter().any(|slot| table.slots().contains(slot)) => {
                table.barriers.iter().filter(|beneath| !beneath.contains(condition)).count()
            }
            _ => 0,
        };
        match block.items.iter().map(barriers).sum::<usize>() {
            1.. if is_leakproof(condition) && !self.symbols.has_subquery(condition) => 0,
            level => level,
        }
    }

    fn entries<'b>(
        &self,
        block: &'b Block,
        conditions: &'b Conditions<'b>,
        alone: bool,
    ) -> Result<Vec<Entry<'b>>>
    where
        'a: 'b,
    {
        let entry = |item: &'b Item| {
            let usage = Usage::of_item(self.symbols, item);
            let (mut paths, mut probes, mut instead, needs) = (None, None, None, usage.needs());
            let rows = match item {
                Item::Table(table) => {
                    let context = (self.symbols, self.catalog, self.props);
                    paths = Some(TablePaths::new(
                        table,
                        (&conditions.exprs, &conditions.needs),
                        context,
                        self.options.uses_indexes,
                    )?);
                    TABLE_ROWS
                }
                Item::System(system) => {
                    probes = Some(Probes::new(system, &conditions.exprs, self.symbols));
                    TABLE_ROWS
                }
                Item::Derived(_) if alone => FEW_ROWS,
                Item::Derived(relation) => self.guess(relation, &needs)?,
                Item::Semi { exists, keys, .. } => {
                    instead = conditions.exprs.iter().position(|expr| std::ptr::eq(*expr, exists));
                    self.guess(keys, &needs)? + 1.0
                }
                Item::Left(_) => 1.0,
                Item::Unnest { .. } => FEW_ROWS,
            };
            Ok(Entry { item, needs, makes: usage.made, paths, probes, instead, rows })
        };
        block.items.iter().map(entry).collect()
    }

    /// About how many rows a relation has for each value of its outer references.
    fn guess(&self, relation: &Relation, outer: &SlotSet) -> Result<f64> {
        Ok(match relation {
            Relation::Join(block) => {
                let conditions = self.conditions(block);
                let entries = self.entries(block, &conditions, false)?;
                let rows = |entry: &Entry<'_>| {
                    let best = entry.paths.as_ref().and_then(|paths| {
                        paths.accesses(outer, Requirements::default(), false).into_iter().next()
                    });
                    best.map_or_else(|| entry.guess(outer).0, |access| access.rows)
                };
                entries
                    .iter()
                    .filter(|entry| !matches!(entry.item, Item::Left(_)))
                    .map(rows)
                    .reduce(f64::min)
                    .unwrap_or(1.0)
            }
            Relation::Aggregate { keys, .. } if keys.is_empty() => 1.0,
            Relation::Compute { input, .. }
            | Relation::Aggregate { input, .. }
            | Relation::Sort { input, .. }
            | Relation::Barrier { input }
            | Relation::Number { input, .. } => self.guess(input, outer)?,
            Relation::Union { branches, .. } => branches
                .iter()
                .map(|branch| self.guess(&branch.relation, outer))
                .sum::<Result<f64>>()?,
            Relation::Limit { .. }
            | Relation::Values { .. }
            | Relation::Given { .. }
            | Relation::Recursion { .. } => FEW_ROWS,
        })
    }

    pub(super) fn block(
        &mut self,
        block: &Block,
        line: &mut PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<Sorted> {
        if let ([Item::Derived(relation)], []) =
            (block.items.as_slice(), block.conditions.as_slice())
        {
            return self.relation(relation, line, wanted);
        }
        let conditions = self.conditions(block);
        let entries = self.entries(block, &conditions, block.items.len() == 1)?;
        let sequences = Search { entries: &entries, conditions: &conditions, wanted }
            .sequences(&line.available);
        let Some(best) = sequences.first() else {
            return not_covered("items that wait for each other");
        };
        let name = entries
            .iter()
            .filter_map(|entry| entry.makes.first())
            .min()
            .copied()
            .unwrap_or_default();
        for (choice, other) in sequences.iter().enumerate().skip(1) {
            let variation = Variation { block: name, choice };
            if self.variations.iter().all(|(known, _)| *known != variation) {
                self.variations.push((variation, other.cost / best.cost));
            }
        }
        let chosen = self
            .variation
            .filter(|variation| variation.block == name)
            .and_then(|variation| sequences.get(variation.choice));
        let mut joined =
            JoinState { conditions: &conditions, holds: vec![false; conditions.exprs.len()] };
        // `None` while there is one row at most.
        let mut sorted = None;
        self.filter(line, &mut joined)?;
        for Move { entry, access, .. } in &chosen.unwrap_or(best).moves {
            let entry = &entries[*entry];
            entry.instead.into_iter().for_each(|at| joined.holds[at] = true);
            let is_hashed = self.join(line, entry, access.as_ref(), &mut joined)?;
            sorted = sorted.or(match access {
                Some(access) if access.is_unique => None,
                Some(access) if !is_hashed => Some(access.order.sorted),
                _ => Some(Sorted::No),
            });
            self.filter(line, &mut joined)?;
        }
        if joined.holds[..block.conditions.len()].contains(&false) {
            return not_covered("a condition on values that are not there");
        }
        Ok(sorted.unwrap_or(Sorted::Wholly))
    }

    /// Asks the conditions that can be asked by now.
    fn filter(&mut self, line: &mut PipelineBuilder, joined: &mut JoinState<'_>) -> Result<()> {
        let highest = joined.conditions.levels.iter().max().copied().unwrap_or(0);
        (0..=highest).try_for_each(|level| self.filter_at(level, line, joined))
    }

    /// Those of one level: first those that cannot fail, last those with subqueries.
    fn filter_at(
        &mut self,
        level: usize,
        line: &mut PipelineBuilder,
        joined: &mut JoinState<'_>,
    ) -> Result<()> {
        let (mut safe, mut others) = (Vec::new(), Vec::new());
        for (at, expr) in joined.conditions.exprs.iter().enumerate() {
            if !joined.holds[at]
                && joined.conditions.levels[at] == level
                && joined.conditions.needs[at].is_subset(&line.available)
            {
                joined.holds[at] = true;
                if needs_guard(expr) || self.symbols.has_subquery(expr) {
                    others.push(Expr::clone(expr))
                } else {
                    safe.push(Expr::clone(expr))
                }
            }
        }
        others.sort_by_cached_key(|expr| self.symbols.has_subquery(expr));
        for condition in conjunction(safe).into_iter().chain(others) {
            let step = Step::Filter(self.condition(line, &condition)?);
            self.push(line, step);
        }
        Ok(())
    }

    /// Adds an item; answers whether by a hash join.
    fn join(
        &mut self,
        line: &mut PipelineBuilder,
        entry: &Entry<'_>,
        access: Option<&Access<'_>>,
        joined: &mut JoinState<'_>,
    ) -> Result<bool> {
        let is_independent = !entry.guess(&line.available).1
            && access.is_none_or(|access| !access.is_correlated() && !access.is_unique);
        let may_hash = is_independent
            && self.options.uses_hash_joins
            && !matches!(entry.item, Item::Left(_) | Item::Unnest { .. });
        let ties = if may_hash { self.ties(line, entry, joined) } else { Vec::new() };
        if ties.is_empty() {
            self.item(line, entry, access, joined)?;
            return Ok(false);
        }
        let mut body = PipelineBuilder::default();
        self.item(&mut body, entry, access.map(Access::whole).as_ref(), joined)?;
        // A tie may be a policy's condition, which holds only after the join.
        self.filter_at(0, &mut body, joined)?;
        let keys = ties
            .into_iter()
            .map(|(outer, own)| Ok((self.value(line, outer)?, self.value(&mut body, own)?)))
            .collect::<Result<_>>()?;
        self.apply(line, ApplyKind::Hash(keys), body, &entry.makes);
        Ok(true)
    }

    /// The sides of the equalities between the rows so far and an item, which then count as asked.
    fn ties<'c>(
        &self,
        line: &PipelineBuilder,
        entry: &Entry<'_>,
        joined: &mut JoinState<'c>,
    ) -> Vec<(&'c Expr, &'c Expr)> {
        let is_within = |expr: &Expr, slots: &SlotSet| {
            Some(self.symbols.needs(expr))
                .is_some_and(|needs| !needs.is_empty() && needs.is_subset(slots))
        };
        let mut ties = Vec::new();
        let Conditions { exprs, levels, .. } = joined.conditions;
        let all = exprs.iter().zip(levels).zip(&mut joined.holds);
        for ((condition, _), holds) in all.filter(|((_, level), holds)| **level == 0 && !**holds) {
            let Expr::BinaryExpr(BinaryExpr { left, op: Operator::Eq, right }) = condition else {
                continue;
            };
            let sides = [(left.as_ref(), right.as_ref()), (right.as_ref(), left.as_ref())];
            let tie = sides.into_iter().find(|(outer, own)| {
                is_within(outer, &line.available) && is_within(own, &entry.makes)
            });
            *holds = tie.is_some();
            ties.extend(tie);
        }
        ties
    }

    fn item(
        &mut self,
        line: &mut PipelineBuilder,
        entry: &Entry<'_>,
        access: Option<&Access<'_>>,
        joined: &mut JoinState<'_>,
    ) -> Result<()> {
        let (relation, kind) = match (entry.item, access) {
            (Item::Table(table), Some(access)) => {
                access.exact.iter().for_each(|at| joined.holds[*at] = true);
                return self.read(line, table, access, &joined.conditions.exprs);
            }
            (Item::System(system), _) if let Some(probes) = &entry.probes => {
                return self.system_read(line, system, probes);
            }
            (Item::Table(_) | Item::System(_), _) => {
                return not_covered("a table without an access");
            }
            (Item::Unnest { lists, keeps_empty, .. }, _) => {
                let step =
                    Step::Unnest { lists: self.named(line, lists)?, keeps_empty: *keeps_empty };
                self.push(line, step);
                return Ok(());
            }
            (Item::Derived(relation) | Item::Semi { keys: relation, .. }, _) => {
                (relation, ApplyKind::Inner)
            }
            (Item::Left(relation), _) => (relation, ApplyKind::Left),
        };
        let mut body = line.within();
        self.relation(relation, &mut body, Requirements::default())?;
        if line.stages.is_empty() && matches!(kind, ApplyKind::Inner) {
            *line = body;
            line.available.extend(&entry.makes);
        } else {
            self.apply(line, kind, body, &entry.makes);
        }
        Ok(())
    }
}
