//! ALTER INDEX … SET of `scope`, `maintenance` and `partitions`: the index is
//! [rebuilt](super::reindex) in its new form.

use catalog::objects::{Index, IndexScope, IndexState};
use catalog::state::changes::Change;
use common::error::Report;
use executor::session::SessionState;
use rpc::worker_api::LockMode;
use schema::storage_parameters::{
    IndexShape, MAINTENANCE, OF_ENTRIES, OF_INDEXES, PARTITIONS, Parameter, SCOPE, shown, value,
};

use crate::change::ids::Ids;
use crate::change::object_locks::outdated;
use crate::change::proposal::propose_now;
use crate::change::table_locks::locked_as;
use crate::definition::index_builder::IndexDraft;
use crate::definition::storage_parameters::{index_partitions_max, index_placement};
use crate::definition::table_builder::TableBuilder;
use crate::index::reindex;
use crate::lookup::context::DdlContext;
use crate::table::repartition::{Options, parameters};

/// Whether setting these options may make the entries again.
pub(crate) fn changes_entries(options: &Options) -> bool {
    parameters(options).iter().any(|(name, _)| OF_ENTRIES.contains(&name.as_str()))
}

/// Sets them. Outside of a transaction block, writers go on.
pub(crate) async fn change(
    session: &mut SessionState,
    index: &Index,
    options: &Options,
) -> Result<(), Report> {
    let mode = if session.schema_changes.is_some() {
        LockMode::Share
    } else {
        LockMode::ShareUpdateExclusive
    };
    let table = locked_as(session, index.table, mode).await?;
    let context = DdlContext::of(session);
    let old = context.state.index(index.oid).filter(|now| now.name == index.name);
    let old = old.ok_or_else(outdated)?;
    refuse_unsupported(&table, &old)?;
    let given = parameters(options);
    let wanted = merged(shown::of_index(&context.state, &table, &old), &old, &given);
    let placement = index_placement(
        &table,
        context.state.partition_map(table.storage).as_deref(),
        IndexShape { columns: &old.columns, unique: table.has_key_in(&old), has_entries: true },
        None,
        &wanted,
    )?;
    let mut ids =
        Ids::take(session, 2 + index_partitions_max(&context.state, &table, None, &wanted)?)
            .await?;
    let draft = IndexDraft {
        name: old.name.clone(),
        columns: old.columns.clone(),
        include: Vec::new(),
        unique: old.unique,
        local: placement.local,
        maintenance: placement.maintenance,
        partitions: placement.partitions,
        clause: placement.clause.as_ref(),
        state: IndexState::Building,
        options: wanted.clone(),
        predicate: None,
        nulls_not_distinct: false,
        method: None,
        is_ordered: false,
    };
    let (Index { scope, .. }, map) =
        TableBuilder::of(&context, &table, &mut ids).index(&table, draft)?;
    let (scope, map) = match (&old.scope, scope) {
        (IndexScope::Global { partitioning, .. }, IndexScope::Global { maintenance, .. })
            if given.iter().all(|(name, _)| is_kind(name)) =>
        {
            (
                IndexScope::Global { partitioning: partitioning.clone(), maintenance },
                context.state.partition_map(old.storage).as_deref().cloned(),
            )
        }
        (_, scope) => (scope, map),
    };
    let new = Index { scope, options: wanted, ..Index::clone(&old) };
    if new.scope == old.scope && value(&given, PARTITIONS).is_none() {
        return propose_now(session, &[Change::AlterIndex(new)]).await;
    }
    reindex::rebuild(session, &table, (&new, map.as_ref()), "ALTER INDEX").await
}

fn refuse_unsupported(table: &catalog::objects::Table, old: &Index) -> Result<(), Report> {
    if table.is_declaratively_partitioned() {
        return Err(Report::unsupported(
            "changing an index of a table that has tables as its partitions",
        )
        .with_hint("Change their indexes."));
    }
    if old.calls_routines() {
        return Err(Report::unsupported(
            "changing the scope of an index that calls user-defined functions",
        ));
    }
    if !old.has_entries() {
        return Err(Report::unsupported(format!(
            "changing the scope of a {} index",
            old.method.as_deref().unwrap_or_default()
        )));
    }
    Ok(())
}

fn is_kind(name: &str) -> bool {
    name == SCOPE || name == MAINTENANCE
}

/// The parameters of an index after a SET. One that becomes local loses those that only a global
/// one has.
fn merged(mut parameters: Vec<Parameter>, old: &Index, given: &[Parameter]) -> Vec<Parameter> {
    let scope = value(given, SCOPE).unwrap_or(if old.scope == IndexScope::Local {
        "local"
    } else {
        "global"
    });
    let goes = |name: &str| {
        name == SCOPE
            || value(given, name).is_some()
            || (scope == "local" && OF_INDEXES.contains(&name))
    };
    parameters.retain(|(name, _)| !goes(name));
    parameters.push((SCOPE.to_owned(), scope.to_owned()));
    parameters.extend(given.iter().filter(|(name, _)| name != SCOPE).cloned());
    parameters
}
