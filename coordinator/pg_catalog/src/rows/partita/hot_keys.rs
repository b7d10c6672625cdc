//! `partita.hot_keys` and `partita.salted_keys`. Each lists only the tables whose rows the role may
//! read.

use catalog::objects::{Index, IndexScope, PartitionMap, PartitionMethod, Partitioning, Table};
use catalog::partition_value;
use common::datum::Datum;
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::hot_keys::{HotKey, Kind};
use schema::privileges::may_see_keys;
use types::text::quoting::{quote_ident, quote_literal};

use crate::rows::{NULL, Reading, Row, big, oid, text};

/// Advice spreads a key over so many partitions at most, and gives a table so many at least.
const SALT_PARTITIONS: usize = 8;
const PARTITIONS_MIN: usize = 16;

pub(crate) fn hot_keys(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let (load, state, mut rows) = (reading.load().await, reading.catalog, Vec::new());
        for map in load.relations().filter_map(|relation| state.partition_map(relation)) {
            let table = state.table_of_storage(map.relation);
            let Some(table) = table.filter(|table| {
                !table.is_mirror() && may_see_keys(state, reading.system.settings.role, table.oid)
            }) else {
                continue;
            };
            let index = state
                .indexes_of(&table)
                .find(|index| index.storage == map.relation)
                .map(AsRef::as_ref);
            let scheme =
                if let Some(Index { scope: IndexScope::Global { partitioning, .. }, .. }) = index {
                    partitioning
                } else {
                    &table.partitioning
                };
            let spot = Spot { reading, table: &table, index, partitioning: scheme, map: &map };
            rows.extend(load.hot_keys(scheme, &map).iter().map(|hot| spot.row(hot)));
        }
        rows
    }
    .boxed()
}

/// A table, or a global index of it.
struct Spot<'a> {
    reading: Reading<'a>,
    table: &'a Table,
    index: Option<&'a Index>,
    partitioning: &'a Partitioning,
    map: &'a PartitionMap,
}

impl Spot<'_> {
    fn row(&self, hot: &HotKey<'_>) -> Row {
        let key = partition_value::show(
            self.partitioning,
            hot.value,
            &self.reading.system.settings.format,
        );
        let kind = match hot.kind {
            Kind::Key => "key",
            Kind::Row => "row",
            Kind::Tail => "tail",
        };
        let (relation, partition) = (
            self.index.map_or(self.table.oid, |index| index.oid),
            self.map.partitions[hot.partition].number(),
        );
        let [reads, writes, share] = [hot.reads, hot.writes, hot.share]
            .map(|number| Datum::Float8((number * 1e3).round() / 1e3));
        let advice = self.advice(hot, key.as_deref());
        vec![
            oid(relation),
            key.map_or(NULL, text),
            big(partition.0),
            reads,
            writes,
            share,
            text(kind),
            text(advice),
        ]
    }

    /// A statement that helps.
    fn advice(&self, hot: &HotKey<'_>, key: Option<&str>) -> String {
        let (state, table, count) = (self.reading.catalog, self.table, self.map.partitions.len());
        let name = self.reading.qualified(table.schema, &table.name);
        let spread = state
            .bounds(table.storage)
            .map_or(0, |bounds| self.partitioning.key.salt_choices(hot.value, &bounds).len());
        let visible = |attnums: &[i16]| {
            let columns = attnums
                .iter()
                .filter_map(|attnum| table.column(*attnum))
                .filter(|column| !column.hidden);
            columns.map(|column| quote_ident(&column.name)).collect::<Vec<_>>().join(", ")
        };
        let partitions = format!("partitions = {}", count.max(PARTITIONS_MIN));
        match (hot.kind, self.index, key) {
            (Kind::Row, ..) if hot.reads > hot.writes => {
                "SET partita.read_staleness = '2s'".to_owned()
            }
            (Kind::Key | Kind::Tail, Some(index), _) if !index.unique => {
                format!(
                    "ALTER INDEX {} SET (scope = local)",
                    self.reading.qualified(index.schema, &index.name)
                )
            }
            // Other partitions can make room for it.
            (Kind::Row, ..) | (_, Some(_), _) => "SELECT partita.plan_rebalance()".to_owned(),
            _ if table.is_reference() => {
                format!("ALTER TABLE {name} SET (reference = false, {partitions})")
            }
            (Kind::Key, None, Some(key))
                if self.partitioning.method == PartitionMethod::Hash && spread > 1 =>
            {
                format!(
                    "SELECT partita.salt_key({}, {}, {})",
                    quote_literal(&name),
                    quote_literal(key),
                    spread.min(SALT_PARTITIONS)
                )
            }
            _ if visible(&self.partitioning.key_columns).is_empty() => {
                format!("ALTER TABLE {name} SET ({partitions})")
            }
            _ => format!(
                "ALTER TABLE {name} PARTITION BY HASH ({}) WITH ({partitions})",
                visible(&self.partitioning.key_columns)
            ),
        }
    }
}

pub(crate) fn salted_keys(reading: &Reading<'_>) -> Vec<Row> {
    let (state, settings, mut rows) = (reading.catalog, &reading.system.settings, Vec::new());
    let salted = state
        .tables()
        .filter(|table| !table.partitioning.key.salts.is_empty() && !table.is_mirror());
    for table in salted.filter(|table| may_see_keys(state, settings.role, table.oid)) {
        rows.extend(table.partitioning.key.salts.iter().map(|salt| {
            let key = partition_value::show(&table.partitioning, &salt.value, &settings.format)
                .map_or(NULL, text);
            vec![
                oid(table.oid),
                key,
                Datum::Int4(i32::try_from(salt.prefixes.len()).unwrap_or(i32::MAX)),
                Datum::Bool(salt.is_automatic),
            ]
        }));
    }
    rows
}
