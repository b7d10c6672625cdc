//! The work that a transaction makes for the leaders of groups, under given shapes of its tables.
//!
//! The unit is about what it costs to read a row by its key. Only ratios matter.

use std::collections::{BTreeMap, BTreeSet};

use catalog::objects::layouts::Reach;
use telemetry::sample::{Kind, Known, Origin};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::classes::Classes;
use crate::model::{Access, Model, Spread};
use crate::shape::Shape;

/// A statement's call to a group, a lookup there, and each further row that it finds.
const CALL: f64 = 2.0;
const LOOKUP: f64 = 1.0;
const FURTHER_ROW: f64 = 0.1;
/// A row or an index entry that is written.
const WRITE: f64 = 3.0;
/// A row that is locked or changed without its partition key: it is searched, locked and written
/// in separate rounds.
const DETOUR: f64 = 10.0;
/// The commit of a transaction in one group, and its two phases in each of several. On three
/// nodes, the second was measured at three times the first or more.
const COMMIT: f64 = 8.0;
const PREPARED_COMMIT: f64 = 24.0;
/// A statement counts with so many rows at most, and finds them in so many places.
const ROWS_MAX: u32 = 100;
const PLACES_MAX: u32 = 4;

/// What a transaction does in one group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Visit {
    pub(crate) group: usize,
    pub(crate) work: f64,
    statement: u16,
    takes_part: bool,
}

/// One transaction while it is replayed.
struct Replay<'a> {
    seed: u32,
    usual: &'a [(usize, u32, bool)],
    visits: &'a mut Vec<Visit>,
}

/// Replaces `visits` with those of the transaction at a position.
pub(crate) fn replay(
    (model, classes): (&Model, &Classes),
    shapes: &[Shape],
    at: usize,
    visits: &mut Vec<Visit>,
) {
    let transaction = &model.transactions[at];
    visits.clear();
    let mut replay = Replay { seed: transaction.seed, usual: &classes.usual[at], visits };
    transaction.accesses.iter().for_each(|it| replay.access(model, &shapes[it.table], it));
    let commit = match visits.iter().filter(|visit| visit.takes_part).count() {
        _ if !transaction.accesses.iter().any(Access::writes) => CALL,
        1 => COMMIT,
        _ => PREPARED_COMMIT,
    };
    visits.iter_mut().filter(|visit| visit.takes_part).for_each(|visit| visit.work += commit);
}

impl Replay<'_> {
    fn visit(&mut self, group: usize, access: &Access, work: f64, takes_part: bool) {
        let statement = access.statement;
        match self.visits.iter_mut().find(|visit| visit.group == group) {
            Some(visit) => {
                visit.work += work + if visit.statement == statement { 0.0 } else { CALL };
                (visit.statement, visit.takes_part) = (statement, visit.takes_part || takes_part);
            }
            None => self.visits.push(Visit { group, work: work + CALL, statement, takes_part }),
        }
    }

    fn made_up(&self, from: u64) -> u32 {
        xxh3_64_with_seed(&from.to_le_bytes(), self.seed.into()) as u32
    }

    /// The group of an access's row or entry. Where the statement does not give the partition
    /// column, the row is taken to have the value that the transaction uses elsewhere.
    fn place(&self, spread: &Spread, class: Option<usize>, access: &Access) -> usize {
        let usual = class.and_then(|class| self.usual.iter().find(|it| it.0 == class));
        let hash = |column: i16| match (access.known(column), usual) {
            (None | Some(Known(_, Origin::Computed, 0)), Some((_, hash, _)))
            | (Some(Known(_, Origin::Computed, _)), Some((_, hash, true))) => *hash,
            (None | Some(Known(_, Origin::Computed, 0)), None) => {
                let own = (access.table as u64) << 16 | u64::from(column.cast_unsigned());
                self.made_up(class.map_or(own, |class| u64::MAX - class as u64))
            }
            (Some(Known(_, _, hash)), _) => hash,
        };
        let both =
            |one: u32, other: u32| xxh3_64_with_seed(&one.to_le_bytes(), other.into()) as u32;
        spread.owner(spread.columns.iter().copied().map(hash).reduce(both).unwrap_or(0))
    }

    fn access(&mut self, model: &Model, shape: &Shape, access: &Access) {
        let (rows, takes_part) = (access.rows.clamp(1, ROWS_MAX), access.kind != Kind::Read);
        let is_given = |spread: &Spread| spread.columns.iter().all(|column| access.gives(*column));
        let is_routed =
            shape.rows.groups.len() == 1 || access.kind == Kind::Insert || is_given(&shape.rows);
        let of_row = if access.writes() { WRITE } else { FURTHER_ROW };
        let places = if is_routed { 1 } else { rows.min(PLACES_MAX) };
        let detour = if takes_part && !is_routed { DETOUR } else { 0.0 };
        let work = LOOKUP + (detour + of_row * f64::from(rows)) / f64::from(places);
        match shape.entries.iter().flatten().find(|entries| is_given(entries)) {
            _ if is_routed => {}
            Some(entries) => self.visit(self.place(entries, None, access), access, LOOKUP, false),
            None => shape.rows.groups.iter().for_each(|it| self.visit(*it, access, LOOKUP, false)),
        }
        // No sample shows where a row was that is found by other columns. In some applications it
        // belongs to the transaction's tenant, and in others it does not.
        let is_of_tenant = is_routed || self.made_up(access.table as u64).is_multiple_of(2);
        let class = shape.class.filter(|_| is_of_tenant);
        self.visit(self.place(&shape.rows, class, access), access, work, takes_part);
        let moves = shape.rows.columns.iter().any(|column| access.assigned.contains(column));
        for further in 1..places + u32::from(moves) {
            let hash = self.made_up(u64::from(access.statement) << 40 | u64::from(further) << 32);
            self.visit(shape.rows.owner(hash), access, work, takes_part);
        }
        if !access.writes() {
            return;
        }
        for (order, entries) in model.subjects[access.table].orders.iter().zip(&shape.entries) {
            let is_changed = access.kind != Kind::Update
                || moves
                || order.columns.iter().any(|column| access.assigned.contains(column));
            if let Some(entries) = entries.as_ref().filter(|_| is_changed && !order.is_asynchronous)
            {
                self.visit(
                    self.place(entries, None, access),
                    access,
                    WRITE * f64::from(rows),
                    true,
                );
            }
        }
    }
}

/// From transactions with their weights, and the worker of each group that they touch.
pub(crate) fn reach<W: Ord>(touched: impl Iterator<Item = (f64, Vec<W>)>) -> Reach {
    let (mut all, mut single, mut workers) = (0.0, 0.0, BTreeMap::<W, f64>::new());
    for (weight, homes) in touched {
        all += weight;
        single += if homes.len() == 1 { weight } else { 0.0 };
        BTreeSet::from_iter(homes)
            .into_iter()
            .for_each(|it| *workers.entry(it).or_default() += weight);
    }
    let (all, busiest) = (f64::max(all, 1.0), workers.into_values().fold(0.0, f64::max));
    Reach { single_group: single / all, busiest_worker: busiest / all }
}
