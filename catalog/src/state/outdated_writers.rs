//! Which writers must bind their statements again when a transaction's schema changes commit.
//!
//! A statement that writes a table is bound to more than the table's definition: to its policies
//! and rules, to the domains of its columns, and to the tables that reference it. It may have
//! waited for the very transaction that changes one of these. So the table's epochs rise, and its
//! owners refuse the statement. The tables follow from the difference of two states, so no change
//! can forget one.

use std::collections::BTreeSet;

use common::ids::Oid;
use common::user_types::UserType;

use crate::objects::PartitionMap;
use crate::state::claims::is_redefined;
use crate::state::collection::Difference;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// Raises the epochs of those tables, unless the changes have done so.
pub(super) fn refuse(old: &Contents, next: &mut Contents) {
    let epoch = |map: &PartitionMap| map.partitions.first().map(|partition| partition.epoch);
    for oid in outdated(old, next) {
        let Some(storage) = next.tables.get(&oid).map(|table| table.storage) else { continue };
        // Only the transaction that has made a pending key space writes it, by the epochs it knows.
        if next.pending.contains_key(&storage) {
            continue;
        }
        let maps = old.maps.get(&storage).zip(next.maps.get(&storage));
        if maps.is_some_and(|(before, now)| epoch(before) == epoch(now)) {
            next.maps.edit(&storage, PartitionMap::raise_epochs_for_writers);
        }
    }
}

fn outdated(old: &Contents, next: &Contents) -> BTreeSet<Oid> {
    let mut tables = BTreeSet::new();
    for changed in next.tables.differences(&old.tables) {
        let both = changed.old.zip(changed.new);
        if both.is_some_and(|(before, now)| is_redefined(before, now)) {
            tables.insert(*changed.key);
        }
        // A partition is bound to the bounds and the referencing tables of all tables above it.
        if both
            .is_some_and(|(a, b)| a.parents != b.parents || a.partition_bound != b.partition_bound)
        {
            tables.extend(with_partitions(next, *changed.key));
        }
        if both.is_none_or(|(a, b)| a.storage != b.storage || a.foreign_keys != b.foreign_keys) {
            let keys = changed.both().flat_map(|table| &table.foreign_keys);
            tables.extend(keys.flat_map(|key| with_partitions(next, key.referenced)));
        }
    }
    for changed in next.types.differences(&old.types) {
        if changed
            .old
            .zip(changed.new)
            .is_some_and(|(before, now)| is_constrained_otherwise(before, now))
        {
            let types = with_derived_types(next, *changed.key).into_iter();
            tables.extend(types.flat_map(|ty| next.tables.keys_of(Term::mentions(ty))));
        }
    }
    let policies = next.policies.differences(&old.policies).flat_map(Difference::both);
    let rules = next.rules.differences(&old.rules).flat_map(Difference::both);
    let governed = policies.map(|policy| policy.table).chain(rules.map(|rule| rule.relation));
    tables.extend(governed.flat_map(|table| with_partitions(next, table)));
    tables
}

/// Whether two definitions of a domain admit different values.
pub(super) fn is_constrained_otherwise(before: &UserType, now: &UserType) -> bool {
    let both = before.domain().zip(now.domain());
    both.is_some_and(|(a, b)| a.not_null != b.not_null || a.checks != b.checks)
}

/// A table, and its declarative partitions at all levels.
pub(super) fn with_partitions(contents: &Contents, table: Oid) -> BTreeSet<Oid> {
    closure(table, |parent| {
        let children = contents.tables.find(Term::parent(parent));
        children.filter(|child| child.partition_bound.is_some()).map(|child| child.oid).collect()
    })
}

/// A type, and the types that are defined in terms of it, with their arrays.
pub(super) fn with_derived_types(contents: &Contents, ty: Oid) -> BTreeSet<Oid> {
    closure(ty, |base| {
        let array = contents.types.get(&base).map(|base| base.array_oid);
        contents.types.keys_of(Term::mentions(base)).copied().chain(array).collect()
    })
}

fn closure(first: Oid, neighbours: impl Fn(Oid) -> Vec<Oid>) -> BTreeSet<Oid> {
    let (mut found, mut waiting) = (BTreeSet::new(), vec![first]);
    while let Some(oid) = waiting.pop() {
        if found.insert(oid) {
            waiting.extend(neighbours(oid));
        }
    }
    found
}
