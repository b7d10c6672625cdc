//! The functions of the schema `partita` that make, approve, cancel and await plans.

use catalog::objects::rebalancing::{PlanId, PlanState};
use catalog::rebalance::planning;
use common::datum::Datum;
use common::error::Report;
use common::ids::{PartitionId, WorkerId};
use common::sqlstate::SqlState;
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
        _ => Err(Report::unsupported(format!("function partita.{name}()"))),
    };
    // The statement must not be run again from here on.
    let draft = draft.map_err(|error| error.with(|error| error.retryable = false))?;
    system.connected.iter().for_each(|session| session.effects.note());
    let id = coordinator
        .submit_plan(
            &draft,
            if name == "plan_rebalance" { PlanState::Proposed } else { PlanState::Running },
        )
        .await?;
    // A transaction that holds something may be the one that the plan waits for.
    if matches!(name, "split_partition" | "merge_partitions") && !system.has_locked {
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
