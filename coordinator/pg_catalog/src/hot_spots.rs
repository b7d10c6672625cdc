//! The functions of the schema `partita` for salts, read replicas, routing and the check of an
//! index.

use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::privileges::Members;
use catalog::objects::{IndexScope, PartitionMap, Partitioning, Table};
use catalog::partition_value;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, PartitionId, WorkerId};
use common::sqlstate::SqlState;
use executor::hosts::SaltChange;
use partition::bounds::Bounds;
use partition::hash::HASH_PREFIX_LEN;
use partition::routing_map::RoutingMap;
use schema::privileges::{may_see_bounds, may_see_keys};
use txn::coordinator::Coordinator;
use txn::maintenance::index_check::Pace;

use crate::context::SystemContext;
use crate::rebalancing::{number, stored_table, tenant_prefix, wrong_kind};

/// Calls one of them by its name without the schema; `None` for another name.
pub(crate) async fn call(
    system: &SystemContext,
    coordinator: &Coordinator,
    name: &str,
    args: &[Datum],
) -> Option<Result<Datum, Report>> {
    let void = |done: Result<(), Report>| done.map(|()| Datum::Null);
    Some(match (name, args) {
        ("salt_key", [Datum::Oid(table), Datum::Text(key), Datum::Int4(count)]) => {
            void(salt(system, Oid(*table), key, Some(*count)).await)
        }
        ("unsalt_key", [Datum::Oid(table), Datum::Text(key)]) => {
            void(salt(system, Oid(*table), key, None).await)
        }
        ("add_read_replica" | "drop_read_replica", _) => {
            void(read_replica(system, coordinator, args, name == "add_read_replica").await)
        }
        ("route", [Datum::Oid(table), Datum::Text(key)]) => {
            route(system, coordinator, Oid(*table), key).await
        }
        ("routing_map", [Datum::Oid(table)]) => routing_map(system, coordinator, Oid(*table)).await,
        _ => return None,
    })
}

/// The part of a bound that holds no value of a row: its hash, if it has one.
pub(crate) fn without_values(partitioning: &Partitioning, bound: &Bytes) -> Bytes {
    let hash = if partitioning.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 };
    bound.slice(..hash.min(bound.len()))
}

fn must_own(system: &SystemContext, table: &Table) -> Result<(), Report> {
    if system.catalog.has_privileges_of(system.settings.role, system.catalog.owner(table.oid)) {
        return Ok(());
    }
    Err(Report::new(
        SqlState::INSUFFICIENT_PRIVILEGE,
        format!("must be owner of table {}", table.name),
    ))
}

async fn salt(
    system: &SystemContext,
    oid: Oid,
    key: &str,
    partitions: Option<i32>,
) -> Result<(), Report> {
    let (table, _) = stored_table(&system.catalog, oid)?;
    must_own(system, &table)?;
    if system.read_only {
        return Err(executor::read_only::refused("a change of a salt"));
    }
    if system.has_locked || system.has_schema_changes {
        let message = "a key cannot be salted or unsalted in a transaction that has written or \
                       locked something";
        return Err(Report::new(SqlState::ACTIVE_SQL_TRANSACTION, message));
    }
    let partitioning = &table.partitioning;
    let encoded = tenant_prefix(system, &table, key, "salted")?;
    let value = Bytes::from(encoded)
        .slice(if partitioning.key.hash_columns > 0 { HASH_PREFIX_LEN } else { 0 }..);
    let (session, runner) = system
        .connected
        .as_ref()
        .zip(system.statements.clone())
        .ok_or_else(|| Report::unsupported("salting here"))?;
    session.effects.note();
    let change = SaltChange {
        database: session.database.clone(),
        table: oid,
        key: partitioning.key.columns.clone(),
        value,
        partitions,
        caller: Some(session.pid),
    };
    runner.salt(change).await.map_err(|error| error.with(|error| error.retryable = false))
}

async fn read_replica(
    system: &SystemContext,
    coordinator: &Coordinator,
    args: &[Datum],
    is_wanted: bool,
) -> Result<(), Report> {
    if !system.catalog.is_superuser(system.settings.role) {
        return Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "must be superuser to add or drop a read replica",
        ));
    }
    system.connected.iter().for_each(|session| session.effects.note());
    coordinator
        .set_read_replica(
            PartitionId(number(args, 0, "partition")?),
            WorkerId(number(args, 1, "worker")?),
            is_wanted,
        )
        .await
}

/// For each partition, where its leader serves clients.
async fn addresses(coordinator: &Coordinator, map: &PartitionMap) -> Vec<Option<String>> {
    let survey = coordinator.survey().await;
    let address = |group| {
        Some(survey.state.worker(survey.worker_of(group)?)?.sql_address.clone())
            .filter(|address| !address.is_empty())
    };
    map.partitions.iter().map(|partition| address(partition.group)).collect()
}

/// A table's routing map, without the keys that the role may not see. If that leaves no bound of
/// several partitions, it has no addresses.
async fn shown_map(
    system: &SystemContext,
    coordinator: &Coordinator,
    table: &Table,
    map: &PartitionMap,
) -> RoutingMap {
    let (state, role, partitioning) = (&system.catalog, system.settings.role, &table.partitioning);
    let mut key = partitioning.key.clone();
    key.salts.retain(|_| may_see_keys(state, role, table.oid));
    let mut routes: Vec<(Bytes, Option<String>)> = Vec::new();
    let is_shown = may_see_bounds(state, role, table);
    for (address, partition) in addresses(coordinator, map).await.into_iter().zip(&map.partitions) {
        let lower = &partition.lower;
        routes.push((
            if is_shown { lower.clone() } else { without_values(partitioning, lower) },
            address,
        ));
    }
    routes.dedup_by(|(one, _), (other, _)| one == other);
    let (lowers, mut addresses): (Vec<_>, Vec<_>) = routes.into_iter().unzip();
    if lowers.len() == 1 && map.partitions.len() > 1 {
        addresses.clear();
    }
    RoutingMap { key, columns: partitioning.columns.len(), lowers, addresses }
}

/// Where no node is better than another, the answer is the one that was asked.
async fn route(
    system: &SystemContext,
    coordinator: &Coordinator,
    oid: Oid,
    key: &str,
) -> Result<Datum, Report> {
    let (table, map) = stored_table(&system.catalog, oid)?;
    // By the whole map, a search over keys would find the split points.
    let shown = shown_map(system, coordinator, &table, &map).await;
    let partitioning = Partitioning { key: shown.key, ..table.partitioning.clone() };
    let key = partition_value::parse(&partitioning, key, &system.settings.format)?;
    let position = Bounds::new(shown.lowers).route(&key);
    let own = || system.connected.as_ref().map(|session| session.server_address.clone());
    Ok(shown
        .addresses
        .get(position)
        .cloned()
        .flatten()
        .or_else(own)
        .map_or(Datum::Null, Datum::Text))
}

async fn routing_map(
    system: &SystemContext,
    coordinator: &Coordinator,
    oid: Oid,
) -> Result<Datum, Report> {
    let (table, map) = stored_table(&system.catalog, oid)?;
    let routing = shown_map(system, coordinator, &table, &map).await;
    rmp_serde::to_vec_named(&routing)
        .map(|bytes| Datum::Bytea(bytes.into()))
        .map_err(|error| Report::internal(error.to_string()))
}

/// The rows of `partita.verify_index` as a flat list of values.
pub(crate) fn verify_index(system: &SystemContext, oid: Oid) -> Result<Datum, Report> {
    let state = &system.catalog;
    let Some((index, table)) =
        state.index(oid).and_then(|index| Some((Arc::clone(&index), state.table(index.table)?)))
    else {
        // The key by which the rows are stored has no entries.
        let keyed = state.tables().find(|table| table.uniques.iter().any(|key| key.oid == oid));
        return must_own(system, keyed.ok_or_else(|| wrong_kind(state, oid, "an index"))?)
            .map(|()| Datum::Array(Default::default()));
    };
    must_own(system, &table)?;
    let coordinator =
        system.coordinator.as_ref().ok_or_else(|| Report::unsupported("checking an index here"))?;
    let ended = system
        .connected
        .as_ref()
        .map(|session| Arc::clone(&session.statement.lock()))
        .unwrap_or_default();
    let checked =
        async { ended.unless_raised(coordinator.check_index(oid, Pace::AtOnce)).await.transpose() };
    let cancelled =
        || Report::new(SqlState::QUERY_CANCELED, "canceling statement due to user request");
    let findings = txn::sequences::wait(checked)?.ok_or_else(cancelled)?;
    let entry_key = if let IndexScope::Global { partitioning, .. } = &index.scope {
        &partitioning.key
    } else {
        &index.key
    };
    let is_shown = may_see_keys(state, system.settings.role, table.oid);
    let shown = |schema, key: &[u8]| {
        if is_shown {
            Datum::Text(partition_value::show_key(schema, key, &system.settings.format))
        } else {
            Datum::Null
        }
    };
    let rows = findings.faults.iter().flat_map(|fault| {
        let problem = Datum::Text(if fault.is_surplus { "surplus" } else { "missing" }.to_owned());
        [problem, shown(entry_key, &fault.entry), shown(&table.partitioning.key, &fault.row)]
    });
    Ok(Datum::Array(rows.collect()))
}
