//! The write-ahead log and the progress of commands, in the form that monitoring programs read.
//!
//! Each group has its own log. The cluster's position is the sum of their ends, so the difference
//! of two positions is the number of bytes logged between them, as in PostgreSQL. While there is a
//! replication slot, the position is that of the change stream instead.

use std::ops::Range;
use std::time::Duration;

use catalog::objects::privileges::Members;
use catalog::objects::roles::READ_ALL_STATS;
use changes::slots::{current_lsn, has_slots};
use common::datum::Datum;
use common::error::Report;
use common::ids::{GroupId, Oid};
use common::sqlstate::SqlState;
use futures::future::join_all;
use rpc::coordinator_api::{IndexBuild, RunningCopy, SessionInfo};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use schema::privileges::denied;
use txn::sequences::wait;

use super::Arguments;
use crate::context::SystemContext;
use crate::rows::lsn;

/// The role `pg_monitor`.
const MONITOR: Oid = Oid(3373);
/// How long a leader may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// The counters of `pg_stat_get_progress_info`.
const PARAMETERS: usize = 20;

/// A group and the retained part of its log, if its leader has answered.
type Log = Option<(GroupId, Range<u64>)>;

/// Answers one of these functions; `None` for other names.
pub(super) fn call(
    system: &SystemContext,
    name: &str,
    args: &Arguments<'_>,
) -> Option<Result<Datum, Report>> {
    Some(match name {
        "pg_current_wal_lsn" | "pg_current_wal_insert_lsn" | "pg_current_wal_flush_lsn" => {
            match &system.coordinator {
                Some(coordinator) if has_slots(coordinator) => {
                    wait(current_lsn(coordinator)).map(lsn)
                }
                _ => logs(system).map(position),
            }
        }
        "pg_ls_waldir" | "pg_ls_archive_statusdir"
            if !system.catalog.has_privileges_of(system.settings.role, MONITOR) =>
        {
            Err(denied("function", name))
        }
        "pg_ls_waldir" => logs(system).map(listing),
        // No log is archived.
        "pg_ls_archive_statusdir" => Ok(listing(Vec::new())),
        "pg_stat_get_progress_info" => args.text(0).and_then(|command| progress(system, command)),
        _ => return None,
    })
}

fn logs(system: &SystemContext) -> Result<Vec<Log>, Report> {
    let Some(coordinator) = &system.coordinator else { return Ok(Vec::new()) };
    let state = coordinator.cache.current();
    let groups: Vec<GroupId> = state.live_groups().map(|group| group.id).collect();
    let calls = groups.into_iter().map(|group| async move {
        let leader = coordinator.leader(group).ok()?;
        let reply = leader.maintenance(MaintenanceRequest::LogExtent);
        match tokio::time::timeout(ANSWER_WAIT, reply).await {
            Ok(Ok(MaintenanceReply::LogExtent(extent))) => Some((group, extent)),
            _ => None,
        }
    });
    let all = join_all(calls);
    wait(async { Ok(all.await) })
}

/// NULL while a group is unreachable: a partial sum would seem to go backwards.
fn position(logs: Vec<Log>) -> Datum {
    let sum: Option<u64> = logs.into_iter().map(|log| Some(log?.1.end)).sum();
    sum.map_or(Datum::Null, lsn)
}

/// A row for each log. Programs take only names of 24 hexadecimal digits for parts of the log.
fn listing(logs: Vec<Log>) -> Datum {
    let row = |(group, extent): (GroupId, Range<u64>)| {
        let name = format!("{:08X}{:016X}", group.0, extent.start);
        let bytes = extent.end.saturating_sub(extent.start);
        [Datum::Text(name), Datum::Int8(bytes.cast_signed()), Datum::Null]
    };
    Datum::Array(logs.into_iter().flatten().flat_map(row).collect())
}

/// Only index builds and COPY report their progress. Those of other roles show no relation or
/// counters.
fn progress(system: &SystemContext, command: &str) -> Result<Datum, Report> {
    let name = command.to_ascii_uppercase();
    let sessions = match (name.as_str(), &system.coordinator) {
        ("CREATE INDEX" | "COPY", Some(coordinator)) => {
            wait(async { Ok(coordinator.all_sessions().await) })?
        }
        ("CREATE INDEX" | "VACUUM" | "ANALYZE" | "CLUSTER" | "BASEBACKUP" | "COPY", _) => {
            Vec::new()
        }
        _ => {
            let message = format!("invalid command name: \"{command}\"");
            return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
        }
    };
    let state = &system.catalog;
    let row = |session: SessionInfo| {
        let (table, counters) = match name.as_str() {
            "COPY" => session.copy.map(|copy| (copy.table, copy_counters(copy)))?,
            _ => session.index_build.map(|build| (build.table, counters(&build)))?,
        };
        let database = state.database_named(&session.database)?.oid;
        let mut row = vec![Datum::Int4(session.pid), Datum::Oid(database.0)];
        let is_granted = |role| state.has_privileges_of(system.settings.role, role);
        if is_granted(session.role) || is_granted(READ_ALL_STATS) {
            row.push(Datum::Oid(table.0));
            row.extend(counters.map(Datum::Int8));
        }
        row.resize(3 + PARAMETERS, Datum::Null);
        Some(row)
    };
    Ok(Datum::Array(sessions.into_iter().filter_map(row).flatten().collect()))
}

/// The command, index, phase and row counts, at PostgreSQL's positions and with its codes.
fn counters(build: &IndexBuild) -> [i64; PARAMETERS] {
    let code = |names: &[&str], name: &str| {
        names.iter().zip(1..).find(|(known, _)| **known == name).map_or(0_i64, |(_, code)| code)
    };
    let commands = ["CREATE INDEX", "CREATE INDEX CONCURRENTLY", "REINDEX", "REINDEX CONCURRENTLY"];
    let mut all = [0; PARAMETERS];
    all[0] = code(&commands, &build.command);
    all[6] = i64::from(build.index.0);
    all[9] = code(&["waiting for writers before build", "building index"], &build.phase);
    all[11] = build.rows.cast_signed();
    all[12] = build.rows_done.cast_signed();
    all
}

/// The same of a COPY.
fn copy_counters(copy: RunningCopy) -> [i64; PARAMETERS] {
    let (command, kind) = (if copy.is_from { 1 } else { 2 }, if copy.has_file { 1 } else { 3 });
    let RunningCopy { bytes, bytes_total, rows, rows_excluded, rows_skipped, .. } = copy;
    let known = [bytes, bytes_total, rows, rows_excluded, command, kind, rows_skipped];
    std::array::from_fn(|at| known.get(at).map_or(0, |count| count.cast_signed()))
}
