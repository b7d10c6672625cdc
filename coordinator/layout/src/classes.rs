//! Classes of columns that hold the same values. Foreign keys and joins say so, and so do
//! transactions that use one value for both.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use catalog::objects::layouts::KeyLayout;
use catalog::objects::{PartitionMethod, PartitionPolicy};
use catalog::state::CatalogState;
use common::types::SqlType;
use partition::hash::{bucket_of, buckets_for, hash_split_points};
use telemetry::sample::{Kind, Known, Origin};

use crate::model::{Model, Spread, Transaction};

/// Two columns are alike if they share this part of their values, in so many transactions at least.
const OVERLAP_MIN: f64 = 0.6;
const MEETINGS_MIN: u32 = 8;
/// The further columns of a transaction are not compared.
const COMPARED_MAX: usize = 64;
/// A key gets so many partitions for each worker: the first number that spreads its values almost
/// as evenly as any.
const PER_WORKER: [usize; 5] = [2, 3, 4, 6, 8];
const UNEVENNESS: f64 = 1.05;

/// A table's position and an attnum.
pub(crate) type ColumnId = (usize, i16);

/// A possible key.
#[derive(Debug)]
pub(crate) struct Class {
    /// The first column of each table is the one that statements give most often.
    pub(crate) columns: Vec<ColumnId>,
    /// Of the accesses that give one of them.
    pub(crate) weight: f64,
    /// The share of those with the most frequent value.
    pub(crate) skew: f64,
    /// The partitions that its tables would share.
    pub(crate) layout: KeyLayout,
    pub(crate) spread: Spread,
    /// The tables that have these partitions already.
    pub(crate) keyed: Vec<usize>,
}

/// The classes of a database, the heaviest first.
#[derive(Debug)]
pub(crate) struct Classes {
    pub(crate) all: Vec<Class>,
    pub(crate) of: HashMap<ColumnId, usize>,
    /// The weight of the accesses that give a column.
    pub(crate) given: HashMap<ColumnId, f64>,
    /// For each transaction, its first value of each class, and whether that is a real one.
    pub(crate) usual: Vec<Vec<(usize, u32, bool)>>,
    /// The partitions of a new global index.
    pub(crate) even: (KeyLayout, Spread),
}

/// Disjoint sets of columns, each with at most one type.
struct Sets<'a> {
    model: &'a Model,
    parents: BTreeMap<ColumnId, ColumnId>,
    /// The roots of those with a foreign key.
    declared: BTreeSet<ColumnId>,
}

impl Sets<'_> {
    fn type_of(&self, (table, attnum): ColumnId) -> Option<SqlType> {
        let column = self.model.subjects[table].table.column(attnum)?;
        column.may_identify().then(|| column.ty.without_typmod())
    }

    fn root(&self, mut column: ColumnId) -> ColumnId {
        while let Some(parent) = self.parents.get(&column).filter(|parent| **parent != column) {
            column = *parent;
        }
        column
    }

    /// Chance does not unite what foreign keys keep apart.
    fn unite(&mut self, one: ColumnId, other: ColumnId, is_declared: bool) {
        let (one, other) = (self.root(one), self.root(other));
        let declared = [one, other].iter().filter(|it| self.declared.contains(it)).count();
        if self.type_of(one).is_some_and(|ty| Some(ty) == self.type_of(other))
            && (is_declared || declared < 2)
        {
            let root = one.min(other);
            self.parents.extend([(one, root), (other, root)]);
            self.declared.extend((is_declared || declared > 0).then_some(root));
        }
    }

    /// A column without any other link joins the only class that has its name.
    fn unite_namesakes(&mut self) {
        let name = |(table, attnum): ColumnId| {
            let table = &self.model.subjects[table].table;
            let is_own = table.primary_key().is_some_and(|key| key.columns == [attnum]);
            table.column(attnum).filter(|_| !is_own).map(|column| column.name.as_str())
        };
        let mut named: BTreeMap<&str, BTreeSet<ColumnId>> = BTreeMap::new();
        for column in self.parents.keys() {
            name(*column)
                .into_iter()
                .for_each(|it| _ = named.entry(it).or_default().insert(self.root(*column)));
        }
        let all = self.model.subjects.iter().enumerate().flat_map(|(table, subject)| {
            subject.table.visible_columns().map(move |column| (table, column.attnum))
        });
        let only = |column| named.get(name(column)?).filter(|roots| roots.len() == 1)?.first();
        let alone = all.filter(|column| !self.parents.contains_key(column));
        let links: Vec<_> = alone.filter_map(|column| Some((column, *only(column)?))).collect();
        links.into_iter().for_each(|(column, root)| self.unite(column, root, false));
    }
}

/// What is known of two columns' values in the transactions that have both.
#[derive(Default)]
struct Meetings {
    count: u32,
    overlap: f64,
    first: Option<u32>,
    /// They have shared more than one value, so they are not two constants.
    varies: bool,
}

fn meet(transaction: &Transaction, pairs: &mut BTreeMap<[ColumnId; 2], Meetings>) {
    let mut columns: BTreeMap<ColumnId, (BTreeSet<u32>, bool)> = BTreeMap::new();
    for access in &transaction.accesses {
        for Known(attnum, origin, hash) in access.values.iter().filter(|known| known.2 != 0) {
            let (hashes, is_joined) = columns.entry((access.table, *attnum)).or_default();
            hashes.insert(*hash);
            *is_joined |= matches!(origin, Origin::Joined | Origin::Found);
        }
    }
    let columns: Vec<_> = columns.into_iter().take(COMPARED_MAX).collect();
    for (at, (one, (own, is_joined))) in columns.iter().enumerate() {
        for (other, (theirs, _)) in columns[at + 1..].iter().filter(|(it, _)| it.0 != one.0) {
            let pair = pairs.entry([*one, *other]).or_default();
            let shared = own.intersection(theirs).count();
            let whole = if *is_joined { shared } else { own.len().max(theirs.len()) };
            pair.count += 1;
            pair.overlap += shared as f64 / whole.max(1) as f64;
            for hash in own.intersection(theirs) {
                pair.varies |= pair.first.get_or_insert(*hash) != hash;
            }
        }
    }
}

/// The columns of each class, also those that stand alone and that rows are looked up by.
fn members(model: &Model) -> Vec<Vec<ColumnId>> {
    let mut sets = Sets { model, parents: BTreeMap::new(), declared: BTreeSet::new() };
    for (child, subject) in model.subjects.iter().enumerate() {
        for key in &subject.table.foreign_keys {
            let Some(parent) = model.positions.get(&key.referenced) else { continue };
            for (own, theirs) in key.columns.iter().zip(&key.referenced_columns) {
                sets.unite((child, *own), (*parent, *theirs), true);
            }
        }
    }
    let mut pairs = BTreeMap::new();
    model.transactions.iter().for_each(|transaction| meet(transaction, &mut pairs));
    for ([one, other], Meetings { count, overlap, varies, .. }) in pairs {
        if varies && count >= MEETINGS_MIN && overlap >= OVERLAP_MIN * f64::from(count) {
            sets.unite(one, other, false);
        }
    }
    let lookups = model.transactions.iter().flat_map(|it| &it.accesses);
    let lookups = lookups.filter(|access| access.kind != Kind::Insert);
    let mut alone: BTreeSet<ColumnId> =
        lookups.flat_map(|access| access.values.iter().map(|it| (access.table, it.0))).collect();
    sets.unite_namesakes();
    let firsts = model.subjects.iter().map(|it| it.table.primary_key()?.columns.first().copied());
    alone.extend(firsts.enumerate().filter_map(|(table, attnum)| Some((table, attnum?))));
    // Tables that are only ever used one at a time show their kinship by a column's name.
    let mut namesakes: BTreeMap<(&str, bool), ColumnId> = BTreeMap::new();
    for column @ (table, attnum) in alone {
        let table = &model.subjects[table].table;
        let is_own = table.primary_key().is_some_and(|key| key.columns == [attnum]);
        let name = table.column(attnum).map_or("", |it| &it.name);
        let is_free = !is_own && !sets.parents.contains_key(&column);
        let first = *namesakes.entry((name, is_free)).or_insert(column);
        sets.unite(column, if is_free { first } else { column }, false);
    }
    let mut classes: BTreeMap<ColumnId, Vec<ColumnId>> = BTreeMap::new();
    sets.parents.keys().for_each(|it| classes.entry(sets.root(*it)).or_default().push(*it));
    classes.into_values().collect()
}

/// Finds them.
pub(crate) fn find(state: &CatalogState, model: &Model) -> Classes {
    let mut given: HashMap<ColumnId, f64> = HashMap::new();
    let mut values: HashMap<ColumnId, Vec<(u32, f64)>> = HashMap::new();
    for Transaction { weight, accesses, .. } in &model.transactions {
        for (access, known) in accesses.iter().flat_map(|it| it.values.iter().map(move |k| (it, k)))
        {
            let column = (access.table, known.0);
            *given.entry(column).or_default() += if access.gives(known.0) { *weight } else { 0.0 };
            values
                .entry(column)
                .or_default()
                .extend((known.1 == Origin::Value).then_some((known.2, *weight)));
        }
    }
    let class = |mut columns: Vec<ColumnId>| {
        let weight_of = |column: &ColumnId| given.get(column).copied().unwrap_or(0.0);
        columns.sort_by(|one, other| weight_of(other).total_cmp(&weight_of(one)));
        let mut loads: BTreeMap<u32, f64> = BTreeMap::new();
        for (hash, weight) in columns.iter().filter_map(|column| values.get(column)).flatten() {
            *loads.entry(*hash).or_default() += weight;
        }
        let weight: f64 = columns.iter().map(weight_of).sum();
        (weight > 0.0).then(|| {
            let (layout, spread, keyed) = present(state, model, &columns).unwrap_or_else(|| {
                let (layout, spread) = partitions(model, &loads);
                (layout, spread, Vec::new())
            });
            let skew = loads.values().copied().fold(0.0, f64::max) / weight;
            Class { columns, weight, skew, layout, spread, keyed }
        })
    };
    let mut all: Vec<Class> = members(model).into_iter().filter_map(class).collect();
    all.sort_by(|one, other| other.weight.total_cmp(&one.weight));
    let of =
        all.iter().zip(0..).flat_map(|(class, at)| class.columns.iter().map(move |it| (*it, at)));
    let of: HashMap<ColumnId, usize> = of.collect();
    let usual = model.transactions.iter().map(|transaction| usual(transaction, &of)).collect();
    Classes { all, of, given, usual, even: partitions(model, &BTreeMap::new()) }
}

fn usual(transaction: &Transaction, of: &HashMap<ColumnId, usize>) -> Vec<(usize, u32, bool)> {
    let values = transaction.accesses.iter().flat_map(|access| {
        let known = access.values.iter().filter(|known| known.2 != 0);
        known.filter_map(|it| Some((*of.get(&(access.table, it.0))?, it.2, it.1 == Origin::Value)))
    });
    let mut values: Vec<_> = values.collect();
    values.sort_by_key(|(class, _, is_real)| (*class, !is_real));
    values.dedup_by_key(|(class, ..)| *class);
    values
}

/// The partitions of a table that is spread by one of these columns already, with its family.
fn present(
    state: &CatalogState,
    model: &Model,
    columns: &[ColumnId],
) -> Option<(KeyLayout, Spread, Vec<usize>)> {
    let is_keyed = |(table, attnum): &&ColumnId| {
        let (subject, own) = (&model.subjects[*table], &model.subjects[*table].table.partitioning);
        let is_hashed = own.method == PartitionMethod::Hash && own.key.hash_buckets > 1;
        subject.is_free && is_hashed && own.columns == [*attnum] && subject.rows.groups.len() > 1
    };
    let subject = &model.subjects[columns.iter().find(is_keyed)?.0];
    let family = state.family(subject.table.storage);
    let keyed = columns.iter().filter(is_keyed).map(|(table, _)| *table);
    let keyed = keyed.filter(|table| family.contains(&model.subjects[*table].table.storage));
    Some((state.layout_of(&subject.table)?.rows, subject.rows.clone(), keyed.collect()))
}

/// Hash partitions for values with these loads, assigned to the workers.
fn partitions(model: &Model, loads: &BTreeMap<u32, f64>) -> (KeyLayout, Spread) {
    let tried = PER_WORKER.map(|each| deal(model.homes, each, loads));
    let least = tried.iter().map(|(highest, _)| *highest).fold(f64::INFINITY, f64::min);
    let (_, owners) = tried.iter().find(|it| it.0 <= least * UNEVENNESS).unwrap_or(&tried[0]);
    let count = owners.len() as u32;
    let lowers = [Bytes::new()].into_iter().chain(hash_split_points(count));
    let layout = KeyLayout {
        method: PartitionMethod::Hash,
        policy: PartitionPolicy::Dynamic,
        columns: Vec::new(),
        buckets: buckets_for(count),
        partitions: lowers.zip(owners).map(|(at, it)| (at, model.groups[*it].0, false)).collect(),
    };
    (layout, Spread::new(Vec::new(), owners.clone()))
}

/// Gives each worker so many equal shares of the hashes, the heaviest share first. Returns the
/// highest load of a worker, and the worker of each share.
fn deal(workers: usize, each: usize, loads: &BTreeMap<u32, f64>) -> (f64, Vec<usize>) {
    let mut shares: Vec<(usize, f64)> = (0..workers * each).map(|at| (at, 0.0)).collect();
    for (hash, load) in loads {
        shares[bucket_of(*hash, (workers * each) as u32) as usize].1 += load;
    }
    shares.sort_by(|one, other| other.1.total_cmp(&one.1));
    let (mut held, mut owners) = (vec![(0.0_f64, 0); workers], vec![0; shares.len()]);
    for (at, load) in shares {
        let open = (0..workers).filter(|worker| held[*worker].1 < each);
        let emptier = |a: &usize, b: &usize| {
            held[*a].0.total_cmp(&held[*b].0).then(held[*a].1.cmp(&held[*b].1))
        };
        owners[at] = open.min_by(emptier).unwrap_or(0);
        held[owners[at]] = (held[owners[at]].0 + load, held[owners[at]].1 + 1);
    }
    (held.iter().map(|(load, _)| *load).fold(0.0, f64::max), owners)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heavy_values_go_to_different_workers_and_each_gets_as_many_partitions() {
        let loads = BTreeMap::from([(0, 5.0), (u32::MAX / 2 + 9, 5.0), (u32::MAX, 5.0)]);
        let (highest, owners) = deal(3, 2, &loads);
        assert_eq!((highest, [owners[0], owners[3], owners[5]]), (5.0, [0, 1, 2]));
        assert!((0..3).all(|worker| owners.iter().filter(|it| **it == worker).count() == 2));
        assert_eq!(deal(3, 2, &BTreeMap::new()).1, [0, 1, 2, 0, 1, 2]);
    }
}
