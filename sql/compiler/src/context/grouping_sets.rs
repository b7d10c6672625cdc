//! The grouping sets of a query, as its aggregates see them.

use common::tasks::interrupt;
use tree::{Expr as Tree, GroupItem, Kind, Select};

/// The GROUP BY of a query that has grouping sets. It is empty for other queries.
#[derive(Default)]
pub(crate) struct GroupingSets {
    pub(crate) items: Vec<GroupItem>,
    /// Keys may name these by position, any number of times.
    outputs: Vec<Tree>,
}

impl GroupingSets {
    pub(crate) fn of(select: &Select) -> Self {
        if select.group_by.iter().all(|item| matches!(item, GroupItem::Keys(_))) {
            return Self::default();
        }
        let outputs = select.outputs.iter().map(|output| output.value.clone()).collect();
        Self { items: select.group_by.clone(), outputs }
    }

    /// Returns the value that a key stands for.
    pub(crate) fn value<'t>(&'t self, key: &'t Tree) -> &'t Tree {
        interrupt::check();
        match key.kind {
            Kind::Output(at) => &self.outputs[at],
            _ => key,
        }
    }

    /// Returns the values of all keys.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Tree> {
        let mut keys = Vec::new();
        let mut pending: Vec<_> = self.items.iter().collect();
        while let Some(item) = pending.pop() {
            match item {
                GroupItem::Keys(list) => keys.extend(list),
                GroupItem::Rollup(lists) | GroupItem::Cube(lists) => {
                    keys.extend(lists.iter().flatten());
                }
                GroupItem::Sets(sets) => pending.extend(sets),
            }
        }
        keys.into_iter().map(|key| self.value(key))
    }
}
