//! Groups of co-located tables, and their names.
//!
//! `colocate_with` names another table, which must exist first. A dump cannot rely on that: it
//! creates tables in the order of their names, and may leave some out. So each table of a group is
//! shown with its whole partitioning and the group's name; the first one restored founds the group
//! and the others join it.
//!
//! The catalog stores no groups, only [`Table::colocated_with`]. A group is the tables whose links
//! lead to the same table, even a dropped one, and that are still partitioned alike.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use catalog::objects::{PartitionMethod, Table};
use catalog::state::CatalogState;
use common::ids::{GroupId, Oid};
use common::types::SqlType;

use super::shown;
use crate::storage_parameters::{COLOCATION_GROUP, value};

/// The name of each co-located table's group.
#[derive(Debug, Default)]
pub struct ColocationGroups(HashMap<Oid, String>);

/// What co-located tables have in common.
#[derive(PartialEq)]
struct Layout {
    method: PartitionMethod,
    types: Vec<SqlType>,
    buckets: u32,
    splits: Vec<String>,
    groups: Vec<GroupId>,
}

struct Group<'a> {
    layout: Layout,
    members: Vec<&'a Table>,
}

impl ColocationGroups {
    /// The groups of a database.
    pub fn of(state: &CatalogState) -> Self {
        let mut groups = groups(state);
        groups.retain(|group| group.members.len() > 1 || group.given_name().is_some());
        // A name that was given wins over the same one derived.
        groups.sort_by_key(|group| {
            (group.given_name().is_none(), group.members.first().map(|table| table.oid))
        });
        let (mut names, mut taken) = (HashMap::new(), HashSet::new());
        for group in groups {
            let wanted =
                group.given_name().map_or_else(|| group.derived_name(state), str::to_owned);
            let mut name = wanted.clone();
            for number in 2.. {
                if taken.insert(name.clone()) {
                    break;
                }
                name = format!("{wanted}_{number}");
            }
            names.extend(group.members.iter().map(|table| (table.oid, name.clone())));
        }
        Self(names)
    }

    /// The name of a table's group.
    pub fn name(&self, table: Oid) -> Option<&str> {
        self.0.get(&table).map(String::as_str)
    }

    /// The oldest table of a group.
    pub fn member(&self, group: &str) -> Option<Oid> {
        self.0.iter().filter(|(_, name)| *name == group).map(|(table, _)| *table).min()
    }
}

impl Group<'_> {
    fn given_name(&self) -> Option<&str> {
        self.members.iter().find_map(|table| value(&table.options, COLOCATION_GROUP))
    }

    fn derived_name(&self, state: &CatalogState) -> String {
        let named =
            |table: &&Table| Some(format!("{}.{}", state.schema(table.schema)?.name, table.name));
        self.members.first().and_then(named).unwrap_or_default()
    }
}

/// Where a table's links end: at a table without a partner, or at one that was dropped.
pub fn root(state: &CatalogState, table: &Table) -> Oid {
    let (mut root, mut next) = (table.oid, table.colocated_with);
    // A partner is older than its table, so the links form no cycle.
    while let Some(partner) = next {
        root = partner;
        next = state.table(partner).and_then(|partner| partner.colocated_with);
    }
    root
}

/// All groups, each with its oldest table first; some have only one.
fn groups(state: &CatalogState) -> Vec<Group<'_>> {
    let partners: HashSet<Oid> = state.tables().filter_map(|table| table.colocated_with).collect();
    let is_member = |table: &&Arc<Table>| {
        let is_linked = table.colocated_with.is_some()
            || partners.contains(&table.oid)
            || value(&table.options, COLOCATION_GROUP).is_some();
        is_linked && !table.is_declaratively_partitioned() && !shown::is_temporary(state, table)
    };
    let mut by_root: BTreeMap<Oid, Vec<Group<'_>>> = BTreeMap::new();
    for table in state.tables().filter(is_member) {
        let (layout, alike) =
            (layout(state, table), by_root.entry(root(state, table)).or_default());
        match alike.iter_mut().find(|group| group.layout == layout) {
            Some(group) => group.members.push(table),
            None => alike.push(Group { layout, members: vec![table.as_ref()] }),
        }
    }
    let mut groups: Vec<Group<'_>> = Vec::new();
    for (root, alike) in by_root {
        for group in alike {
            // In format 1 a link may lead to a table that was itself linked to an older one. Once
            // it is dropped, only the layout shows the connection.
            let is_detached = state.table(root).is_none() && group.given_name().is_none();
            match groups
                .iter_mut()
                .filter(|_| is_detached)
                .rfind(|older| older.layout == group.layout)
            {
                Some(older) => older.members.extend(group.members),
                None => groups.push(group),
            }
        }
    }
    groups.iter_mut().for_each(|group| group.members.sort_by_key(|table| table.oid));
    groups
}

fn layout(state: &CatalogState, table: &Table) -> Layout {
    let (partitioning, map) = (&table.partitioning, state.partition_map(table.storage));
    let partitions = map.as_ref().map_or(&[][..], |map| map.partitions.as_slice());
    Layout {
        method: partitioning.method.clone(),
        types: partitioning
            .key
            .columns
            .iter()
            .take(partitioning.columns.len())
            .map(|column| column.ty.without_typmod())
            .collect(),
        buckets: partitioning.key.hash_buckets,
        splits: shown::table_splits(state, table).0,
        groups: partitions.iter().map(|partition| partition.group).collect(),
    }
}
