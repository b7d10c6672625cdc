//! Extended statistics.

use catalog::objects::statistics::Statistics;
use common::datum::Datum;
use schema::built_in::objects;
use schema::names;
use types::text::quoting::quote_ident;

use crate::context::SystemContext;
use crate::rows::{NULL, Reading, Row, int2s, oid, text};

pub(crate) fn pg_statistic_ext(reading: &Reading<'_>) -> Vec<Row> {
    let row = |statistics: &std::sync::Arc<Statistics>| {
        vec![
            oid(statistics.oid),
            oid(statistics.table),
            text(&statistics.name),
            oid(statistics.schema),
            oid(reading.catalog.owner(statistics.table)),
            Datum::Int4(statistics.target.unwrap_or(-1)),
            int2s(statistics.columns.iter().copied()),
            Datum::Array(statistics.kinds.chars().map(|kind| text(kind.to_string())).collect()),
            NULL,
        ]
    };
    reading.catalog.statistics().map(row).collect()
}

/// The columns, with commas between them; `None` for an oid of nothing.
pub(crate) fn columns(system: &SystemContext, wanted: u32) -> Option<String> {
    let statistics = system.catalog.statistics().find(|known| known.oid.0 == wanted)?;
    let table = system.catalog.table(statistics.table)?;
    let named = statistics
        .columns
        .iter()
        .filter_map(|attnum| table.column(*attnum))
        .map(|column| quote_ident(&column.name));
    Some(named.collect::<Vec<_>>().join(", "))
}

/// The statement that makes them.
pub(crate) fn definition(system: &SystemContext, wanted: u32) -> Option<String> {
    let statistics = system.catalog.statistics().find(|known| known.oid.0 == wanted)?;
    let schema = objects::schema_name(&system.catalog, statistics.schema)?;
    let words = statistics.kinds.chars().map(|kind| match kind {
        'd' => "ndistinct",
        'f' => "dependencies",
        _ => "mcv",
    });
    // All of them are what is meant when none is said.
    let kinds = if statistics.kinds.len() == 3 {
        String::new()
    } else {
        format!(" ({})", words.collect::<Vec<_>>().join(", "))
    };
    let (name, table) =
        (names::qualified(schema, &statistics.name), system.relation_name(statistics.table)?);
    Some(format!("CREATE STATISTICS {name}{kinds} ON {} FROM {table}", columns(system, wanted)?))
}
