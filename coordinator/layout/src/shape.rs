//! The choices for a table, and where each would put its rows and index entries.

use telemetry::sample::Kind;

use crate::classes::Classes;
use crate::model::{Model, Order, Spread};

/// What a layout does with one table.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Choice {
    /// The column that it is hashed by; `None` if its rows stay.
    pub(crate) key: Option<i16>,
    /// A bit for each of its orders that gets the other scope than the key suggests.
    pub(crate) flipped: u64,
}

/// A table under a choice.
#[derive(Clone, Debug)]
pub(crate) struct Shape {
    pub(crate) rows: Spread,
    /// That of its partition column.
    pub(crate) class: Option<usize>,
    /// For each order, where its entries are if it is global.
    pub(crate) entries: Vec<Option<Spread>>,
}

impl Shape {
    pub(crate) fn of(model: &Model, classes: &Classes, table: usize, choice: Choice) -> Self {
        let subject = &model.subjects[table];
        let class_of = |attnum: i16| classes.of.get(&(table, attnum)).copied();
        let rows = match choice.key.and_then(|key| Some((key, class_of(key)?))) {
            Some((key, class)) => classes.all[class].spread.by(vec![key]),
            None => subject.rows.clone(),
        };
        let entries = |(at, order): (usize, &Order)| {
            let is_flipped = choice.flipped >> at & 1 == 1;
            if !order.is_free || (choice.key.is_none() && !is_flipped) {
                return order.entries.clone();
            }
            let is_global = match choice.key {
                Some(key) if order.columns.contains(&key) => false,
                Some(_) => order.is_unique || order.entries.is_some(),
                None => order.entries.is_some(),
            };
            let spread = order.entries.clone().filter(|now| now.groups.len() > 1);
            let new = || classes.even.1.by(order.columns.clone());
            (is_global != is_flipped).then(|| spread.unwrap_or_else(new))
        };
        let class = if let [only] = rows.columns[..] { class_of(only) } else { None };
        Self { rows, class, entries: subject.orders.iter().enumerate().map(entries).collect() }
    }
}

/// The columns that a table could be hashed by, with their classes, the heaviest class first.
pub(crate) fn keys_of(model: &Model, classes: &Classes, table: usize) -> Vec<(i16, usize)> {
    let subject = &model.subjects[table];
    let stored_by = &subject.table.partitioning.key_columns;
    // A later column of the key moves to its front, and lookups by the first alone would then scan.
    let loses_order = |key: i16| {
        let first = stored_by[0];
        let own = subject.transactions.iter().flat_map(|at| &model.transactions[*at].accesses);
        let mut lookups = own.filter(|access| access.table == table && access.kind != Kind::Insert);
        stored_by[1..].contains(&key) && lookups.any(|it| it.gives(first) && !it.gives(key))
    };
    let possible = |attnum: i16| {
        let class = *classes.of.get(&(table, attnum))?;
        let is_dominated = model.dominated.contains(&(subject.table.oid, attnum));
        (subject.is_free && !is_dominated && !loses_order(attnum)).then_some((attnum, class))
    };
    let mut keys: Vec<_> =
        subject.table.visible_columns().filter_map(|it| possible(it.attnum)).collect();
    let rank = |(attnum, class): &(i16, usize)| {
        (*class, classes.all[*class].columns.iter().position(|it| *it == (table, *attnum)))
    };
    keys.sort_by_cached_key(rank);
    keys
}
