//! `pg_partition_tree`, `pg_partition_root` and `pg_partition_ancestors`.

use common::datum::Datum;
use common::ids::Oid;

use crate::context::SystemContext;

pub(super) fn call(system: &SystemContext, name: &str, table: Oid) -> Datum {
    match name {
        "pg_partition_tree" => partition_tree(system, table),
        "pg_partition_root" => partition_ancestors(system, table).pop().unwrap_or(Datum::Null),
        _ => Datum::Array(partition_ancestors(system, table).into()),
    }
}

/// A partition and the tables that it is in; of one that is in none, and has no partitions,
/// nothing.
fn partition_ancestors(system: &SystemContext, table: Oid) -> Vec<Datum> {
    let mut found = Vec::new();
    let mut next = system
        .catalog
        .table(table)
        .filter(|table| table.partition_bound.is_some() || table.partition_key.is_some());
    while let Some(table) = next {
        found.push(Datum::Oid(table.oid.0));
        next = table
            .partition_bound
            .as_ref()
            .and_then(|_| system.catalog.table(*table.parents.first()?));
    }
    found
}

/// For a table and all its partitions, level by level: itself, its table, whether it has rows of
/// its own, how deep it is.
fn partition_tree(system: &SystemContext, root: Oid) -> Datum {
    let mut found = Vec::new();
    let mut level: Vec<_> = system.catalog.table(root).into_iter().collect();
    level.retain(|table| table.partition_bound.is_some() || table.partition_key.is_some());
    for depth in 0.. {
        for table in &level {
            let parent = table.partition_bound.as_ref().and_then(|_| table.parents.first());
            let parent = parent.map_or(Datum::Null, |parent| Datum::Oid(parent.0));
            found.extend([
                Datum::Oid(table.oid.0),
                parent,
                Datum::Bool(table.partition_key.is_none()),
                Datum::Int4(depth),
            ]);
        }
        level =
            level.iter().flat_map(|table| system.catalog.children(table.oid)).cloned().collect();
        if level.is_empty() {
            break;
        }
    }
    Datum::Array(found.into())
}
