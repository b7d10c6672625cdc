//! The progress of an index build, for `pg_stat_progress_create_index`.

use std::sync::Arc;

use catalog::objects::Index;
use executor::session::SessionState;
use rpc::coordinator_api::IndexBuild;
use txn::coordinator::ConnectedSession;

/// The phases, by PostgreSQL's names.
pub(super) const WAITING: &str = "waiting for writers before build";
pub(super) const BUILDING: &str = "building index";

/// Shows a build until it is dropped.
pub(super) struct Progress(Arc<ConnectedSession>);

impl Progress {
    pub(super) fn begin(session: &SessionState, index: &Index, command: &str) -> Self {
        let statistics = &session.coordinator.planner.statistics;
        let rows = session.state().table(index.table).and_then(|table| {
            // The queries that the index is for come next.
            statistics.prefetch(&table);
            statistics.known(&table)
        });
        let (command, phase) = (command.to_owned(), BUILDING.to_owned());
        let build = IndexBuild {
            command,
            phase,
            table: index.table,
            index: index.oid,
            rows: rows.map_or(0, |known| known.rows as u64),
            rows_done: 0,
        };
        *session.connected.index_build.lock() = Some(build);
        Self(Arc::clone(&session.connected))
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        *self.0.index_build.lock() = None;
    }
}

/// Notes the phase of the session's build, and so many more rows as indexed.
pub(super) fn advance(session: &SessionState, phase: &str, rows: u64) {
    if let Some(build) = session.connected.index_build.lock().as_mut() {
        phase.clone_into(&mut build.phase);
        build.rows_done += rows;
        build.rows = build.rows.max(build.rows_done);
    }
}
