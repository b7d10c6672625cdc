//! The long commands of all coordinators. As in PostgreSQL, their details are for those who have
//! the privileges of the session's role or of `pg_read_all_stats`.

use common::datum::Datum;
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::coordinator_api::{IndexBuild, SessionInfo};

use super::activity::is_open;
use crate::rows::{NULL, Reading, Row, big, oid, text};

pub(crate) fn pg_stat_progress_create_index(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    commands(reading, |session| {
        let IndexBuild { command, phase, table, index, rows, rows_done } =
            session.index_build.as_ref()?;
        let mut row = vec![oid(*table), oid(*index), text(command.clone()), text(phase.clone())];
        row.extend([0, 0, 0, 0, 0, *rows, *rows_done, 0, 0].map(big));
        Some(row)
    })
}

pub(crate) fn pg_stat_progress_copy(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    commands(reading, |session| {
        let copy = session.copy?;
        let counts =
            [copy.bytes, copy.bytes_total, copy.rows, copy.rows_excluded, copy.rows_skipped];
        Some(
            [oid(copy.table)]
                .into_iter()
                .chain(copy.names().map(text))
                .chain(counts.map(big))
                .collect(),
        )
    })
}

/// A row for each session that has `details`, which follow the session and its database.
fn commands(
    reading: Reading<'_>,
    details: fn(&SessionInfo) -> Option<Row>,
) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        let state = reading.catalog;
        let row = |session: SessionInfo| {
            let (details, is_open) = (details(&session)?, is_open(&reading, &session));
            let database = state.database_named(&session.database).map_or(NULL, |it| oid(it.oid));
            let mut row = vec![Datum::Int4(session.pid), database, text(session.database)];
            if is_open {
                row.extend(details);
            }
            Some(row)
        };
        coordinator.all_sessions().await.into_iter().filter_map(row).collect()
    }
    .boxed()
}
