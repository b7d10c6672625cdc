//! Checks of PostgreSQL's storage and planner options in ALTER. They have no effect here, but must
//! be valid and name existing objects.

use std::sync::Arc;

use catalog::objects::{Enforcement, Index, Table};
use catalog::state::CatalogState;
use common::error::Report;
use common::sqlstate::SqlState;
use schema::settings::parse_bool;
use schema::storage_parameters::{OF_ENTRIES, OF_JOBS, OF_POLICIES, SWITCHES};
use syntax::ast::Ident;
use syntax::statement::view::CHECK_OPTION;
use syntax::table::action::{StorageHint, TableAction};

use crate::definition::partition_policy::can_be_set;
use crate::definition::vector_index;
use crate::lookup::columns::column_index;
use crate::lookup::relations::unsupported_action;

/// PostgreSQL's storage parameters of tables, beside those of autovacuum.
const OF_TABLES: [&str; 7] = [
    "fillfactor",
    "parallel_workers",
    "toast_tuple_target",
    "user_catalog_table",
    "vacuum_index_cleanup",
    "vacuum_truncate",
    "log_autovacuum_min_duration",
];

/// Those of autovacuum, without their prefix.
const OF_AUTOVACUUM: [&str; 15] = [
    "enabled",
    "vacuum_threshold",
    "vacuum_scale_factor",
    "vacuum_insert_threshold",
    "vacuum_insert_scale_factor",
    "analyze_threshold",
    "analyze_scale_factor",
    "vacuum_cost_delay",
    "vacuum_cost_limit",
    "freeze_min_age",
    "freeze_max_age",
    "freeze_table_age",
    "multixact_freeze_min_age",
    "multixact_freeze_max_age",
    "multixact_freeze_table_age",
];

/// Whether this is one of PostgreSQL's parameters of tables.
pub(crate) fn is_of_tables(name: &str) -> bool {
    OF_TABLES.contains(&name)
        || name.strip_prefix("autovacuum_").is_some_and(|rest| OF_AUTOVACUUM.contains(&rest))
}

/// Whether an index may have this parameter. Those of bloom are the length of its signature and the
/// bits of each column.
pub(crate) fn is_of_indexes(name: &str) -> bool {
    OF_INDEXES.contains(&name)
        || vector_index::is_parameter(name)
        || name == "length"
        || name.strip_prefix("col").is_some_and(|number| number.parse::<u8>().is_ok())
}

/// Those of indexes, whatever their access method.
const OF_INDEXES: [&str; 8] = [
    "fillfactor",
    "deduplicate_items",
    "vacuum_cleanup_index_scale_factor",
    "buffering",
    "fastupdate",
    "gin_pending_list_limit",
    "pages_per_range",
    "autosummarize",
];

/// Partita's own, which decide where rows and entries are and so are no hints.
const PLACEMENT: [&str; 10] = [
    "partitions",
    "policy",
    "colocate_with",
    "colocation_group",
    "scope",
    "maintenance",
    "partition_by",
    "split_at",
    "key_columns",
    "buckets",
];

/// Checks a [`TableAction::Options`] or a [`TableAction::Storage`] of a table.
pub(crate) fn check_table(
    state: &CatalogState,
    table: &Table,
    action: &TableAction,
) -> Result<(), Report> {
    match action {
        TableAction::Options(options) => {
            let is_other = |(name, _): &&(String, _)| !OF_JOBS.contains(&name.as_str());
            check_parameters(
                &options.iter().filter(is_other).cloned().collect::<Vec<_>>(),
                |name| can_be_set(name) || SWITCHES.contains(&name),
                |name| is_of_tables(name.strip_prefix("toast.").unwrap_or(name)),
            )
        }
        TableAction::Storage { column: Some(column), hint, .. } => {
            column_index(table, &column.name).and_then(|_| check_column(hint))
        }
        TableAction::Storage { hint: StorageHint::Tablespace(name), .. } => check_tablespace(name),
        TableAction::Storage { hint: StorageHint::AccessMethod(name), .. }
            if name.name != "heap" =>
        {
            Err(Report::new(
                SqlState::UNDEFINED_OBJECT,
                format!("access method \"{}\" does not exist", name.name.clone()),
            ))
        }
        TableAction::Storage { hint: StorageHint::ClusterOn(index), .. } => {
            check_cluster_index(state, table, index)
        }
        TableAction::Storage { hint: StorageHint::ReplicaIdentity(index), .. } => {
            index_of(state, table, index)?.map_or(Ok(()), |index| check_identity(table, &index))
        }
        _ => Ok(()),
    }
}

/// Refuses an index that does not identify each row at all times.
fn check_identity(table: &Table, index: &Index) -> Result<(), Report> {
    let name = &index.name;
    let refused = |state, kind: &str| {
        Err(Report::new(state, format!("cannot use {kind} index \"{name}\" as replica identity")))
    };
    let key = table.keys().find(|key| key.enforced_by == Enforcement::Index(index.oid));
    if key.is_some_and(|key| table.timing_of(key).is_some()) {
        return refused(SqlState::FEATURE_NOT_SUPPORTED, "non-immediate");
    }
    if !index.unique {
        return refused(SqlState::WRONG_OBJECT_TYPE, "non-unique");
    }
    if index.columns.iter().any(|column| column.expression.is_some()) {
        return refused(SqlState::FEATURE_NOT_SUPPORTED, "expression");
    }
    if index.predicate.is_some() {
        return refused(SqlState::FEATURE_NOT_SUPPORTED, "partial");
    }
    let mut columns = index.columns.iter().filter_map(|column| table.column(column.attnum));
    let Some(nullable) = columns.find(|column| !column.not_null) else { return Ok(()) };
    let message = format!(
        "index \"{name}\" cannot be used as replica identity because column \"{}\" is nullable",
        nullable.name
    );
    Err(Report::new(SqlState::WRONG_OBJECT_TYPE, message))
}

/// Checks what an action says of the storage of an index.
pub(crate) fn check_index(name: &str, action: &TableAction) -> Result<(), Report> {
    match action {
        TableAction::Options(options) => check_parameters(
            options,
            |name| OF_POLICIES.contains(&name) || OF_ENTRIES.contains(&name),
            |name| OF_INDEXES.contains(&name) || vector_index::is_parameter(name),
        ),
        TableAction::Storage { hint: StorageHint::Tablespace(name), .. } => check_tablespace(name),
        TableAction::Storage { hint: StorageHint::Statistics(target), .. } => {
            check_statistics(*target)
        }
        other => Err(unsupported_action(other, name, "indexes")),
    }
}

/// Checks a view's options. Two of them decide about access, so a misspelled one must not pass for
/// off.
pub(crate) fn check_view_options(options: &[(String, String)]) -> Result<(), Report> {
    options.iter().try_for_each(|(name, value)| match name.as_str() {
        "security_barrier" | "security_invoker" if parse_bool(value).is_none() => {
            Err(invalid(format!("invalid value for boolean option \"{name}\": {value}")))
        }
        "security_barrier" | "security_invoker" | CHECK_OPTION => Ok(()),
        _ => Err(unrecognized(name)),
    })
}

/// Checks the index that a table is to be clustered on.
pub(crate) fn check_cluster_index(
    state: &CatalogState,
    table: &Table,
    name: &Ident,
) -> Result<(), Report> {
    match index_of(state, table, name)? {
        Some(index) if index.predicate.is_some() => Err(Report::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot cluster on partial index \"{}\"", index.name),
        )),
        _ => Ok(()),
    }
}

/// A table's index by name; `None` for the key by which its rows are stored.
fn index_of(
    state: &CatalogState,
    table: &Table,
    name: &Ident,
) -> Result<Option<Arc<Index>>, Report> {
    let name = name.name.clone();
    if table
        .uniques
        .iter()
        .any(|unique| unique.name == name && unique.enforced_by == Enforcement::TableKey)
    {
        return Ok(None);
    }
    match state.schema(table.schema).and_then(|schema| state.index_named(&schema.name, &name)) {
        Some(index) if index.table == table.oid => Ok(Some(index)),
        Some(_) => Err(Report::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not an index for table \"{}\"", table.name),
        )),
        None => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("index \"{name}\" for table \"{}\" does not exist", table.name),
        )),
    }
}

fn check_column(hint: &StorageHint) -> Result<(), Report> {
    let is_among = |name: &Ident, known: &[&str]| {
        known.iter().any(|word| name.name.eq_ignore_ascii_case(word))
    };
    match hint {
        StorageHint::Statistics(target) => check_statistics(*target),
        StorageHint::Storage(kind)
            if !is_among(kind, &["plain", "external", "extended", "main"]) =>
        {
            Err(invalid(format!("invalid storage type \"{}\"", kind.name.clone())))
        }
        StorageHint::Compression(method) if !is_among(method, &["default", "pglz", "lz4"]) => {
            Err(invalid(format!("invalid compression method \"{}\"", method.name.clone())))
        }
        StorageHint::ColumnOptions(options) => {
            let mut names =
                options.iter().filter(|(_, value)| value.is_some()).map(|(name, _)| name);
            match names
                .find(|name| !["n_distinct", "n_distinct_inherited"].contains(&name.as_str()))
            {
                Some(name) => Err(unrecognized(name)),
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}

fn check_statistics(target: i64) -> Result<(), Report> {
    if target < -1 {
        Err(invalid(format!("statistics target {target} is too low")))
    } else {
        Ok(())
    }
}

fn check_tablespace(name: &Ident) -> Result<(), Report> {
    match name.name.clone().as_str() {
        "pg_default" => Ok(()),
        "pg_global" => {
            Err(invalid("only shared relations can be placed in pg_global tablespace".to_owned()))
        }
        other => Err(Report::new(
            SqlState::UNDEFINED_OBJECT,
            format!("tablespace \"{other}\" does not exist"),
        )),
    }
}

/// Checks SET ( … ) and RESET ( … ); the latter has no values, and takes any name.
/// Those that `has_effect` names are checked where they take it.
fn check_parameters(
    options: &[(String, Option<String>)],
    has_effect: impl Fn(&str) -> bool,
    is_known: impl Fn(&str) -> bool,
) -> Result<(), Report> {
    for (name, value) in options {
        if has_effect(name) && (value.is_some() || OF_POLICIES.contains(&name.as_str())) {
            continue;
        }
        if PLACEMENT.contains(&name.as_str()) {
            return Err(Report::unsupported(format!("changing the parameter \"{name}\"")));
        }
        let Some(value) = value else { continue };
        if !is_known(name) {
            return Err(unrecognized(name));
        }
        if name == "fillfactor" {
            let percent: i64 = value.parse().map_err(|_| {
                invalid(format!("invalid value for integer option \"{name}\": {value}"))
            })?;
            if !(10..=100).contains(&percent) {
                let report = invalid(format!("value {value} out of bounds for option \"{name}\""));
                return Err(report.with_detail("Valid values are between \"10\" and \"100\"."));
            }
        }
    }
    Ok(())
}

fn unrecognized(name: &str) -> Report {
    invalid(format!("unrecognized parameter \"{name}\""))
}

fn invalid(message: String) -> Report {
    Report::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
