//! The functions `pg_stat_get_…`, each of which returns one column of a statistics view.

use super::catalog_information::ask_catalog;
use crate::definition::{Definition, row};

/// A view with the column that the argument is sought in, and the column that is returned. A view
/// of one row has no such column.
pub type StatisticsColumn = ((&'static str, &'static str), &'static str);

const PREFIX: &str = "pg_stat_get_";
const TABLES: (&str, &str) = ("pg_stat_all_tables", "relid");
const INDEXES: (&str, &str) = ("pg_stat_all_indexes", "indexrelid");
const DATABASES: (&str, &str) = ("pg_stat_database", "datid");
const CONFLICTS: (&str, &str) = ("pg_stat_database_conflicts", "datid");
/// No blocks are counted, so those that were fetched are as many as those that were read.
const BLOCKS: (&str, &str) = ("pg_statio_all_tables", "relid");
const ROUTINES: (&str, &str) = ("pg_stat_user_functions", "funcid");
/// The id of a backend is its pid.
const SESSIONS: (&str, &str) = ("pg_stat_activity", "pid");
const WRITER: (&str, &str) = ("pg_stat_bgwriter", "");

/// Name, result type, and where the object is sought.
const FUNCTIONS: &[(&str, &str, &[StatisticsColumn])] = &[
    ("numscans", "int8", &[(TABLES, "seq_scan"), (INDEXES, "idx_scan")]),
    ("tuples_returned", "int8", &[(TABLES, "seq_tup_read"), (INDEXES, "idx_tup_read")]),
    ("tuples_fetched", "int8", &[(INDEXES, "idx_tup_fetch")]),
    ("tuples_inserted", "int8", &[(TABLES, "n_tup_ins")]),
    ("tuples_updated", "int8", &[(TABLES, "n_tup_upd")]),
    ("tuples_deleted", "int8", &[(TABLES, "n_tup_del")]),
    ("tuples_hot_updated", "int8", &[(TABLES, "n_tup_hot_upd")]),
    ("live_tuples", "int8", &[(TABLES, "n_live_tup")]),
    ("dead_tuples", "int8", &[(TABLES, "n_dead_tup")]),
    ("mod_since_analyze", "int8", &[(TABLES, "n_mod_since_analyze")]),
    ("ins_since_vacuum", "int8", &[(TABLES, "n_ins_since_vacuum")]),
    ("vacuum_count", "int8", &[(TABLES, "vacuum_count")]),
    ("last_vacuum_time", "timestamptz", &[(TABLES, "last_vacuum")]),
    ("autovacuum_count", "int8", &[(TABLES, "autovacuum_count")]),
    ("last_autovacuum_time", "timestamptz", &[(TABLES, "last_autovacuum")]),
    ("analyze_count", "int8", &[(TABLES, "analyze_count")]),
    ("last_analyze_time", "timestamptz", &[(TABLES, "last_analyze")]),
    ("autoanalyze_count", "int8", &[(TABLES, "autoanalyze_count")]),
    ("last_autoanalyze_time", "timestamptz", &[(TABLES, "last_autoanalyze")]),
    ("db_numbackends", "int4", &[(DATABASES, "numbackends")]),
    ("db_xact_commit", "int8", &[(DATABASES, "xact_commit")]),
    ("db_xact_rollback", "int8", &[(DATABASES, "xact_rollback")]),
    ("db_blocks_fetched", "int8", &[(DATABASES, "blks_read")]),
    ("db_blocks_hit", "int8", &[(DATABASES, "blks_hit")]),
    ("db_tuples_returned", "int8", &[(DATABASES, "tup_returned")]),
    ("db_tuples_fetched", "int8", &[(DATABASES, "tup_fetched")]),
    ("db_tuples_inserted", "int8", &[(DATABASES, "tup_inserted")]),
    ("db_tuples_updated", "int8", &[(DATABASES, "tup_updated")]),
    ("db_tuples_deleted", "int8", &[(DATABASES, "tup_deleted")]),
    ("db_conflict_all", "int8", &[(DATABASES, "conflicts")]),
    ("db_temp_files", "int8", &[(DATABASES, "temp_files")]),
    ("db_temp_bytes", "int8", &[(DATABASES, "temp_bytes")]),
    ("db_deadlocks", "int8", &[(DATABASES, "deadlocks")]),
    ("db_checksum_failures", "int8", &[(DATABASES, "checksum_failures")]),
    ("db_checksum_last_failure", "timestamptz", &[(DATABASES, "checksum_last_failure")]),
    ("db_blk_read_time", "float8", &[(DATABASES, "blk_read_time")]),
    ("db_blk_write_time", "float8", &[(DATABASES, "blk_write_time")]),
    ("db_session_time", "float8", &[(DATABASES, "session_time")]),
    ("db_active_time", "float8", &[(DATABASES, "active_time")]),
    ("db_idle_in_transaction_time", "float8", &[(DATABASES, "idle_in_transaction_time")]),
    ("db_sessions", "int8", &[(DATABASES, "sessions")]),
    ("db_sessions_abandoned", "int8", &[(DATABASES, "sessions_abandoned")]),
    ("db_sessions_fatal", "int8", &[(DATABASES, "sessions_fatal")]),
    ("db_sessions_killed", "int8", &[(DATABASES, "sessions_killed")]),
    ("db_stat_reset_time", "timestamptz", &[(DATABASES, "stats_reset")]),
    ("db_conflict_tablespace", "int8", &[(CONFLICTS, "confl_tablespace")]),
    ("db_conflict_lock", "int8", &[(CONFLICTS, "confl_lock")]),
    ("db_conflict_snapshot", "int8", &[(CONFLICTS, "confl_snapshot")]),
    ("db_conflict_bufferpin", "int8", &[(CONFLICTS, "confl_bufferpin")]),
    ("db_conflict_startup_deadlock", "int8", &[(CONFLICTS, "confl_deadlock")]),
    ("blocks_fetched", "int8", &[(BLOCKS, "heap_blks_read")]),
    ("blocks_hit", "int8", &[(BLOCKS, "heap_blks_hit")]),
    ("function_calls", "int8", &[(ROUTINES, "calls")]),
    ("function_total_time", "float8", &[(ROUTINES, "total_time")]),
    ("function_self_time", "float8", &[(ROUTINES, "self_time")]),
    ("backend_pid", "int4", &[(SESSIONS, "pid")]),
    ("backend_dbid", "oid", &[(SESSIONS, "datid")]),
    ("backend_userid", "oid", &[(SESSIONS, "usesysid")]),
    ("backend_activity", "text", &[(SESSIONS, "query")]),
    ("backend_activity_start", "timestamptz", &[(SESSIONS, "query_start")]),
    ("backend_xact_start", "timestamptz", &[(SESSIONS, "xact_start")]),
    ("backend_start", "timestamptz", &[(SESSIONS, "backend_start")]),
    ("backend_client_addr", "inet", &[(SESSIONS, "client_addr")]),
    ("backend_client_port", "int4", &[(SESSIONS, "client_port")]),
    ("backend_wait_event_type", "text", &[(SESSIONS, "wait_event_type")]),
    ("backend_wait_event", "text", &[(SESSIONS, "wait_event")]),
    ("bgwriter_timed_checkpoints", "int8", &[(WRITER, "checkpoints_timed")]),
    ("bgwriter_requested_checkpoints", "int8", &[(WRITER, "checkpoints_req")]),
    ("checkpoint_write_time", "float8", &[(WRITER, "checkpoint_write_time")]),
    ("checkpoint_sync_time", "float8", &[(WRITER, "checkpoint_sync_time")]),
    ("bgwriter_buf_written_checkpoints", "int8", &[(WRITER, "buffers_checkpoint")]),
    ("bgwriter_buf_written_clean", "int8", &[(WRITER, "buffers_clean")]),
    ("bgwriter_maxwritten_clean", "int8", &[(WRITER, "maxwritten_clean")]),
    ("buf_written_backend", "int8", &[(WRITER, "buffers_backend")]),
    ("buf_fsync_backend", "int8", &[(WRITER, "buffers_backend_fsync")]),
    ("buf_alloc", "int8", &[(WRITER, "buffers_alloc")]),
    ("bgwriter_stat_reset_time", "timestamptz", &[(WRITER, "stats_reset")]),
];

/// Where a function finds its result, if it is one of these.
pub fn statistics_columns(function: &str) -> Option<&'static [StatisticsColumn]> {
    let name = function.strip_prefix(PREFIX)?;
    FUNCTIONS.iter().find(|known| known.0 == name).map(|known| known.2)
}

pub(crate) fn definitions() -> Vec<Definition> {
    let signatures = FUNCTIONS.iter().map(|(name, ty, columns)| {
        let argument = match columns[0].0 {
            SESSIONS => "int4",
            WRITER => "",
            _ => "oid",
        };
        format!("{PREFIX}{name}({argument}) {ty}")
    });
    signatures.map(|signature| row(&signature, ask_catalog).stable()).collect()
}
