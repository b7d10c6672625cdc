//! Carries out the steps of plans that hash a table. The catalog's leader runs all other steps, but
//! this one changes a table's key, which takes a session.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::rebalancing::{Action, Plan, PlanId, PlanState};
use catalog::state::CatalogState;
use common::error::Report;
use common::ids::RelationId;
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
#[derive(PartialEq)]
struct Due {
    plan: PlanId,
    relation: RelationId,
    partitions: u32,
}

fn due(state: &CatalogState, plan: &Plan) -> Option<Due> {
    let step = state.steps(plan.id).get(plan.steps_done)?;
    let Action::Hash { relation, partitions, .. } = step.action else { return None };
    (plan.state == PlanState::Running).then_some(Due { plan: plan.id, relation, partitions })
}

/// Runs such steps one at a time, if that is this coordinator's job, until `stop`.
pub(crate) async fn follow_plans(dispatcher: Arc<Dispatcher>, stop: CancellationToken) {
    let coordinator = &dispatcher.coordinator;
    let mut versions = coordinator.cache.subscribe();
    let following = async {
        let mut failing: Option<(PlanId, Instant)> = None;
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
                tracing::warn!(plan = %step.plan, %error, "a table could not be hashed");
                let since = failing.filter(|(plan, _)| *plan == step.plan);
                let (_, since) = failing.insert(since.unwrap_or((step.plan, Instant::now())));
                if (!is_transient(&error) || since.elapsed() > FAILURE_LIMIT)
                    && let Err(error) =
                        coordinator.fail_plan(step.plan, error.into_fields().message).await
                {
                    tracing::warn!(plan = %step.plan, %error, "a plan could not be ended");
                }
            }
            drop(state);
            tokio::time::sleep(PAUSE).await;
        }
    };
    stop.run_until_cancelled(following).await;
}

/// Returns early if the plan is cancelled.
async fn run(dispatcher: &Arc<Dispatcher>, state: &CatalogState, step: &Due) -> Result<(), Report> {
    let cache = &dispatcher.coordinator.cache;
    let Some(table) = state.table_of_storage(step.relation) else { return Ok(()) };
    // The mirror of an earlier attempt goes by itself.
    if table.mirroring.is_some() {
        let message = format!("the partitioning of table \"{}\" is being changed", table.name);
        return Err(Report::new(SqlState::OBJECT_IN_USE, message));
    }
    let database = state.schema(table.schema).and_then(|schema| state.database(schema.database));
    let Some(database) = database else { return Ok(()) };
    let (own, mut session) =
        OwnSession::open(dispatcher, &database.name, "partita hashing").await?;
    let is_cancelled = |_: &_| {
        cache.current().plan(step.plan).is_some_and(|plan| plan.state == PlanState::Cancelled)
    };
    let mut versions = cache.subscribe();
    tokio::select! {
        done = own.run(Box::pin(ddl::hash_table(&mut session, &table, step.partitions))) => done,
        () = async { drop(versions.wait_for(is_cancelled).await) } => Ok(()),
    }
}
