//! Publications, replication slots, and the connections that stream them.

use std::sync::Arc;

use catalog::objects::Table;
use catalog::objects::streams::{Publication, Published, Slot};
use catalog::state::CatalogState;
use changes::slots::lag_of_slots;
use common::array::Array;
use common::datum::Datum;
use common::error::Report;
use common::sqlstate::SqlState;
use common::version::PostgresVersion;
use futures::FutureExt;
use futures::future::BoxFuture;

use crate::context::SystemContext;
use crate::definition_text;
use crate::rows::pg_catalog::activity::{is_open, session_row};
use crate::rows::{FALSE, NULL, Reading, Row, lsn, oid, text};

pub(crate) fn pg_publication(reading: &Reading<'_>) -> Vec<Row> {
    let row = |it: &Arc<Publication>| {
        let (actions, owner) = (it.actions, reading.catalog.owner(it.oid));
        let flags = [it.has_all_tables, actions.insert, actions.update, actions.delete];
        let flags = flags.into_iter().chain([actions.truncate, it.is_via_root]).map(Datum::Bool);
        let generated = reading.is_18().then(|| text(if it.sends_generated { "s" } else { "n" }));
        [oid(it.oid), text(&it.name), oid(owner)]
            .into_iter()
            .chain(flags)
            .chain(generated)
            .collect()
    };
    reading.catalog.publications().map(row).collect()
}

pub(crate) fn pg_publication_namespace(reading: &Reading<'_>) -> Vec<Row> {
    let all =
        reading.catalog.publications().flat_map(|it| it.schemas.iter().map(|own| (it.oid, own)));
    let there = all.filter(|(_, (schema, _))| reading.catalog.schema(*schema).is_some());
    there.map(|(whole, (schema, own))| vec![oid(*own), oid(whole), oid(*schema)]).collect()
}

fn filter_of(system: &SystemContext, table: &Table, entry: Option<&Published>) -> Datum {
    entry
        .and_then(|entry| entry.filter.as_ref())
        .map_or(NULL, |it| text(definition_text::node_tree(system, table, it)))
}

fn attnums_of(entry: Option<&Published>) -> Datum {
    let columns = entry.and_then(|entry| entry.columns.as_ref());
    columns.map_or(NULL, |all| {
        Datum::Array(Array::vector(all.iter().copied().map(Datum::Int2).collect()))
    })
}

pub(crate) fn pg_publication_rel(reading: &Reading<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for publication in reading.catalog.publications() {
        for table in reading.catalog.published_tables(publication.oid) {
            let own = table.published.iter().filter(|entry| entry.publication == publication.oid);
            rows.extend(own.map(|it| {
                vec![
                    oid(it.oid),
                    oid(it.publication),
                    oid(table.oid),
                    filter_of(reading.system, table, Some(it)),
                    attnums_of(Some(it)),
                ]
            }));
        }
    }
    rows
}

/// Each table that a publication sends changes as, with its entry.
fn sent(state: &CatalogState) -> Vec<(Arc<Publication>, &Arc<Table>, Option<Published>)> {
    let mut all = Vec::new();
    for table in state.tables().filter(|_| state.publications().next().is_some()) {
        let own = state.capture_of(table).publications.into_iter().filter(|it| {
            it.sent_as.oid == table.oid
                && (it.publication.is_via_root || !table.is_declaratively_partitioned())
        });
        all.extend(own.map(|it| (it.publication, table, it.entry)));
    }
    all
}

pub(crate) fn pg_publication_tables(reading: &Reading<'_>) -> Vec<Row> {
    let row = |(publication, table, entry): (Arc<Publication>, &Arc<Table>, Option<Published>)| {
        // Without a column list, PostgreSQL 15 also shows the generated columns.
        let shows_all = !reading.is_18() && entry.as_ref().is_none_or(|it| it.columns.is_none());
        let columns =
            table.visible_columns().filter(|it| shows_all || publication.sends(entry.as_ref(), it));
        let shown = |filter| {
            text(definition_text::of_table(reading.system, table, filter, None, false).text)
        };
        vec![
            text(&publication.name),
            reading.schema(table.schema),
            text(&table.name),
            Datum::Array(columns.map(|column| text(&column.name)).collect()),
            entry.as_ref().and_then(|entry| entry.filter.as_ref()).map_or(NULL, shown),
        ]
    };
    sent(reading.catalog).into_iter().map(row).collect()
}

/// `pg_get_publication_tables`.
pub(crate) fn tables_of(system: &SystemContext, name: &str) -> Result<Datum, Report> {
    Ok(Datum::Array(published(system, name)?.into_iter().flat_map(|[_, rest @ ..]| rest).collect()))
}

/// The same in PostgreSQL 18: of several publications, and with their oids.
pub(crate) fn tables_of_each(system: &SystemContext, names: &Datum) -> Result<Datum, Report> {
    let mut rows = Vec::new();
    for name in if let Datum::Array(names) = names { &names[..] } else { &[] } {
        if let Datum::Text(name) = name {
            rows.extend(published(system, name)?.into_iter().flatten());
        }
    }
    Ok(Datum::Array(rows.into()))
}

fn published(system: &SystemContext, name: &str) -> Result<Vec<[Datum; 4]>, Report> {
    if system.catalog.publications().all(|it| it.name != name) {
        let message = format!("publication \"{name}\" does not exist");
        return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
    }
    let own = sent(&system.catalog).into_iter().filter(|(it, ..)| it.name == name);
    let row = own.map(|(publication, table, it)| {
        let columns = match attnums_of(it.as_ref()) {
            // A subscriber of 18 takes NULL to include generated columns.
            Datum::Null if system.settings.version == PostgresVersion::V18 => {
                let sent = table.visible_columns().filter(|column| publication.sends(None, column));
                Datum::Array(Array::vector(sent.map(|column| Datum::Int2(column.attnum)).collect()))
            }
            listed => listed,
        };
        [oid(publication.oid), oid(table.oid), columns, filter_of(system, table, it.as_ref())]
    });
    Ok(row.collect())
}

pub(crate) fn pg_replication_slots(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (slots, state) = (lag_of_slots(coordinator).await, coordinator.cache.current());
        let limit = (state.cluster_settings().stream_size_kb << 10).cast_signed();
        let row = |(slot, kept): (Arc<Slot>, Option<u64>)| {
            vec![
                text(&slot.name),
                slot.consumer.plugin().map_or(NULL, text),
                text("logical"),
                oid(slot.database),
                state.database(slot.database).map_or(NULL, |database| text(&database.name)),
                Datum::Bool(slot.is_temporary),
                Datum::Bool(slot.pid.is_some()),
                slot.pid.map_or(NULL, Datum::Int4),
                NULL,
                // No catalog row is kept for a slot, but programs wait for a value.
                Datum::Oid(common::row::FIRST_XMIN),
                if slot.is_lost { NULL } else { lsn(slot.restart.lsn) },
                if slot.is_ready { lsn(slot.confirmed) } else { NULL },
                text(if slot.is_lost { "lost" } else { "reserved" }),
                kept.map_or(NULL, |kept| Datum::Int8(limit - kept.cast_signed())),
                FALSE,
            ]
        };
        slots.into_iter().map(row).collect()
    }
    .boxed()
}

pub(crate) fn pg_stat_replication(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let (sessions, state) = (coordinator.all_sessions().await, coordinator.cache.current());
        let mut rows = Vec::new();
        for (session, sent) in sessions.iter().filter_map(|it| Some((it, it.sent_lsn?))) {
            // From `usesysid` to `backend_start`, as pg_stat_activity shows them.
            let mut row = vec![Datum::Int4(session.pid)];
            row.extend_from_slice(&session_row(&reading, session, &[])[4..11]);
            let slot = state.slots().find(|slot| slot.pid == Some(session.pid));
            if let Some(slot) = slot.filter(|_| is_open(&reading, session)) {
                row.extend([NULL, text("streaming"), lsn(sent)]);
                row.extend([slot.confirmed; 3].map(lsn));
                row.extend([NULL, NULL, NULL, Datum::Int4(0), text("async")]);
            }
            rows.push(row);
        }
        rows
    }
    .boxed()
}
