//! The actions of ALTER TABLE and ALTER INDEX that tell PostgreSQL how to store a relation. They
//! have no effect, and are recorded for the catalog and for dumps.

use catalog::objects::storage_hints::{ColumnHints, ReplicaIdentity};
use catalog::objects::{EXPIRE_AT, Index, Table};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use executor::session::SessionState;
use schema::built_in::objects::indexes_of;
use schema::storage_parameters::{MAINTENANCE, OF_JOBS, Parameter};
use syntax::ast::{Ident, ObjectName};
use syntax::table::action::{StorageHint, TableAction};

use crate::change::proposal::{propose_now, redefine};
use crate::change::table_locks::locked;
use crate::definition::ignored_options::{check_table, is_of_indexes, is_of_tables};
use crate::definition::{expiry, vector_index};
use crate::lookup::context::DdlContext;
use crate::table::repartition::Options;

/// PostgreSQL lowers a larger statistics target to this.
const STATISTICS_MAX: i32 = 10_000;

/// Checks and records a [`TableAction::Options`] or a [`TableAction::Storage`].
pub(super) async fn alter(
    session: &SessionState,
    oid: Oid,
    action: &TableAction,
) -> Result<(), Report> {
    let state = session.state();
    let Some(old) = state.table(oid) else { return Ok(()) };
    check_table(&state, &old, action)?;
    let mut new = Table::clone(&old);
    record(&DdlContext::of(session), &mut new, action)?;
    if (&new.options, &new.hints) == (&old.options, &old.hints) {
        return Ok(());
    }
    redefine(session, oid, |table, context| record(context, table, action).map(|()| Vec::new()))
        .await
}

/// Records PostgreSQL's own among the checked parameters of an index.
pub(crate) async fn alter_index(
    session: &mut SessionState,
    name: &ObjectName,
    options: &Options,
) -> Result<(), Report> {
    let has_any = options.iter().any(|(name, _)| is_of_indexes(name));
    let Some(found) = DdlContext::of(session).index(name)?.filter(|_| has_any) else {
        return Ok(());
    };
    locked(session, found.table).await?;
    let Some(index) = session.state().index(found.oid) else { return Ok(()) };
    let mut index = Index::clone(&index);
    set(&mut index.options, options, is_of_indexes);
    vector_index::check_parameters(&index)?;
    propose_now(session, &[Change::AlterIndex(index)]).await
}

/// Checks the parameter `maintenance`, which only a materialized view has.
pub(super) fn check_maintenance(table: &mut Table) -> Result<(), Report> {
    let is_view = table.materialized.is_some();
    let Some((_, given)) = table.options.iter_mut().find(|(name, _)| name == MAINTENANCE) else {
        return Ok(());
    };
    let invalid = |message| Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    given.make_ascii_lowercase();
    match given.as_str() {
        _ if !is_view => invalid(format!("unrecognized parameter \"{MAINTENANCE}\"")),
        "async" => Ok(()),
        "sync" => Err(Report::unsupported("a materialized view with maintenance = sync")),
        other => invalid(format!("invalid value for option \"{MAINTENANCE}\": {other}")),
    }
}

fn record(context: &DdlContext, table: &mut Table, action: &TableAction) -> Result<(), Report> {
    record_hints(&context.state, table, action);
    if let TableAction::Options(options) = action {
        set(&mut table.options, options, |name| OF_JOBS.contains(&name));
        if options.iter().any(|(name, _)| name == EXPIRE_AT) {
            expiry::settle(context, table)?;
        }
        check_maintenance(table)?;
    }
    if table.hints.is_unlogged && !table.published.is_empty() {
        let message = format!(
            "cannot change table \"{}\" to unlogged because it is part of a publication",
            table.name
        );
        return Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_detail("Unlogged relations cannot be replicated."));
    }
    Ok(())
}

fn record_hints(state: &CatalogState, table: &mut Table, action: &TableAction) {
    match action {
        TableAction::Options(options) => set(&mut table.options, options, is_of_tables),
        TableAction::Storage { column: Some(name), hint, .. } => {
            if let Some(attnum) = table.column_named(&name.name).map(|column| column.attnum) {
                of_column(table.hints.column_mut(attnum), hint);
            }
        }
        TableAction::Storage { hint, .. } => of_table(state, table, hint),
        _ => {}
    }
}

fn of_table(state: &CatalogState, table: &mut Table, hint: &StorageHint) {
    let index = |table: &Table, name: &Ident| {
        indexes_of(state, table)
            .find(|index| index.name == name.name.clone())
            .map(|index| index.oid)
    };
    match hint {
        StorageHint::Unlogged(is_unlogged) if !table.is_declaratively_partitioned() => {
            table.hints.is_unlogged = *is_unlogged
        }
        StorageHint::WithoutCluster => table.hints.clustered_on = None,
        StorageHint::ClusterOn(name) => table.hints.clustered_on = index(table, name),
        StorageHint::ReplicaIdentity(name) => {
            table.hints.replica_identity =
                index(table, name).map(ReplicaIdentity::Index).unwrap_or_default();
        }
        StorageHint::ReplicaColumns(word) => {
            table.hints.replica_identity = match word {
                'f' => ReplicaIdentity::Full,
                'n' => ReplicaIdentity::Nothing,
                _ => ReplicaIdentity::Default,
            };
        }
        _ => {}
    }
}

fn of_column(hints: &mut ColumnHints, hint: &StorageHint) {
    let code = |name: &Ident| match name.name.to_ascii_lowercase().as_str() {
        "default" => None,
        "extended" => Some('x'),
        other => other.chars().next(),
    };
    match hint {
        StorageHint::Statistics(target) => {
            hints.statistics = Some(i32::try_from(*target).unwrap_or(i32::MAX).min(STATISTICS_MAX))
        }
        StorageHint::Storage(kind) => hints.storage = code(kind),
        StorageHint::Compression(method) => hints.compression = code(method),
        StorageHint::ColumnOptions(options) => set(&mut hints.options, options, |_| true),
        _ => {}
    }
}

/// Sets or resets some of the options. One that is set again moves to the end.
fn set(stored: &mut Vec<Parameter>, options: &Options, is_wanted: fn(&str) -> bool) {
    for (name, value) in options {
        if is_wanted(name) {
            stored.retain(|(known, _)| known != name);
            stored.extend(value.clone().map(|value| (name.clone(), value)));
        }
    }
}
