//! The functions `pg_stat_get_…(oid)`, each of which returns one column of a statistics view.

use super::catalog_information::ask_catalog;
use crate::definition::{Definition, row};

/// A view with its column of oids, and the column that is returned.
pub type StatisticsColumn = ((&'static str, &'static str), &'static str);

const PREFIX: &str = "pg_stat_get_";
const TABLES: (&str, &str) = ("pg_stat_all_tables", "relid");
const INDEXES: (&str, &str) = ("pg_stat_all_indexes", "indexrelid");
const DATABASES: (&str, &str) = ("pg_stat_database", "datid");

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
];

/// Where a function finds its result, if it is one of these.
pub fn statistics_columns(function: &str) -> Option<&'static [StatisticsColumn]> {
    let name = function.strip_prefix(PREFIX)?;
    FUNCTIONS.iter().find(|known| known.0 == name).map(|known| known.2)
}

pub(crate) fn definitions() -> Vec<Definition> {
    let signatures = FUNCTIONS.iter().map(|(name, ty, _)| format!("{PREFIX}{name}(oid) {ty}"));
    signatures.map(|signature| row(&signature, ask_catalog).stable()).collect()
}
