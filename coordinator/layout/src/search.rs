//! Looks for the choices under which the sampled transactions cost least.
//!
//! It begins with each of the heaviest classes as the key of all tables that have it, and then
//! improves one class, table or index at a time. A change replays only the transactions of its
//! tables.

use catalog::objects::layouts::Reach;

use crate::GAIN_MIN;
use crate::classes::Classes;
use crate::model::Model;
use crate::replay::{self, Visit, replay};
use crate::shape::{Choice, Shape, keys_of};

const STARTS_MAX: usize = 3;
const PASSES_MAX: usize = 4;
/// So many keys of a table are tried, besides those that whole classes take.
const KEYS_MAX: usize = 6;
/// A change must save this share of the cost, since it copies a table.
const CHANGE_SHARE: f64 = 1e-4;
/// Of two keys that cost the same today, the one with more values still does on a larger cluster.
const SKEW_WEIGHT: f64 = 0.1;
/// A reference table has at most so many bytes, and this share of writers among its users.
const REFERENCE_BYTES_MAX: u64 = 32 << 20;
const REFERENCE_WRITES_MAX: f64 = 0.01;
/// It, or a table that joins its tenants, may add this share to the cost; all together, the second.
const CONCESSION: f64 = 0.25;
const JOINING_CONCESSION: f64 = 0.05;

/// A choice for each table, with its cost.
#[derive(Clone)]
pub(crate) struct Search<'a> {
    pub(crate) model: &'a Model,
    pub(crate) classes: &'a Classes,
    pub(crate) choices: Vec<Choice>,
    pub(crate) shapes: Vec<Shape>,
    /// Those that become reference tables.
    pub(crate) references: Vec<usize>,
    keys: Vec<Vec<(i16, usize)>>,
    /// The work of each worker.
    loads: Vec<f64>,
    /// What the choices cost besides, and of that, what any change does.
    penalty: f64,
    of_change: f64,
    visits: Vec<Visit>,
}

impl<'a> Search<'a> {
    /// The layout that the database has.
    pub(crate) fn at_present(model: &'a Model, classes: &'a Classes) -> Self {
        let tables = || 0..model.subjects.len();
        let mut search = Self {
            model,
            classes,
            choices: tables().map(|_| Choice::default()).collect(),
            shapes: tables().map(|at| Shape::of(model, classes, at, Choice::default())).collect(),
            references: Vec::new(),
            keys: tables().map(|at| keys_of(model, classes, at)).collect(),
            loads: vec![0.0; model.workers.len()],
            penalty: 0.0,
            of_change: 0.0,
            visits: Vec::new(),
        };
        search.count(&Vec::from_iter(0..model.transactions.len()), 1.0);
        search.of_change = CHANGE_SHARE * search.cost();
        search
    }

    /// The work of the busiest worker, which limits throughput, and the mean, which stands for the
    /// work of coordinators and followers that follows from it.
    pub(crate) fn cost(&self) -> f64 {
        let busiest = self.loads.iter().copied().fold(0.0, f64::max);
        busiest + self.loads.iter().sum::<f64>() / self.model.homes as f64
    }

    /// What the search lowers: the cost, with little weight on a small imbalance. That comes from
    /// the sample as much as from the keys, since clients near today's data run faster, and moves
    /// can correct it. Work that a key adds stays.
    fn score(&self) -> f64 {
        let mean = self.loads.iter().sum::<f64>() / self.model.homes as f64;
        let excess = (self.cost() - 2.0 * mean).max(0.0);
        2.0 * mean + excess * excess / (excess + mean).max(1.0) + self.penalty
    }

    pub(crate) fn reach(&mut self) -> Reach {
        let Self { model, classes, shapes, visits, .. } = self;
        replay::reach(model.transactions.iter().enumerate().map(|(at, transaction)| {
            replay((model, classes), shapes, at, visits);
            (transaction.weight, visits.iter().map(|visit| model.groups[visit.group].1).collect())
        }))
    }

    fn count(&mut self, transactions: &[usize], sign: f64) {
        for at in transactions {
            replay((self.model, self.classes), &self.shapes, *at, &mut self.visits);
            let weight = sign * self.model.transactions[*at].weight;
            for visit in &self.visits {
                self.loads[self.model.groups[visit.group].1] += weight * visit.work;
            }
        }
    }

    /// The class by which a table is co-located under its choice.
    pub(crate) fn class_of(&self, table: usize) -> Option<usize> {
        let is_keyed = |class: &usize| self.classes.all[*class].keyed.contains(&table);
        self.shapes[table].class.filter(|it| self.choices[table].key.is_some() || is_keyed(it))
    }

    fn set(&mut self, table: usize, choice: Choice) {
        let penalty = |search: &Self| {
            let (choice, uses) = (search.choices[table], search.model.subjects[table].uses);
            let class = search.shapes[table].class.filter(|_| choice.key.is_some());
            let changes = f64::from(u32::from(choice.key.is_some()) + choice.flipped.count_ones());
            let skew = class.map_or(0.0, |class| search.classes.all[class].skew);
            changes * search.of_change + SKEW_WEIGHT * uses * skew / search.model.homes as f64
        };
        self.penalty -= penalty(self);
        self.choices[table] = choice;
        self.shapes[table] = Shape::of(self.model, self.classes, table, choice);
        self.penalty += penalty(self);
    }

    /// Makes changes if the score is then below `limit`, and returns whether it is.
    fn change(&mut self, mut changes: Vec<(usize, Choice)>, limit: f64) -> bool {
        changes.retain(|(table, choice)| self.choices[*table] != *choice);
        let subjects = changes.iter().map(|(table, _)| &self.model.subjects[*table]);
        let mut transactions: Vec<usize> =
            subjects.flat_map(|it| &it.transactions).copied().collect();
        transactions.sort_unstable();
        transactions.dedup();
        let (loads, penalty) = (self.loads.clone(), self.penalty);
        let undo: Vec<_> =
            changes.iter().map(|(table, _)| (*table, self.choices[*table])).collect();
        self.count(&transactions, -1.0);
        changes.iter().for_each(|(table, choice)| self.set(*table, *choice));
        self.count(&transactions, 1.0);
        let is_kept = !changes.is_empty() && self.score() < limit;
        if !is_kept {
            undo.into_iter().for_each(|(table, choice)| self.set(table, choice));
            (self.loads, self.penalty) = (loads, penalty);
        }
        is_kept
    }

    /// The choice of a key, which is no change for a table that has it.
    fn keyed(&self, table: usize, (key, class): (i16, usize)) -> Choice {
        let has_it = self.classes.all[class].keyed.contains(&table)
            && self.model.subjects[table].table.partitioning.columns == [key];
        Choice { key: (!has_it).then_some(key), flipped: 0 }
    }

    fn used_tables(&self) -> Vec<usize> {
        let subjects = self.model.subjects.iter().enumerate();
        subjects.filter(|(_, it)| it.is_free && it.uses > 0.0).map(|(at, _)| at).collect()
    }

    /// Each used table by `first` if it has that class, and otherwise by the heaviest that it has.
    fn start(&self, first: usize) -> Self {
        let choice = |table: usize| {
            let keys = &self.keys[table];
            let key = keys.iter().find(|(_, class)| *class == first).or(keys.first())?;
            Some((table, self.keyed(table, *key)))
        };
        let mut search = self.clone();
        search.change(self.used_tables().into_iter().filter_map(choice).collect(), f64::INFINITY);
        search
    }

    fn improve(&mut self) {
        let tables = self.used_tables();
        for _ in 0..PASSES_MAX {
            let mut has_changed = false;
            for (at, class) in self.classes.all.iter().enumerate() {
                let mut own: Vec<usize> = class.columns.iter().map(|(table, _)| *table).collect();
                own.sort_unstable();
                own.dedup();
                own.retain(|table| {
                    tables.binary_search(table).is_ok() && self.class_of(*table) != Some(at)
                });
                let choice = |table: &usize| {
                    let key = self.keys[*table].iter().find(|(_, class)| *class == at)?;
                    Some((*table, self.keyed(*table, *key)))
                };
                let changes: Vec<_> = own.iter().filter_map(choice).collect();
                has_changed |= changes.len() > 1 && self.change(changes, self.score());
            }
            for table in &tables {
                has_changed |= self.improve_table(*table);
            }
            if !has_changed {
                return;
            }
        }
    }

    fn improve_table(&mut self, table: usize) -> bool {
        let keys = self.keys[table].iter().take(KEYS_MAX).map(|key| self.keyed(table, *key));
        let mut has_changed = false;
        for choice in keys.chain([Choice::default()]).collect::<Vec<_>>() {
            has_changed |= choice.key != self.choices[table].key
                && self.change(vec![(table, choice)], self.score());
        }
        let is_spread = self.shapes[table].rows.groups.len() > 1;
        for (at, order) in self.model.subjects[table].orders.iter().enumerate() {
            if is_spread && order.is_free && !order.is_unique && !order.is_asynchronous {
                let own = self.choices[table];
                let flipped = Choice { flipped: own.flipped ^ 1 << at, ..own };
                has_changed |= self.change(vec![(table, flipped)], self.score());
            }
        }
        has_changed
    }

    /// A small table that is read beside others, and shares its key with none, stays whole: joins
    /// then find it on every worker. One that is a reference table already gets the same
    /// concession, or the next proposal would take this one back.
    fn choose_references(&mut self) {
        let limit = self.score() * (1.0 + CONCESSION);
        for table in self.used_tables() {
            let (subject, class) = (&self.model.subjects[table], self.class_of(table));
            let mut others = (0..self.choices.len()).filter(|other| *other != table);
            let suits = subject.bytes <= REFERENCE_BYTES_MAX
                && self.model.write_share(table) <= REFERENCE_WRITES_MAX
                && 2.0 * subject.shared_uses >= subject.uses
                && (subject.table.partitioning.is_unasked() || subject.table.is_reference())
                && subject.table.colocated_with.is_none()
                && subject.rows.groups.len() == 1
                && !(class.is_some() && others.any(|other| self.class_of(other) == class));
            let stays = self.choices[table] == Choice::default();
            if suits && (stays || self.change(vec![(table, Choice::default())], limit)) {
                self.references.extend((!subject.table.is_reference()).then_some(table));
            }
        }
    }

    /// A table without a key, or with one that no other shares, follows the heaviest chosen key
    /// that it has if that costs little, so that a tenant has all its rows in one group.
    fn complete_tenants(&mut self) {
        let mut members = vec![0_usize; self.classes.all.len()];
        (0..self.choices.len()).filter_map(|it| self.class_of(it)).for_each(|it| members[it] += 1);
        let limit = self.cost() * JOINING_CONCESSION + self.score();
        let of_change = std::mem::take(&mut self.of_change);
        for (table, subject) in self.model.subjects.iter().enumerate() {
            let own = self.class_of(table);
            let is_open =
                subject.table.partitioning.is_unasked() && own.is_none_or(|it| members[it] == 1);
            let key = self.keys[table].iter().find(|(_, it)| members[*it] > 0 && own != Some(*it));
            if let Some(key) = key.copied().filter(|_| is_open)
                && self.change(vec![(table, self.keyed(table, key))], limit)
            {
                own.into_iter().for_each(|class| members[class] -= 1);
                members[key.1] += 1;
                self.references.retain(|other| *other != table);
            }
        }
        self.of_change = of_change;
    }
}

/// The best layout that is found, among those with enough gain if there are any.
pub(crate) fn best<'a>(present: &Search<'a>) -> Search<'a> {
    let rank = |it: &Search<'_>| (present.cost() < GAIN_MIN * it.cost(), it.score());
    let mut best = present.clone();
    best.improve();
    for first in 0..present.classes.all.len().min(STARTS_MAX) {
        let mut search = present.start(first);
        search.improve();
        if rank(&search) < rank(&best) {
            best = search;
        }
    }
    best.choose_references();
    best.complete_tenants();
    best
}
