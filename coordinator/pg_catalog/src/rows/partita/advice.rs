//! `partita.advice`: the frequent statements that scan or scatter, and what would spare them that.
//!
//! It is derived from each statement's [`Shape`] and today's catalog, so advice that was followed
//! is gone.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::objects::privileges::Members;
use catalog::objects::{Index, IndexScope, PartitionMethod, Table};
use common::ids::Oid;
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::key::KeyColumn;
use rpc::coordinator_api::Shape;
use types::text::quoting::quote_ident;

use crate::rows::{Reading, Row, big, oid, text};

/// The table, the problem and a statement.
type Advice = (Oid, &'static str, String);

pub(crate) fn advice(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (state, mut rows) = (reading.catalog, Vec::new());
        for statement in coordinator.frequent_statements().await {
            // A text may have values in it.
            if statement.database != state.own_database()
                || !state.has_privileges_of(reading.system.settings.role, statement.role)
            {
                continue;
            }
            let shape = &statement.shape;
            let filtered: BTreeSet<Oid> =
                shape.equal.iter().chain(&shape.bounded).map(|(table, _)| *table).collect();
            let of_tables = filtered
                .into_iter()
                .filter_map(|table| of_table(reading, shape, &*state.table(table)?));
            let all: BTreeSet<Advice> = of_tables
                .chain(shape.joins.iter().filter_map(|join| of_join(reading, *join)))
                .collect();
            let row = |(table, problem, advice): Advice| {
                vec![
                    text(&statement.text),
                    big(statement.calls),
                    oid(table),
                    text(problem),
                    text(advice),
                    big(statement.rows_read),
                    big(statement.rows_returned),
                ]
            };
            rows.extend(all.into_iter().map(row));
        }
        rows
    }
    .boxed()
}

fn partitions(reading: Reading<'_>, table: &Table) -> usize {
    reading.catalog.partition_map(table.storage).map_or(1, |map| map.partitions.len())
}

/// For the conditions on one table.
fn of_table(reading: Reading<'_>, shape: &Shape, table: &Table) -> Option<Advice> {
    let is_ordered = |attnum: &i16| {
        table.column(*attnum).is_some_and(|column| KeyColumn::ascending(column.ty).is_ordered())
    };
    let own = |columns: &[(Oid, i16)]| {
        columns
            .iter()
            .filter(|(of, _)| *of == table.oid)
            .map(|(_, attnum)| *attnum)
            .filter(is_ordered)
            .collect()
    };
    let (equal, bounded): (Vec<i16>, Vec<i16>) = (own(&shape.equal), own(&shape.bounded));
    // A join gives values too, if its other side has few rows.
    let joined = shape.joins.iter().flat_map(|[left, right]| [(left, right), (right, left)]);
    let joined = joined.filter(|(own, other)| {
        own.0 == table.oid && shape.equal.iter().any(|(of, _)| *of == other.0)
    });
    let given: Vec<i16> = joined.map(|(own, _)| own.1).chain(equal.iter().copied()).collect();
    let leads = |attnum: Option<i16>| {
        attnum.is_some_and(|attnum| given.contains(&attnum) || bounded.contains(&attnum))
    };
    let routes = |scheme: &catalog::objects::Partitioning| match scheme.method {
        PartitionMethod::Hash => scheme.columns.iter().all(|attnum| given.contains(attnum)),
        PartitionMethod::Range => leads(scheme.columns.first().copied()),
    };
    let indexes: Vec<&Arc<Index>> =
        reading.catalog.indexes_of(table).filter(|index| index.has_entries()).collect();
    let is_routed = |index: &&Arc<Index>| match &index.scope {
        IndexScope::Global { partitioning, .. } => routes(partitioning),
        IndexScope::Local => false,
    };
    if routes(&table.partitioning) || indexes.iter().any(is_routed) {
        return None;
    }
    let scatters = partitions(reading, table) > 1 && !equal.is_empty();
    let served: Vec<&&Arc<Index>> = indexes
        .iter()
        .filter(|index| leads(index.columns.first().map(|column| column.attnum)))
        .collect();
    let is_whole = |index: &&&&Arc<Index>| {
        index.scope == IndexScope::Local
            && index.columns.iter().all(|column| equal.contains(&column.attnum))
    };
    if let Some(index) = served.iter().find(is_whole).filter(|_| scatters) {
        return Some((
            table.oid,
            "scatter",
            format!(
                "ALTER INDEX {} SET (scope = global)",
                reading.qualified(index.schema, &index.name)
            ),
        ));
    }
    let is_served = !served.is_empty() || leads(table.partitioning.key_columns.first().copied());
    let attnums = equal.iter().chain(
        bounded.iter().filter(|attnum| !equal.contains(attnum)).take(usize::from(!scatters)),
    );
    let columns: Vec<String> =
        attnums.filter_map(|attnum| Some(quote_ident(&table.column(*attnum)?.name))).collect();
    if columns.is_empty() || (is_served && !scatters) {
        return None;
    }
    let (name, scope) = (
        reading.qualified(table.schema, &table.name),
        if scatters { " WITH (scope = global)" } else { "" },
    );
    Some((
        table.oid,
        if is_served { "scatter" } else { "scan" },
        format!("CREATE INDEX ON {name} ({}){scope}", columns.join(", ")),
    ))
}

/// For a join of two partitioned tables, of which one is hashed by its column.
fn of_join(reading: Reading<'_>, [left, right]: [(Oid, i16); 2]) -> Option<Advice> {
    let state = reading.catalog;
    let side = |(oid, attnum): (Oid, i16)| {
        Some((state.table(oid).filter(|table| partitions(reading, table) > 1)?, attnum))
    };
    let is_hashed = |(table, attnum): &(Arc<Table>, i16)| {
        table.partitioning.method == PartitionMethod::Hash
            && table.partitioning.columns == [*attnum]
    };
    let mut sides = [side(left)?, side(right)?];
    sides.sort_by_key(|side| (!is_hashed(side), side.0.oid));
    let layout = |table: &Table| {
        let positions = state
            .partition_map(table.storage)?
            .partitions
            .iter()
            .map(|part| (part.lower.clone(), part.group))
            .collect::<Vec<_>>();
        Some((table.partitioning.key.hash_buckets, positions))
    };
    let [(anchor, key), (other, attnum)] = &sides;
    let column = other.column(*attnum).filter(|column| {
        anchor.column(*key).is_some_and(|key| key.ty.without_typmod() == column.ty.without_typmod())
    })?;
    if !is_hashed(&sides[0]) || (is_hashed(&sides[1]) && layout(anchor) == layout(other)) {
        return None;
    }
    let (name, partner) = (
        reading.qualified(other.schema, &other.name),
        reading.qualified(anchor.schema, &anchor.name),
    );
    let (column, partner) =
        (quote_ident(&column.name), types::text::quoting::quote_literal(&partner));
    Some((
        other.oid,
        "join",
        format!("ALTER TABLE {name} PARTITION BY HASH ({column}) WITH (colocate_with = {partner})"),
    ))
}
