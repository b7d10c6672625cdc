//! The functions of the schema `partita` that make, approve, cancel, undo and await plans.

mod layouts;
mod pins;

use std::sync::Arc;

use catalog::objects::rebalancing::{PlanId, PlanState};
use catalog::objects::{PartitionMap, Table};
use catalog::partition_value;
use catalog::rebalance::planning;
use catalog::state::CatalogState;
use common::datum::Datum;
use common::error::Report;
use common::ids::{Oid, PartitionId, WorkerId};
use common::sqlstate::SqlState;
use schema::built_in::objects;
use txn::coordinator::Coordinator;

use crate::context::SystemContext;

/// Calls one of them by its name without the schema. Like `setval`, they take effect at once,
/// whatever becomes of the transaction.
pub(crate) async fn call(
    system: &SystemContext,
    coordinator: &Coordinator,
    name: &str,
    args: &[Datum],
) -> Result<Datum, Report> {
    if name != "wait_plan" && !system.catalog.is_superuser(system.settings.role) {
        return Err(Report::new(
            SqlState::INSUFFICIENT_PRIVILEGE,
            "must be superuser to move partitions",
        ));
    }
    let partition = |at| number(args, at, "partition").map(PartitionId);
    let worker = |at| number(args, at, "worker").map(WorkerId);
    let plan = || number(args, 0, "plan").map(PlanId);
    match name {
        "approve_plan" => return coordinator.approve_plan(plan()?).await.map(|()| Datum::Null),
        "cancel_plan" => return coordinator.cancel_plan(plan()?).await.map(|()| Datum::Null),
        "wait_plan" => return coordinator.wait_plan(plan()?).await.map(|()| Datum::Null),
        _ => {}
    }
    let (state, directory) = (coordinator.state_for_plans().await?, coordinator.directory.as_ref());
    let (mut more, mut is_awaited) = (None, matches!(name, "split_partition" | "merge_partitions"));
    let draft = match name {
        "move_partition" => {
            planning::move_partition(&state, directory, partition(0)?, worker(1)?).await
        }
        "split_partition" => planning::split_partition(&state, directory, partition(0)?).await,
        "merge_partitions" => {
            planning::merge_partitions(&state, directory, partition(0)?, partition(1)?).await
        }
        "drain_worker" => planning::drain(&state, directory, worker(0)?).await,
        "plan_rebalance" => planning::rebalance(&state, directory).await,
        "plan_layout" => layouts::propose(system, coordinator, &state).await,
        "undo_plan" => coordinator.inverse_of(plan()?).await,
        _ if name.starts_with("place_") || name.ends_with("_key") => {
            is_awaited = true;
            let pinned = pins::plan(system, coordinator, &state, name, args).await;
            pinned.map(|(draft, change)| {
                more = change;
                draft
            })
        }
        _ => Err(Report::unsupported(format!("function partita.{name}()"))),
    };
    // The statement must not be run again from here on.
    let draft = draft.map_err(|error| error.with(|error| error.retryable = false))?;
    system.connected.iter().for_each(|session| session.effects.note());
    let as_state = if name.starts_with("plan_") { PlanState::Proposed } else { PlanState::Running };
    let more = |state: &CatalogState| match name {
        "plan_layout" => layouts::supersede(state, system.catalog.own_database()),
        _ => Ok(Vec::from_iter(more.clone())),
    };
    let id = coordinator.submit_plan_with(&draft, as_state, more).await?;
    system.notices.lock().extend(pins::clock_notice(&state, name, args));
    // A transaction that holds something may be the one that the plan waits for.
    if is_awaited && !system.has_locked {
        coordinator.wait_plan(id).await?;
    }
    Ok(Datum::Int8(i64::try_from(id.0).unwrap_or(i64::MAX)))
}

/// An argument that names an object by its number.
pub(crate) fn number<T: TryFrom<i64>>(args: &[Datum], at: usize, what: &str) -> Result<T, Report> {
    let Some(Datum::Int8(number)) = args.get(at) else {
        return Err(Report::new(
            SqlState::NULL_VALUE_NOT_ALLOWED,
            format!("{what} must not be null"),
        ));
    };
    T::try_from(*number).map_err(|_| {
        Report::new(SqlState::UNDEFINED_OBJECT, format!("{what} {number} does not exist"))
    })
}

/// The error for an object that is not of a kind, such as "a table".
pub(crate) fn wrong_kind(state: &CatalogState, oid: Oid, kind: &str) -> Report {
    match objects::by_oid(state, oid) {
        Some((name, _)) => {
            Report::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{name}\" is not {kind}"))
        }
        None => Report::new(
            SqlState::UNDEFINED_TABLE,
            format!("relation with OID {oid} does not exist"),
        ),
    }
}

/// A table that has rows of its own, with its map.
pub(crate) fn stored_table(
    state: &CatalogState,
    oid: Oid,
) -> Result<(Arc<Table>, Arc<PartitionMap>), Report> {
    let table = state.table(oid).ok_or_else(|| wrong_kind(state, oid, "a table"))?;
    let map = state.partition_map(table.storage).filter(|_| !table.is_declaratively_partitioned());
    let no_map = || {
        wrong_kind(state, oid, "a table with rows of its own")
            .with_hint("Name one of its partitions.")
    };
    Ok((table, map.ok_or_else(no_map)?))
}

/// The beginning of the keys with a value of the table's partition columns, which is to be `used`.
pub(crate) fn tenant_prefix(
    system: &SystemContext,
    table: &Table,
    key: &str,
    used: &str,
) -> Result<Vec<u8>, Report> {
    let partitioning = &table.partitioning;
    let encoded = partition_value::parse(partitioning, key, &system.settings.format)?;
    if partitioning.key.decode(&encoded).0.len() > partitioning.columns.len() {
        let message = format!("a {used} key has a value for each partition column, and no more");
        return Err(Report::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(encoded)
}
