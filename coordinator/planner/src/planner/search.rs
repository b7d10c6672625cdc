//! The order of a block's items, and the way to read each, by dynamic programming.
//!
//! Orders grow by one item at a time. Of those with the same items and the same sort order only
//! the cheapest is kept, and of the rest only the best few: planning must stay cheaper than
//! the statements that it is for. Beyond ten items the search is greedy.

use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use functions::effects::needs_guard;
use logical::relation::Item;
use logical::slots::SlotSet;
use schema::settings::planning::Executor;

use super::entries::{Conditions, Entry, Source};
use super::{Options, UNKNOWN_SHARE};
use crate::access::estimate::Estimator;
use crate::access::paths::{Access, Requirements, TablePaths};
use crate::cost;
use crate::symbols::Symbols;

/// The orders that are kept after each item, up to `SEARCHED_ITEMS_MAX` items.
const ORDERS_MAX: usize = 12;
const SEARCHED_ITEMS_MAX: usize = 10;
/// For fewer rows, a lookup by an index is not compared with a hash join.
const HASHED_ROWS_MIN: f64 = 200.0;
/// The conditions on fewer rows are not estimated.
const ESTIMATED_ROWS_MIN: f64 = 4.0;
/// The rows that pass a filter are not spread evenly, so the first ones cost more than their share.
const UNEVEN_FACTOR: f64 = 2.0;
/// The share of pairs that an equality keeps whose sides have no statistics.
const UNKNOWN_EQUAL_SHARE: f64 = 0.02;

#[derive(Clone)]
pub(super) enum Way<'t> {
    Access(Access<'t>),
    /// A scan by the batch executor.
    Batch,
    Candidate(usize),
    /// The item has no other.
    Only,
}

/// The addition of one item to the join order.
#[derive(Clone)]
pub(super) struct Move<'t> {
    pub(super) entry: usize,
    pub(super) way: Way<'t>,
    /// The item is read once, and kept for a hash join.
    pub(super) is_hashed: bool,
    /// The rows and the cost of reading it once.
    pub(super) rows: f64,
    cost: f64,
    /// The conditions that `rows` accounts for.
    pub(super) used: Vec<usize>,
}

/// Some items in an order.
#[derive(Clone, Default)]
pub(super) struct Sequence<'t> {
    pub(super) moves: Vec<Move<'t>>,
    placed: SlotSet,
    available: SlotSet,
    /// How many keys of the wanted order its rows have; `None` while there is one row at most.
    pub(super) sorted: Option<usize>,
    /// If its source can stop early: that one's rows, and the least that it will read.
    source_rows: Option<(f64, f64)>,
    rows: f64,
    /// The cost that stopping early saves a share of, and the rest.
    cost: f64,
    fixed: f64,
}

pub(super) struct Search<'t> {
    pub(super) entries: &'t [Entry<'t>],
    pub(super) conditions: &'t Conditions<'t>,
    pub(super) wanted: Requirements<'t>,
    /// The block runs once in an execution.
    pub(super) runs_once: bool,
    pub(super) estimator: &'t Estimator<'t>,
    pub(super) symbols: &'t Symbols,
    pub(super) options: &'t Options,
}

impl<'t> Search<'t> {
    /// `None` if items wait for each other.
    pub(super) fn best(&self, available: &SlotSet) -> Option<Sequence<'t>> {
        let width = if self.entries.len() > SEARCHED_ITEMS_MAX { 1 } else { ORDERS_MAX };
        let by_cost = |left: &Sequence<'t>, right: &Sequence<'t>| {
            self.total(left).total_cmp(&self.total(right))
        };
        let (mut level, mut complete) = (
            vec![Sequence { available: available.clone(), rows: 1.0, ..Sequence::default() }],
            Vec::new(),
        );
        while !level.is_empty() {
            common::tasks::interrupt::check();
            let mut longer = Vec::new();
            for sequence in std::mem::take(&mut level) {
                match self.open(&sequence) {
                    open if open.is_empty() => complete.push(sequence),
                    open => longer.extend(
                        self.moves(&sequence, open)
                            .into_iter()
                            .map(|next| self.with(sequence.clone(), next)),
                    ),
                }
            }
            longer.sort_by(by_cost);
            for sequence in longer {
                let is_alike = |other: &Sequence<'t>| {
                    (&other.placed, other.sorted, other.source_rows.is_some())
                        == (&sequence.placed, sequence.sorted, sequence.source_rows.is_some())
                };
                if level.len() < width && !level.iter().any(is_alike) {
                    level.push(sequence);
                }
            }
        }
        complete.into_iter().min_by(by_cost)
    }

    /// The share of its source's rows that a sequence reads before the limit has its own.
    pub(super) fn share_read(&self, sequence: &Sequence<'t>) -> f64 {
        let (Some(wanted), Some((source, least))) = (self.wanted.rows, sequence.source_rows) else {
            return 1.0;
        };
        let factor = if sequence.rows < source / UNEVEN_FACTOR { UNEVEN_FACTOR } else { 1.0 };
        (factor * wanted / sequence.rows.max(f64::MIN_POSITIVE))
            .max(least.max(1.0) / source)
            .min(1.0)
    }

    fn total(&self, sequence: &Sequence<'t>) -> f64 {
        let share = self.share_read(sequence);
        let is_sorted = sequence.sorted.is_none_or(|sorted| sorted == self.wanted.order.len());
        sequence.fixed
            + sequence.cost * share
            + if is_sorted { 0.0 } else { cost::sort(sequence.rows * share) }
    }

    /// The items that are not in the order yet.
    fn open(&self, sequence: &Sequence<'t>) -> Vec<usize> {
        let is_replaced = |entry: &Entry<'_>| {
            entry.instead.is_some_and(|at| self.conditions.needs[at].is_subset(&sequence.available))
        };
        (0..self.entries.len())
            .filter(|at| !sequence.placed.contains(at) && !is_replaced(&self.entries[*at]))
            .collect()
    }

    /// What may come next. An outer join takes no rows away, so it waits while there is anything
    /// else. There is no choice to be made among items of one row.
    fn moves(&self, sequence: &Sequence<'t>, mut ready: Vec<usize>) -> Vec<Move<'t>> {
        ready.retain(|at| match &self.entries[*at] {
            Entry { source: Source::Derived(candidates), .. } if candidates.is_empty() => false,
            entry => entry.needs.is_subset(&sequence.available),
        });
        let is_left = |at: &usize| matches!(self.entries[*at].item, Item::Left(_));
        if ready.iter().all(is_left) {
            ready.truncate(1);
        } else {
            ready.retain(|at| !is_left(at));
        }
        let mut moves = Vec::new();
        for at in ready {
            let own = self.moves_of(at, sequence);
            if sequence.sorted.is_none()
                && matches!(own.as_slice(), [Move { way: Way::Access(access), .. }] if access.is_unique)
            {
                return own;
            }
            moves.extend(own);
        }
        moves
    }

    fn moves_of(&self, at: usize, sequence: &Sequence<'t>) -> Vec<Move<'t>> {
        let (entry, is_first) = (&self.entries[at], sequence.sorted.is_none());
        let is_repeated = !(self.runs_once && is_first);
        let plain = |rows, cost| Move {
            entry: at,
            way: Way::Only,
            is_hashed: false,
            rows,
            cost,
            used: Vec::new(),
        };
        match &entry.source {
            Source::Table(paths) => self.table_moves(at, paths, sequence),
            Source::System(probes) => {
                let (rows, is_correlated) = probes.guess(&sequence.available);
                let used = probes.usable(&sequence.available).filter_map(|probe| {
                    self.conditions
                        .exprs
                        .iter()
                        .position(|expr| std::ptr::eq(*expr, probe.condition))
                });
                let is_hashed = is_repeated && !is_correlated && self.has_keys(entry, sequence);
                vec![Move {
                    is_hashed,
                    used: used.collect(),
                    ..plain(rows, cost::FUNCTION * (1.0 + rows))
                }]
            }
            Source::Derived(candidates) => {
                let moves = candidates.iter().enumerate().filter_map(|(number, candidate)| {
                    // A subquery that runs again makes its volatile calls again.
                    let is_hashed = is_repeated
                        && candidate.needs.is_empty()
                        && !(entry.is_volatile && is_first);
                    let fits = candidate.needs.is_subset(&sequence.available)
                        && (!candidate.is_limited || is_first && !is_hashed);
                    let (way, used) = (Way::Candidate(number), candidate.used.clone());
                    fits.then(|| Move {
                        way,
                        is_hashed,
                        used,
                        ..plain(candidate.estimate.rows, candidate.estimate.cost)
                    })
                });
                moves.collect()
            }
            Source::Dependent(rows) if matches!(entry.item, Item::Left(_)) => {
                vec![plain(*rows, cost::SUBQUERY)]
            }
            Source::Dependent(rows) => vec![plain(*rows, rows * cost::STEP_ROW)],
        }
    }

    fn has_keys(&self, entry: &Entry<'_>, sequence: &Sequence<'t>) -> bool {
        self.options.uses_hash_joins
            && self.conditions.join_keys(&sequence.available, &entry.makes).next().is_some()
    }

    fn table_moves(
        &self,
        entry: usize,
        paths: &'t TablePaths<'t>,
        sequence: &Sequence<'t>,
    ) -> Vec<Move<'t>> {
        let is_first = sequence.sorted.is_none();
        let (is_repeated, has_keys) =
            (!(self.runs_once && is_first), self.has_keys(&self.entries[entry], sequence));
        let mut accesses = paths.accesses(
            &sequence.available,
            if is_first { self.wanted } else { Requirements::default() },
        );
        if !is_first {
            accesses.truncate(1);
            if has_keys
                && sequence.rows > HASHED_ROWS_MIN
                && accesses.iter().all(Access::is_correlated)
            {
                accesses.extend(
                    paths.accesses(&SlotSet::new(), Requirements::default()).into_iter().take(1),
                );
            }
        }
        // The number of seeds is not known, so a subquery keeps to its lookups.
        if is_repeated && is_first && accesses.iter().any(Access::is_correlated) {
            let cheapest = accesses[0].cost;
            accesses.retain(|access| access.is_correlated() || access.cost <= cheapest);
        }
        let is_large = accesses.iter().any(|access| {
            access.cost > cost::BATCH_SETUP && !(is_repeated && access.is_correlated())
        });
        if is_first && !accesses.iter().any(|access| access.is_unique) {
            let probes = self.options.vectors.probes;
            accesses.extend(paths.nearest_accesses(&sequence.available, self.wanted, probes));
        }
        let of_access = |access: Access<'t>| {
            let is_hashed = is_repeated
                && access.nearest.is_none()
                && !access.is_correlated()
                && !access.is_unique
                && (has_keys || !access.stops_early && access.rows > HASHED_ROWS_MIN);
            let access = if is_hashed { access.whole() } else { access };
            Move {
                entry,
                is_hashed,
                rows: access.rows,
                cost: access.cost,
                used: access.conditions(),
                way: Way::Access(access),
            }
        };
        let mut moves: Vec<Move<'t>> = accesses.into_iter().map(of_access).collect();
        moves.retain(|_| self.options.executor != Executor::Batch);
        if moves.is_empty() || is_large && self.options.executor == Executor::Auto {
            let cost =
                cost::BATCH_SETUP + cost::BATCH_SCAN + paths.scanned_rows() * cost::BATCH_ROW;
            moves.push(Move {
                entry,
                way: Way::Batch,
                is_hashed: is_repeated,
                rows: paths.table_rows(),
                cost,
                used: Vec::new(),
            });
        }
        moves
    }

    fn with(&self, mut sequence: Sequence<'t>, next: Move<'t>) -> Sequence<'t> {
        let (entry, needs) = (&self.entries[next.entry], &self.conditions.needs);
        let has_keys = self.has_keys(entry, &sequence);
        sequence.available.extend(&entry.makes);
        let is_new = |at: &usize| {
            !needs[*at].is_disjoint(&entry.makes)
                && needs[*at].is_subset(&sequence.available)
                && !next.used.contains(at)
        };
        let is_replaced = |at: &usize| {
            sequence.placed.iter().any(|placed| self.entries[*placed].instead == Some(*at))
        };
        // Its rows after its own conditions, and the share of pairs that the others keep.
        let (mut own, mut joined, mut reading, mut subqueries) = (next.rows, 1.0, next.cost, 0.0);
        for at in (0..needs.len()).filter(|at| is_new(at) && !is_replaced(at)) {
            let (share, expr) =
                (self.share(at, sequence.rows * next.rows), self.conditions.exprs[at]);
            if self.symbols.has_correlated_subquery(expr) {
                subqueries += cost::SUBQUERY;
                joined *= share;
            } else if needs[at].is_subset(&entry.makes) {
                reading += if needs_guard(expr) { own * cost::FUNCTION } else { 0.0 };
                own *= share;
            } else {
                joined *= share;
            }
        }
        let (pairs, rows) = (sequence.rows * own, sequence.rows * own * joined);
        match &next.way {
            Way::Batch => reading += own * cost::BATCH_OUTPUT_ROW,
            Way::Access(access) => sequence.fixed += cost::ROUND + access.setup(),
            Way::Candidate(at) if let Source::Derived(all) = &entry.source => {
                sequence.fixed += all[*at].estimate.once
            }
            Way::Candidate(_) | Way::Only => {}
        }
        if next.is_hashed {
            sequence.fixed += reading + own * cost::HASH_ROW;
            sequence.cost += sequence.rows * cost::HASH_ROW
                + if has_keys { rows } else { pairs } * (2.0 * cost::STEP_ROW + subqueries);
        } else {
            sequence.cost += sequence.rows * reading + pairs * (cost::STEP_ROW + subqueries);
        }
        if sequence.sorted.is_none() {
            self.lead_with(&mut sequence, &next);
        }
        sequence.rows = rows.max(sequence.rows.min(UNKNOWN_SHARE));
        sequence.placed.insert(next.entry);
        sequence.moves.push(next);
        sequence
    }

    /// The first item that may have several rows gives a sequence its order.
    fn lead_with(&self, sequence: &mut Sequence<'t>, first: &Move<'t>) {
        sequence.sorted = match (&first.way, &self.entries[first.entry].source) {
            _ if first.is_hashed => Some(0),
            (Way::Access(access), _) if access.is_unique => None,
            (Way::Access(access), _) => {
                // Rows that are equal in the keys of a partial order are all read.
                let keys = self.wanted.order[..access.order.keys]
                    .iter()
                    .filter(|_| access.order.keys < self.wanted.order.len());
                let values = keys.map(|key| {
                    self.estimator.distinct(&key.expr, self.symbols).unwrap_or(access.rows)
                });
                let ties = values
                    .reduce(|left, right| left * right)
                    .map_or(0.0, |values| access.rows / values);
                sequence.source_rows =
                    access.stops_early.then_some((access.rows, access.observed.max(ties)));
                Some(access.order.keys)
            }
            (Way::Candidate(at), Source::Derived(candidates)) => Some(candidates[*at].sorted),
            _ => Some(0),
        };
    }

    /// The share of about so many rows that a condition keeps.
    pub(super) fn share(&self, at: usize, rows: f64) -> f64 {
        if rows < ESTIMATED_ROWS_MIN {
            return self.conditions.shares[at].get().copied().unwrap_or(1.0);
        }
        *self.conditions.shares[at].get_or_init(|| {
            let needs = &self.conditions.needs[at];
            let named = || self.entries.iter().filter(|entry| !needs.is_disjoint(&entry.makes));
            match (named().next(), self.conditions.exprs[at]) {
                (_, Expr::Literal(..)) => 0.0,
                (None, _) => 1.0,
                (Some(Entry { source: Source::Table(paths), makes, .. }), _)
                    if needs.is_subset(makes) =>
                {
                    paths.share(at)
                }
                (Some(only), _) if needs.is_subset(&only.makes) => UNKNOWN_SHARE,
                (
                    _,
                    Expr::BinaryExpr(BinaryExpr {
                        left,
                        op: Operator::Eq | Operator::IsNotDistinctFrom,
                        right,
                    }),
                ) => {
                    let of_sides = [left, right]
                        .into_iter()
                        .filter_map(|side| self.estimator.distinct(side, self.symbols));
                    let of_items = named().filter_map(|entry| match &entry.source {
                        Source::Derived(candidates) => candidates
                            .iter()
                            .map(|candidate| candidate.estimate.rows)
                            .reduce(f64::max),
                        _ => None,
                    });
                    let values = of_sides.reduce(f64::max).or_else(|| of_items.reduce(f64::max));
                    values.map_or(UNKNOWN_EQUAL_SHARE, |values| 1.0 / values.max(1.0))
                }
                _ => UNKNOWN_SHARE,
            }
        })
    }
}
