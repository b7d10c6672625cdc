//! The items of a block, each with the ways to read it, and what is known of its conditions.

use std::cell::{Cell, OnceCell};

use datafusion::error::Result;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::evaluation::barrier::is_leakproof;
use logical::relation::{Block, Item, Relation};
use logical::slots::{Slot, SlotSet};

use super::{FEW_ROWS, PipelineBuilder, Planner};
use crate::access::paths::{Requirements, TablePaths};
use crate::access::probes::Probes;
use crate::cost::Estimate;
use crate::symbols::Usage;

/// Once so many stages are planned, a derived item gets only one plan.
const ALTERNATIVES_STAGES_MAX: usize = 2_000;
/// A derived item is planned as a lookup by the values of so many other items.
const LOOKUPS_MAX: usize = 3;
/// How many times as many rows an item is asked for, if conditions take some away.
const FILTERED_FACTOR: f64 = 2.0;

/// The conditions of a block, with those of its semi joins.
pub(super) struct Conditions<'a> {
    pub(super) exprs: Vec<&'a Expr>,
    pub(super) needs: Vec<SlotSet>,
    /// How many security barriers each may not pass. The conditions beneath a table's barrier need
    /// no other item, so they can all be asked as soon as it is read, before any of a higher level.
    pub(super) levels: Vec<usize>,
    /// For an equality of level 0 between values of rows: its sides, with what each needs.
    sides: Vec<Option<[(&'a Expr, SlotSet); 2]>>,
    /// The share of rows that each keeps, once that was asked for.
    pub(super) shares: Vec<OnceCell<f64>>,
}

/// An equality between the rows so far and an item.
pub(super) struct JoinKey<'a> {
    pub(super) condition: usize,
    pub(super) outer: &'a Expr,
    pub(super) own: &'a Expr,
}

impl<'a> Conditions<'a> {
    pub(super) fn join_keys(
        &self,
        available: &SlotSet,
        makes: &SlotSet,
    ) -> impl Iterator<Item = JoinKey<'a>> {
        self.sides.iter().enumerate().filter_map(|(condition, sides)| {
            let [left, right] = sides.as_ref()?;
            let (outer, own) = [(left, right), (right, left)]
                .into_iter()
                .find(|(outer, own)| outer.1.is_subset(available) && own.1.is_subset(makes))?;
            Some(JoinKey { condition, outer: outer.0, own: own.0 })
        })
    }
}

pub(super) struct Entry<'a> {
    pub(super) item: &'a Item,
    pub(super) needs: SlotSet,
    pub(super) makes: SlotSet,
    pub(super) is_volatile: bool,
    pub(super) source: Source<'a>,
    /// For a semi join: the condition that replaces it.
    pub(super) instead: Option<usize>,
}

pub(super) enum Source<'a> {
    Table(Box<TablePaths<'a>>),
    System(Probes<'a>),
    Derived(Vec<Candidate>),
    /// An outer join or an unnesting, of so many rows. It is planned once it has its position.
    Dependent(f64),
}

/// One plan of a derived item.
pub(super) struct Candidate {
    pub(super) body: Cell<Option<PipelineBuilder>>,
    pub(super) estimate: Estimate,
    pub(super) needs: SlotSet,
    /// How many keys of the wanted order it gives.
    pub(super) sorted: usize,
    /// It was planned for its first rows, so it must be the source of the block's order.
    pub(super) is_limited: bool,
    /// The conditions that were pushed into it.
    pub(super) used: Vec<usize>,
}

impl<'a> Planner<'a> {
    pub(super) fn conditions<'b>(&self, block: &'b Block) -> Conditions<'b> {
        let exprs = block.all_conditions();
        let needs: Vec<SlotSet> = exprs.iter().map(|expr| self.symbols.needs(expr)).collect();
        let levels: Vec<usize> =
            exprs.iter().zip(&needs).map(|(expr, needs)| self.level(block, expr, needs)).collect();
        let sides = |(expr, level): (&&'b Expr, &usize)| match *expr {
            Expr::BinaryExpr(BinaryExpr {
                left,
                op: Operator::Eq | Operator::IsNotDistinctFrom,
                right,
            }) if *level == 0 => {
                let sides = [left, right].map(|side| (side.as_ref(), self.symbols.needs(side)));
                sides.iter().all(|(_, needs)| !needs.is_empty()).then_some(sides)
            }
            _ => None,
        };
        Conditions {
            sides: exprs.iter().zip(&levels).map(sides).collect(),
            shares: vec![OnceCell::new(); exprs.len()],
            exprs,
            needs,
            levels,
        }
    }

    fn level(&self, block: &Block, condition: &Expr, needs: &SlotSet) -> usize {
        let barriers = |item: &Item| match item {
            Item::Table(table) if needs.iter().any(|slot| table.slots().contains(slot)) => {
                table.barriers.iter().filter(|beneath| !beneath.contains(condition)).count()
            }
            _ => 0,
        };
        match block.items.iter().map(barriers).sum::<usize>() {
            1.. if is_leakproof(condition) && !self.symbols.has_correlated_subquery(condition) => 0,
            level => level,
        }
    }

    pub(super) fn entries<'b>(
        &mut self,
        block: &'b Block,
        conditions: &'b Conditions<'b>,
        line: &PipelineBuilder,
        wanted: Requirements<'_>,
    ) -> Result<Vec<Entry<'b>>>
    where
        'a: 'b,
    {
        let usages: Vec<Usage<'_>> =
            block.items.iter().map(|item| Usage::of_item(self.symbols, item)).collect();
        let sources = block
            .items
            .iter()
            .filter(|item| !matches!(item, Item::Left(_) | Item::Unnest { .. }))
            .count();
        let mut entries = Vec::with_capacity(usages.len());
        for (item, usage) in block.items.iter().zip(&usages) {
            let source = match item {
                Item::Table(table) => Source::Table(Box::new(TablePaths::new(
                    table,
                    (&conditions.exprs, &conditions.needs),
                    (self.symbols, self.estimator),
                    self.options.uses_indexes,
                )?)),
                Item::System(system) => {
                    Source::System(Probes::new(system, &conditions.exprs, self.symbols))
                }
                Item::Derived(relation) => {
                    let is_first = sources == 1
                        && std::ptr::eq(item, &block.items[0])
                        && (line.is_single || !usage.needs().is_empty());
                    let wanted = if conditions.exprs.is_empty() {
                        wanted
                    } else {
                        wanted.times(FILTERED_FACTOR)
                    };
                    let mut candidates = self.candidates(relation, usage, wanted, is_first)?;
                    let others = usages.iter().filter(|other| !std::ptr::eq(*other, usage));
                    for other in others
                        .filter(|other| {
                            conditions.join_keys(&other.made, &usage.made).next().is_some()
                        })
                        .take(LOOKUPS_MAX)
                    {
                        candidates.extend(self.lookup(relation, usage, conditions, &other.made)?);
                    }
                    Source::Derived(candidates)
                }
                Item::Semi { .. } if self.stages >= ALTERNATIVES_STAGES_MAX => {
                    Source::Derived(Vec::new())
                }
                Item::Semi { keys, .. } => Source::Derived(vec![self.candidate(
                    keys,
                    usage.needs(),
                    Requirements::default(),
                )?]),
                Item::Left(_) => Source::Dependent(1.0),
                Item::Unnest { lists, .. } => Source::Dependent(self.elements(lists)),
            };
            let instead = conditions.exprs.iter().position(
                |expr| matches!(item, Item::Semi { exists, .. } if std::ptr::eq(*expr, exists)),
            );
            entries.push(Entry {
                item,
                needs: usage.needs(),
                makes: usage.made.clone(),
                is_volatile: usage.is_volatile,
                source,
                instead,
            });
        }
        Ok(entries)
    }

    /// About how many rows an unnesting makes of one.
    pub(super) fn elements(&self, lists: &[(Slot, Expr)]) -> f64 {
        let known = lists.iter().filter_map(|(_, list)| self.estimator.elements(list));
        known.reduce(f64::max).unwrap_or(FEW_ROWS)
    }

    fn candidate(
        &mut self,
        relation: &Relation,
        needs: SlotSet,
        wanted: Requirements<'_>,
    ) -> Result<Candidate> {
        let mut body = PipelineBuilder::new(needs.clone(), needs.is_empty());
        let sorted = self.relation(relation, &mut body, wanted)?;
        Ok(Candidate {
            estimate: body.estimate,
            body: Cell::new(Some(body)),
            needs,
            sorted,
            is_limited: false,
            used: Vec::new(),
        })
    }

    /// The plans for all rows of a derived item, and for its first ones.
    fn candidates(
        &mut self,
        relation: &Relation,
        usage: &Usage<'_>,
        wanted: Requirements<'_>,
        is_first: bool,
    ) -> Result<Vec<Candidate>> {
        let keys = wanted
            .order
            .iter()
            .take_while(|key| self.symbols.needs(&key.expr).is_subset(&usage.made))
            .count();
        let own = wanted.through(&wanted.order[..keys], keys);
        if is_first {
            return Ok(vec![self.candidate(relation, usage.needs(), own)?]);
        }
        let mut all =
            vec![self.candidate(relation, usage.needs(), Requirements { rows: None, ..own })?];
        if own.rows.is_some() && self.stages < ALTERNATIVES_STAGES_MAX {
            all.insert(
                0,
                Candidate { is_limited: true, ..self.candidate(relation, usage.needs(), own)? },
            );
        }
        Ok(all)
    }

    /// The plan of a derived item with the join keys of another item pushed into it.
    fn lookup(
        &mut self,
        relation: &Relation,
        usage: &Usage<'_>,
        conditions: &Conditions<'_>,
        other: &SlotSet,
    ) -> Result<Option<Candidate>> {
        if self.stages >= ALTERNATIVES_STAGES_MAX
            || matches!(relation, Relation::Values { .. } | Relation::Limit { .. })
        {
            return Ok(None);
        }
        let (mut restricted, mut needs, mut used) = (relation.clone(), usage.needs(), Vec::new());
        for JoinKey { condition, .. } in conditions.join_keys(other, &usage.made) {
            let expr = conditions.exprs[condition];
            if !self.symbols.has_subquery(expr) && self.symbols.push(&mut restricted, expr)? {
                needs.extend(conditions.needs[condition].difference(&usage.made));
                used.push(condition);
            }
        }
        if used.is_empty() {
            return Ok(None);
        }
        let needs = &needs | &Usage::of_relation(self.symbols, &restricted).needs();
        Ok(Some(Candidate { used, ..self.candidate(&restricted, needs, Requirements::default())? }))
    }
}
