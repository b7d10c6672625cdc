//! A step of a layout plan: a table gets a key, partitions and a scope for each index, all in one
//! copy through a [mirror].

use catalog::objects::layouts::{IndexLayout, KeyLayout, TableLayout};
use catalog::objects::{
    Index, IndexScope, Partition, PartitionMap, PartitionMethod, Partitioning, Table,
};
use catalog::state::CatalogState;
use catalog::state::changes::Change;
use common::error::Report;
use common::ids::{Oid, RelationId, ShardId};
use common::sqlstate::SqlState;
use executor::result::StatementResult;
use executor::session::SessionState;
use futures::future::BoxFuture;
use partition::key::KeySchema;
use rpc::worker_api::LockMode;
use schema::storage_parameters::{
    IndexShape, OF_INDEXES, OF_TABLES, Parameter, SWITCHES, colocation,
};

use super::{colocated, global_indexes, key_columns, refuse_declarative, rewrite_to};
use crate::change::proposal::redefine;
use crate::change::table_locks::locked_in;
use crate::change::transaction::end_alone;
use crate::definition::table_builder::key_schema;
use crate::lookup::context::DdlContext;
use crate::table::mirror;

/// Gives a table a layout, in a session that has no transaction. Nothing is copied if it has that
/// layout already, or is gone.
pub fn rearrange<'a>(
    session: &'a mut SessionState,
    oid: Oid,
    to: &'a TableLayout,
) -> BoxFuture<'a, Result<(), Report>> {
    Box::pin(async move {
        let is_alone = session.open_block(true);
        let done = match locked_in(session, oid, LockMode::ShareUpdateExclusive).await {
            Ok(Some(table)) => Box::pin(rearrange_locked(session, &table, to)).await,
            locked => locked.map(drop),
        };
        end_alone(session, is_alone, done.map(|()| StatementResult::Empty)).await.map(drop)
    })
}

async fn rearrange_locked(
    session: &mut SessionState,
    old: &Table,
    to: &TableLayout,
) -> Result<(), Report> {
    refuse_declarative(old)?;
    let context = DdlContext::of(session);
    let state = &context.state;
    let mut table = Table { partitioning: partitioning(old, &to.rows)?, ..old.clone() };
    table.options = replaced(&old.options, &to.options, &[&OF_TABLES[..], &SWITCHES].concat());
    let partner = to.colocated_with.and_then(|partner| state.table(partner));
    // A link to a table that leads back here would be a cycle.
    table.colocated_with =
        partner.as_ref().map(|it| colocation::root(state, it)).filter(|root| *root != old.oid);
    let shared = partner
        .filter(|partner| partner.partitioning.key.hash_buckets == to.rows.buckets)
        .and_then(|partner| colocated(&context, old, &partner, &table.partitioning).ok());
    if has_entries_of(state, old, to, shared.as_ref()) {
        return redefine(session, old.oid, |now, _| {
            (now.options, now.colocated_with) = (table.options.clone(), table.colocated_with);
            now.partitioning.policy = to.rows.policy;
            Ok(Vec::new())
        })
        .await;
    }
    let template = shared.map_or_else(|| map_of(state, old.storage, &to.rows), Ok)?;
    let mut changes = global_indexes(session, &context, old, &mut table, &template).await?;
    let so_far = state.apply(&changes, state.made_at())?;
    for wanted in &to.indexes {
        if let Some(index) = so_far.index(wanted.oid) {
            changes.extend(rescoped(state, (&table, &template), &index, wanted)?);
        }
    }
    let caller = session.connected.pid;
    mirror::repartition(session, &changes, rewrite_to(table), &template, caller).await
}

/// `own`, with the parameters of these names as `wanted` has them.
fn replaced(own: &[Parameter], wanted: &[Parameter], names: &[&str]) -> Vec<Parameter> {
    let is_named = |(name, _): &&Parameter| names.contains(&name.as_str());
    own.iter().filter(|it| !is_named(it)).chain(wanted.iter().filter(is_named)).cloned().collect()
}

fn hashed_columns(layout: &KeyLayout) -> usize {
    if layout.method == PartitionMethod::Hash { layout.columns.len() } else { 0 }
}

fn partitioning(table: &Table, layout: &KeyLayout) -> Result<Partitioning, Report> {
    if layout.columns.iter().any(|attnum| table.column(*attnum).is_none_or(|it| it.dropped)) {
        let message = format!("table \"{}\" has lost a column of its planned key", table.name);
        return Err(Report::new(SqlState::UNDEFINED_COLUMN, message));
    }
    let key_columns = key_columns(table, &layout.columns);
    Ok(Partitioning {
        method: layout.method.clone(),
        policy: layout.policy,
        columns: layout.columns.clone(),
        key: key_schema(&table.columns, &key_columns, hashed_columns(layout), layout.buckets)?,
        key_columns,
    })
}

/// Whether the rows and the index entries are where a layout wants them. `shared` is the map of the
/// table that it is to be co-located with.
fn has_entries_of(
    state: &CatalogState,
    table: &Table,
    to: &TableLayout,
    shared: Option<&PartitionMap>,
) -> bool {
    let Some(now) = state.layout_of(table) else { return false };
    let has_partitions = shared.map_or_else(
        || now.rows.is_like(&to.rows),
        |map| {
            let own = now.rows.partitions.iter().map(|(lower, group, _)| (lower, *group));
            own.eq(map.partitions.iter().map(|it| (&it.lower, it.group)))
        },
    );
    let has_scope = |wanted: &IndexLayout| {
        let own = now.indexes.iter().find(|index| index.oid == wanted.oid);
        own.is_none_or(|own| match (&own.global, &wanted.global) {
            (Some((own, _)), Some((wanted, _))) => own.has_key_of(wanted),
            (own, wanted) => own.is_none() && wanted.is_none(),
        })
    };
    now.rows.has_key_of(&to.rows) && has_partitions && to.indexes.iter().all(has_scope)
}

/// A map with those bounds and groups. Others stand in for the groups that take no partitions now.
fn map_of(
    state: &CatalogState,
    relation: RelationId,
    layout: &KeyLayout,
) -> Result<PartitionMap, Report> {
    let lowers: Vec<_> = layout.partitions.iter().map(|(lower, ..)| lower.clone()).collect();
    let mut map = catalog::placement::place(state, None, relation, &lowers, 0)?;
    for (at, (own, (_, id, by_policy))) in
        (0..).zip(map.partitions.iter_mut().zip(&layout.partitions))
    {
        let is_open = |home| state.homes().iter().any(|(worker, _)| *worker == home);
        let group = state.group(*id).filter(|it| !it.is_closed && it.home().is_some_and(is_open));
        let (group, shard) =
            group.map_or((own.group, own.shard), |it| (it.id, ShardId(at % it.shards.max(1))));
        *own = Partition { group, shard, is_split_by_policy: *by_policy, ..own.clone() };
    }
    Ok(map)
}

/// The changes that give an index of `table` a scope, as far as it can have it.
fn rescoped(
    state: &CatalogState,
    (table, map): (&Table, &PartitionMap),
    index: &Index,
    wanted: &IndexLayout,
) -> Result<Vec<Change>, Report> {
    let options = replaced(&index.options, &wanted.options, &OF_INDEXES);
    let Some((layout, maintenance)) = &wanted.global else {
        let (unique, has_entries) = (table.has_key_in(index), index.has_entries());
        let shape = IndexShape { columns: &index.columns, unique, has_entries };
        let may = shape.can_be_local(table, Some(map));
        let local = || Index { scope: IndexScope::Local, options, ..index.clone() };
        return Ok(Vec::from_iter(may.then(local).map(Change::AlterIndex)));
    };
    let (hash_columns, hash_buckets) = (hashed_columns(layout), layout.buckets);
    let partitioning = Partitioning {
        method: layout.method.clone(),
        policy: layout.policy,
        columns: layout.columns.clone(),
        key_columns: index.columns.iter().map(|column| column.attnum).collect(),
        key: KeySchema { hash_columns, hash_buckets, ..index.key.clone() },
    };
    let scope = IndexScope::Global { partitioning, maintenance: *maintenance };
    Ok(vec![
        Change::AlterIndex(Index { scope, options, ..index.clone() }),
        Change::PutPartitionMap(map_of(state, index.storage, layout)?),
    ])
}
