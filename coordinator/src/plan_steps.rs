//! Carries out the steps of plans that hash a table or give it another layout. The catalog's leader
//! runs all other steps, but these change a table's key, which takes a session.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::rebalancing::{Action, Plan, PlanId, PlanState};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::Oid;
use common::sqlstate::SqlState;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::dispatcher::Dispatcher;
use crate::own_session::{OwnSession, is_transient};

/// Before a step is looked at again.
const PAUSE: Duration = Duration::from_secs(1);
/// A plan fails when its step has met nothing but errors for this long.
const FAILURE_LIMIT: Duration = Duration::from_secs(300);

/// A step that is due.
struct Due {
    plan: PlanId,
    position: usize,
    table: Oid,
    action: Action,
}

fn due(state: &CatalogState, plan: &Plan) -> Option<Due> {
    let step = state.steps(plan.id).get(plan.steps_done);
    let action = &step.filter(|_| plan.state == PlanState::Running)?.action;
    let table = match action {
        Action::Hash { table, .. } => *table,
        Action::Rearrange(change) => change.table,
        _ => return None,
    };
    Some(Due { plan: plan.id, position: plan.steps_done, table, action: action.clone() })
}

/// Runs such steps one at a time, if that is this coordinator's job, until `stop`.
pub(crate) async fn follow_plans(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let coordinator = &dispatcher.coordinator;
    let mut versions = coordinator.cache.subscribe();
    let following = async {
        let mut failing: Option<((PlanId, usize), Instant)> = None;
        loop {
            let state = coordinator.state();
            let Some(step) = state.plans().find_map(|plan| due(&state, plan)) else {
                drop(state);
                match versions.changed().await {
                    Ok(()) => continue,
                    Err(_) => return,
                }
            };
            if coordinator.is_caretaker()
                && let Err(error) = Box::pin(run(&dispatcher, &state, &step)).await
            {
                tracing::warn!(plan = %step.plan, %error, "the key of a table could not be changed");
                let own = (step.plan, step.position);
                let since = failing.filter(|(failed, _)| *failed == own);
                let (_, since) = failing.insert(since.unwrap_or((own, Instant::now())));
                if (!is_transient(&error) || since.elapsed() > FAILURE_LIMIT)
                    && let Err(error) =
                        coordinator.fail_plan(step.plan, error.into_fields().message).await
                {
                    tracing::warn!(plan = %step.plan, %error, "a plan could not be ended");
                }
            }
            drop(state);
            if coordinator.state().plan(step.plan).is_some_and(|it| it.steps_done == step.position)
            {
                tokio::time::sleep(PAUSE).await;
            }
        }
    };
    stop.run_until_cancelled(following).await;
}

/// Returns early if the plan is cancelled.
async fn run(dispatcher: &Arc<Dispatcher>, state: &CatalogState, step: &Due) -> Result<(), Report> {
    let coordinator = &dispatcher.coordinator;
    let is_cancelled = |_: &_| {
        let state = coordinator.cache.current();
        state.plan(step.plan).is_some_and(|plan| plan.state == PlanState::Cancelled)
    };
    let mut versions = coordinator.cache.subscribe();
    tokio::select! {
        done = Box::pin(change(dispatcher, state, step)) => done?,
        () = async { drop(versions.wait_for(is_cancelled).await) } => return Ok(()),
    }
    match step.action {
        // The catalog sees that by itself.
        Action::Hash { .. } => Ok(()),
        _ => coordinator.end_step(step.plan, step.position).await,
    }
}

async fn change(
    dispatcher: &Arc<Dispatcher>,
    state: &CatalogState,
    step: &Due,
) -> Result<(), Report> {
    let Some(table) = state.table(step.table) else { return Ok(()) };
    // The mirror of an earlier attempt goes by itself.
    if table.mirroring.is_some() {
        let message = format!("the partitioning of table \"{}\" is being changed", table.name);
        return Err(Report::new(SqlState::OBJECT_IN_USE, message));
    }
    let database = state.schema(table.schema).and_then(|schema| state.database(schema.database));
    let Some(database) = database else { return Ok(()) };
    let name =
        if let Action::Hash { .. } = step.action { "partita hashing" } else { "partita layout" };
    let (own, mut session) = OwnSession::open(dispatcher, &database.name, name).await?;
    match &step.action {
        Action::Hash { relation, partitions, .. } if *relation == table.storage => {
            own.run(ddl::hash_table(&mut session, &table, *partitions)).await
        }
        Action::Rearrange(change) => {
            own.run(ddl::rearrange(&mut session, table.oid, &change.to)).await
        }
        _ => Ok(()),
    }
}
