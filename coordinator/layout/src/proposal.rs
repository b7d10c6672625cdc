//! From the choices of a search to the steps of a plan, each with its reason.

use std::collections::BTreeMap;

use catalog::objects::layouts::{IndexLayout, KeyLayout, Rearrangement, TableLayout};
use catalog::objects::rebalancing::{Action, Step};
use catalog::objects::{Maintenance, PartitionPolicy, REFERENCE};
use catalog::state::CatalogState;

use crate::model::Order;
use crate::search::Search;
use crate::shape::Choice;

/// The table that the others of a class are co-located with comes before them.
pub(crate) fn steps(state: &CatalogState, search: &Search<'_>) -> Vec<Step> {
    let (subjects, roots) = (&search.model.subjects, roots(search));
    let mut tables: Vec<usize> = (0..subjects.len())
        .filter(|at| search.choices[*at] != Choice::default() || search.references.contains(at))
        .collect();
    tables.sort_by_key(|at| search.class_of(*at).map(|class| (class, roots[&class] != *at)));
    let step = |table: usize| {
        let subject = &subjects[table];
        let from = state.layout_of(&subject.table)?;
        let root = search.class_of(table).map(|class| roots[&class]).filter(|root| *root != table);
        let mut draft =
            Draft { search, table, root, to: from.clone(), what: Vec::new(), why: Vec::new() };
        let copies = !search.references.contains(&table);
        match search.choices[table].key {
            Some(key) => draft.give_key(key),
            None if copies => draft.what.push(format!("keep the key of {}", subject.table.name)),
            None => draft.make_reference(),
        }
        draft.scope_indexes();
        let change = Rearrangement {
            table: subject.table.oid,
            relation: subject.table.storage,
            what: draft.what.join(", "),
            why: draft.why.join("; "),
            from,
            to: draft.to,
        };
        let bytes = if copies { subject.bytes } else { 0 };
        Some(Step { action: Action::Rearrange(Box::new(change)), bytes })
    };
    tables.into_iter().filter_map(step).collect()
}

/// For each chosen class, a table that has its partitions already, or else one with a row for each
/// value, or else the oldest.
fn roots(search: &Search<'_>) -> BTreeMap<usize, usize> {
    let mut members: Vec<(usize, usize)> =
        (0..search.choices.len()).filter_map(|at| Some((search.class_of(at)?, at))).collect();
    members.sort_by_key(|(_, at)| {
        let (key, table) = (search.choices[*at].key, &search.model.subjects[*at].table);
        (key.is_some(), table.primary_key().is_none_or(|own| own.columns != key.as_slice()), *at)
    });
    members.into_iter().rev().collect()
}

/// One step while it is made.
struct Draft<'a> {
    search: &'a Search<'a>,
    table: usize,
    /// The table that it is co-located with.
    root: Option<usize>,
    to: TableLayout,
    what: Vec<String>,
    why: Vec<String>,
}

impl Draft<'_> {
    fn give_key(&mut self, key: i16) {
        let Search { model, classes, shapes, .. } = self.search;
        let (subject, Some(class)) = (&model.subjects[self.table], shapes[self.table].class) else {
            return;
        };
        let (layout, name) = (&classes.all[class].layout, &subject.table.name);
        let column = subject.table.column(key).map_or("", |column| &column.name);
        let count = layout.partitions.len();
        self.to.rows = KeyLayout { columns: vec![key], ..layout.clone() };
        self.to.options = vec![("partitions".to_owned(), count.to_string())];
        let root = self.root.map(|root| &model.subjects[root].table);
        self.to.colocated_with = root.map(|root| root.oid);
        self.what.push(match root {
            Some(root) => format!("hash {name} by {column}, co-located with {}", root.name),
            None => format!("hash {name} by {column} into {count} partitions"),
        });
        let given = classes.given.get(&(self.table, key)).copied().unwrap_or(0.0);
        self.why.push(match root {
            Some(root) if subject.uses == 0.0 => {
                format!("it was not used, and {column} has the values of {}", root.name)
            }
            _ => format!(
                "{:.0} % of its accesses give {column}",
                100.0 * given / subject.uses.max(1.0)
            ),
        });
    }

    fn make_reference(&mut self) {
        let subject = &self.search.model.subjects[self.table];
        self.to.rows.policy = PartitionPolicy::Fixed;
        self.to.options = vec![(REFERENCE.to_owned(), "true".to_owned())];
        self.what.push(format!("make {} a reference table", subject.table.name));
        self.why
            .push("it is small, rarely written, and read together with other tables".to_owned());
    }

    fn scope_indexes(&mut self) {
        let Search { model, classes, shapes, choices, .. } = self.search;
        let (subject, choice) = (&model.subjects[self.table], choices[self.table]);
        let orders = subject.orders.iter().zip(&shapes[self.table].entries).enumerate();
        for (at, (order, entries)) in orders.filter(|(_, (order, _))| order.is_free) {
            let is_flipped = choice.flipped >> at & 1 == 1;
            let is_spread = order.entries.as_ref().is_some_and(|now| now.groups.len() > 1);
            let is_same = if entries.is_some() { is_spread } else { order.entries.is_none() };
            if is_same || (choice.key.is_none() && !is_flipped) {
                continue;
            }
            let layout = KeyLayout { columns: order.columns.clone(), ..classes.even.0.clone() };
            let maintenance =
                if order.is_asynchronous { Maintenance::Async } else { Maintenance::Sync };
            let global = entries.as_ref().map(|_| (layout, maintenance));
            self.to.indexes.retain(|index| index.oid != order.oid);
            self.to.indexes.push(IndexLayout { oid: order.oid, global, options: Vec::new() });
            self.explain(order, entries.is_some(), is_flipped);
        }
        self.why.extend(self.missing_column());
    }

    fn explain(&mut self, Order { name, .. }: &Order, is_global: bool, is_flipped: bool) {
        self.what.push(format!("{name} {}", if is_global { "global" } else { "local" }));
        self.why.push(match (is_global, is_flipped) {
            (true, true) => format!("lookups by {name} would ask every group"),
            (true, false) => format!("{name} lacks the key"),
            (false, true) => format!("{name} costs writers more than it saves readers"),
            (false, false) => format!("{name} has the key"),
        });
    }

    /// Names the key of a parent that this table has no column for, and how much is at stake.
    fn missing_column(&self) -> Option<String> {
        let Search { model, classes, shapes, .. } = self.search;
        let subject = &model.subjects[self.table];
        let has = |class: usize| classes.all[class].columns.iter().any(|it| it.0 == self.table);
        let mut parents = subject.table.foreign_keys.iter().filter_map(|key| {
            let parent = *model.positions.get(&key.referenced)?;
            self.search.class_of(parent).filter(|class| !has(*class)).map(|_| parent)
        });
        let parent = parents.next()?;
        let table = &model.subjects[parent].table;
        let column = &table.column(*shapes[parent].rows.columns.first()?)?.name;
        let weight = |at: &usize| model.transactions[*at].weight;
        let both = subject.transactions.iter();
        let both = both.filter(|at| model.subjects[parent].transactions.binary_search(at).is_ok());
        let share = both.map(weight).sum::<f64>()
            / model.transactions.iter().map(|it| it.weight).sum::<f64>();
        Some(format!(
            "a column {column} would put its rows beside those of {}, for up to {:.0} % of all \
             transactions",
            table.name,
            100.0 * share.abs()
        ))
    }
}
