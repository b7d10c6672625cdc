//! The nodes of the cluster, and what the leaders are asked for: sizes of partitions, the lag of
//! indexes. The answers of a group without one are NULL.

use std::collections::HashMap;

use bytes::Bytes;
use catalog::objects::{PartitionMap, PartitionMethod, Partitioning, WorkerState};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::{Oid, PartitionId, WorkerId};
use common::types::SqlType;
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::hash::HASH_PREFIX_LEN;
use schema::privileges::may_see_bounds;
use txn::replicas::Survey;
use types::format_settings::FormatSettings;
use types::value::text_output;

use super::{group_number, worker_number};
use crate::hot_spots::without_values;
use crate::rows::{NULL, Reading, Row, big, oid, text};
use crate::sizes::{self, Sizes};

pub(crate) fn partitions(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let (sizes, leaders, load) =
            tokio::join!(reading.sizes(), reading.leaders(), reading.load());
        let (format, sizes) = (&reading.system.settings.format, (sizes, load.by_partition()));
        let mut rows = Vec::new();
        for table in reading.catalog.tables().filter(|table| !table.is_mirror()) {
            let shows_keys = may_see_bounds(reading.catalog, reading.system.settings.role, table);
            if let Some(map) = reading.catalog.partition_map(table.storage) {
                rows.extend(partition_rows(
                    table.oid,
                    (&table.partitioning, shows_keys),
                    &map,
                    &sizes,
                    &leaders,
                    format,
                ));
            }
            for index in reading.catalog.indexes_of(table) {
                if let catalog::objects::IndexScope::Global { partitioning, .. } = &index.scope
                    && let Some(map) = reading.catalog.partition_map(index.storage)
                {
                    rows.extend(partition_rows(
                        index.oid,
                        (partitioning, shows_keys),
                        &map,
                        &sizes,
                        &leaders,
                        format,
                    ));
                }
            }
        }
        rows
    }
    .boxed()
}

fn partition_rows(
    relation: Oid,
    (partitioning, shows_keys): (&Partitioning, bool),
    map: &PartitionMap,
    (sizes, rates): &(Sizes, HashMap<PartitionId, [f64; 2]>),
    leaders: &Survey,
    format: &FormatSettings,
) -> Vec<Row> {
    let mut rows = Vec::new();
    let shown = |lower: &Bytes| {
        if shows_keys { lower.clone() } else { without_values(partitioning, lower) }
    };
    let mut bounds =
        map.partitions.iter().map(|p| bound(partitioning, &shown(&p.lower), format)).chain([NULL]);
    let mut lower = bounds.next().unwrap_or(NULL);
    for (partition, upper) in map.partitions.iter().zip(bounds) {
        let size = sizes.partition(partition.id);
        let [reads, writes] = rates
            .get(&partition.id)
            .unwrap_or(&[0.0; 2])
            .map(|rate| Datum::Float8((rate * 10.0).round() / 10.0));
        rows.push(vec![
            oid(relation),
            big(partition.number().0),
            std::mem::replace(&mut lower, upper.clone()),
            upper,
            leaders.worker_of(partition.group).map_or(NULL, worker_number),
            big(partition.epoch.0 + partition.handovers()),
            size.map_or(NULL, |s| big(s.rows)),
            size.map_or(NULL, |s| big(s.bytes)),
            group_number(partition.group),
            reads,
            writes,
            big(rows.len() as u64 + 1),
        ]);
    }
    rows
}

/// A bound as SQL: `('2024-02-01', 7)`, with the hash value before it where the relation is
/// partitioned by hash; NULL where the range is open.
pub(super) fn bound(partitioning: &Partitioning, key: &[u8], format: &FormatSettings) -> Datum {
    if key.is_empty() {
        return NULL;
    }
    let mut parts = Vec::new();
    if partitioning.method == PartitionMethod::Hash
        && let Some(prefix) = key.first_chunk::<HASH_PREFIX_LEN>()
    {
        parts.push(format!("hash {}", u16::from_be_bytes(*prefix)));
    }
    let (values, _) = partitioning.key.decode(key);
    if !values.is_empty() {
        let shown: Vec<String> = values
            .iter()
            .zip(&partitioning.key.columns)
            .map(|(value, column)| literal(value, column.ty, format))
            .collect();
        parts.push(format!("({})", shown.join(", ")));
    }
    text(parts.join(" "))
}

/// A value as SQL writes it.
fn literal(value: &Datum, ty: SqlType, format: &FormatSettings) -> String {
    match value {
        Datum::Null => "NULL".to_owned(),
        Datum::Bool(value) => value.to_string(),
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) | Datum::Numeric(_) | Datum::Oid(_) => {
            text_output::to_text(value, ty, format)
        }
        other => format!("'{}'", text_output::to_text(other, ty, format).replace('\'', "''")),
    }
}

pub(crate) fn workers(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let whole = coordinator.cache.current();
        let (sizes, all_sizes, leaders) = tokio::join!(
            reading.sizes(),
            Sizes::ask(&whole, &coordinator.directory),
            reading.leaders()
        );
        let (own, all) = (by_leader(reading.catalog, &leaders), by_leader(&whole, &leaders));
        let rumours = reading.rumours().await;
        let row = |worker: &catalog::objects::Worker| {
            let [(count, bytes), (total_count, total_bytes)] = [(&own, &sizes), (&all, &all_sizes)]
                .map(|(led, sizes)| {
                    let partitions = led.get(&Some(worker.id)).map_or(&[][..], Vec::as_slice);
                    let size = sizes.sum(partitions.iter().copied());
                    (big(partitions.len() as u64), size.map_or(NULL, |size| big(size.bytes)))
                });
            let state = match worker.state {
                WorkerState::Up => "up",
                WorkerState::Down => "down",
            };
            // A worker of `partita start` has no address of its own.
            let address = if worker.address.is_empty() { "this process" } else { &worker.address };
            let rumour = rumours.iter().find(|rumour| rumour.worker == worker.id);
            let health = match rumour {
                _ if worker.is_removed => "dead",
                _ if worker.state == WorkerState::Down => "down",
                Some(rumour) if rumour.is_slow => "slow",
                Some(_) | None => "live",
            };
            let (zone, sql_address, load) = (
                text(&worker.zone),
                text(&worker.sql_address),
                rumour.map_or(NULL, |rumour| big(rumour.load)),
            );
            vec![
                worker_number(worker.id),
                text(address),
                text(state),
                count,
                bytes,
                zone,
                sql_address,
                text(health),
                load,
                total_count,
                total_bytes,
                text(&worker.region),
            ]
        };
        reading.catalog.workers().map(|worker| row(worker)).collect()
    }
    .boxed()
}

fn by_leader(
    state: &CatalogState,
    leaders: &Survey,
) -> HashMap<Option<WorkerId>, Vec<PartitionId>> {
    let mut led: HashMap<_, Vec<_>> = HashMap::new();
    for partition in state.partition_maps().flat_map(|map| &map.partitions) {
        led.entry(leaders.worker_of(partition.group)).or_default().push(partition.id);
    }
    led
}

/// The coordinators that the catalog has heard of lately.
pub(crate) fn coordinators(reading: &Reading<'_>) -> Vec<Row> {
    reading
        .catalog
        .coordinators()
        .map(|known| vec![text(&known.name), text(&known.address)])
        .collect()
}

/// Only superusers see where backups are.
pub(crate) fn backup_holds(reading: &Reading<'_>) -> Vec<Row> {
    let is_shown = reading.catalog.is_superuser(reading.system.settings.role);
    let row = |hold: &std::sync::Arc<catalog::objects::backups::Hold>| {
        let location = if is_shown { text(&hold.location) } else { NULL };
        vec![
            text(&hold.name),
            location,
            Datum::Timestamp(catalog::oracle::physical_micros(hold.at)),
            Datum::Timestamp(hold.expires),
        ]
    };
    reading.catalog.holds().map(row).collect()
}

/// What open transactions have put into the catalog for the workers to know.
pub(crate) fn open_schema_changes(reading: &Reading<'_>) -> Vec<Row> {
    let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
    let state = coordinator.cache.current();
    state
        .pending_changes()
        .map(|(id, shadow)| {
            vec![big(id.0), text(&shadow.node), Datum::Bool(shadow.prepared.is_some())]
        })
        .collect()
}

/// How far each asynchronous index lags behind each partition of its table.
pub(crate) fn index_lag(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let lags = sizes::index_lags(reading.catalog, &coordinator.directory).await;
        let lags: HashMap<_, _> =
            lags.into_iter().map(|lag| ((lag.index, lag.source), lag)).collect();
        let mut rows = Vec::new();
        for table in reading.catalog.tables() {
            let Some(map) = reading.catalog.partition_map(table.storage) else { continue };
            for index in reading.catalog.indexes_of(table).filter(|index| index.is_asynchronous()) {
                rows.extend(map.partitions.iter().map(|partition| {
                    let lag = lags.get(&(index.oid, partition.id));
                    let watermark = lag.map_or(NULL, |lag| {
                        Datum::Timestamp(catalog::oracle::physical_micros(lag.watermark))
                    });
                    let (late, changes) = (
                        lag.map_or(NULL, |lag| big(lag.lag_ms)),
                        lag.map_or(NULL, |lag| big(lag.changes)),
                    );
                    vec![oid(index.oid), big(partition.number().0), watermark, late, changes]
                }));
            }
        }
        rows
    }
    .boxed()
}
