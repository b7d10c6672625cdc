//! `pg_stats`. It shows values of rows, so a role sees only the columns of which it may read all.

use std::sync::Arc;
use std::time::Duration;

use batch::statistics::{ColumnStatistics, Urgency};
use catalog::objects::privileges::{ObjectClass, Privileges};
use catalog::objects::{Column, Table};
use common::datum::Datum;
use common::types::{Scalar, SqlType};
use futures::FutureExt;
use futures::future::BoxFuture;
use partition::key::KeyColumn;
use schema::privileges::{allowed, allowed_for_column, row_security};
use tokio::time::Instant;
use types::value::text_output::to_text;

use crate::rows::{FALSE, NULL, Reading, Row, text};

/// How long a statement waits for tables to be sampled; after that it shows what is known.
const SAMPLE_WAIT: Duration = Duration::from_secs(10);
/// Tables that are sampled and shown at a time, so that none is evicted in between.
const TABLES_MAX: usize = 16;
/// Above this share of the rows, distinct values are taken to grow with the table, and
/// `n_distinct` is their negated share.
const GROWING_SHARE: f64 = 0.1;

pub(crate) fn pg_stats(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let tables: Vec<Arc<Table>> = reading
            .tables()
            .into_iter()
            .filter(|table| !readable(reading, table).is_empty())
            .filter_map(|table| reading.catalog.table(table.oid))
            .collect();
        let (statistics, mut rows) = (&coordinator.planner.statistics, Vec::new());
        let deadline = Instant::now() + SAMPLE_WAIT;
        for some in tables.chunks(TABLES_MAX) {
            if Instant::now() < deadline {
                _ = tokio::time::timeout_at(deadline, statistics.refresh(some, Urgency::Shown))
                    .await;
            }
            for table in some {
                let Some(known) = statistics.known(table) else { continue };
                rows.extend(readable(reading, table).into_iter().filter_map(|column| {
                    let position = usize::try_from(column.attnum - 1).ok()?;
                    Some(row(reading, table, column, known.column(position)?))
                }));
            }
        }
        rows
    }
    .boxed()
}

fn readable<'t>(reading: Reading<'_>, table: &'t Table) -> Vec<&'t Column> {
    let (state, role, select) = (reading.catalog, reading.system.settings.role, Privileges::SELECT);
    // A mirror has another table's rows.
    if table.is_mirror() || !matches!(row_security(state, role, table.oid, None, true), Ok(None)) {
        return Vec::new();
    }
    let reads_all = !allowed(state, role, ObjectClass::Table, table.oid, select).is_empty();
    let reads = |attnum| !allowed_for_column(state, role, table.oid, attnum, select).is_empty();
    table.visible_columns().filter(|column| reads_all || reads(column.attnum)).collect()
}

fn row(reading: Reading<'_>, table: &Table, column: &Column, known: &ColumnStatistics) -> Row {
    let format = &reading.system.settings.format;
    let list = |values: Vec<&Datum>| {
        if values.is_empty() {
            return NULL;
        }
        let texts = values.into_iter().map(|value| text(to_text(value, column.ty, format)));
        text(to_text(
            &Datum::Array(texts.collect()),
            SqlType::array_of(Scalar::Text.into()),
            format,
        ))
    };
    let real = |number: f64| Datum::Float4(number as f32);
    let shares = known.common.iter().map(|(_, share)| real(*share));
    let is_ordered = KeyColumn::ascending(column.ty).is_ordered();
    vec![
        reading.schema(table.schema),
        text(&table.name),
        text(&column.name),
        FALSE,
        real(known.null_share),
        Datum::Int4(known.width.round() as i32),
        real(if known.distinct_share > GROWING_SHARE {
            -known.distinct_share
        } else {
            known.distinct
        }),
        list(known.common.iter().map(|(value, _)| value).collect()),
        if known.common.is_empty() { NULL } else { Datum::Array(shares.collect()) },
        if is_ordered { list(known.histogram.iter().collect()) } else { NULL },
    ]
}
