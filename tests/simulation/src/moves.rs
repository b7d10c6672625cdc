//! An operator who moves, splits and merges partitions, and sometimes cancels that, while the
//! clients work and things go wrong. In a replicated cluster some moves go to new groups.
//!
//! In the end no plan may be left running, and no created group empty. What the moves do to rows
//! and indexes is for the other checks to find.

use std::sync::Arc;
use std::time::Duration;

use catalog::objects::rebalancing::{Action, PlanId, PlanState, Step};
use catalog::objects::{Group, Partition};
use catalog::rebalance::planning::{self, Draft};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::{GroupId, RelationId};
use coordinator::dispatcher::Dispatcher;
use tokio::task::JoinHandle;

use crate::cluster::Cluster;
use crate::network::Network;
use crate::random::{FaultProfile, RandomSource};

/// The relations that are moved, as far as they exist. The counters are read at fixed locations.
const RELATIONS: [&str; 7] =
    ["lists", "accounts", "owners", "owners_code", "parents", "children", "children_color"];
/// Keys of these are below.
const VALUES: u64 = 24;
/// Between two requests, at most.
const PAUSE_MS_MAX: u64 = 500;
/// No further plan is made while so many run.
const RUNNING_MAX: usize = 3;
/// How long the plans may take after the last fault.
const END_LIMIT: Duration = Duration::from_secs(120);

/// Starts the operator, in some seeds. It goes on until it is aborted.
pub(crate) fn start(cluster: &Arc<Cluster>, fault_profile: FaultProfile) -> Option<JoinHandle<()>> {
    let is_wanted = matches!(fault_profile, FaultProfile::Moves | FaultProfile::Streams)
        || (fault_profile == FaultProfile::Any && cluster.network.random.permille(300));
    if is_wanted {
        // The tables are far too small to go as table files otherwise.
        cluster.network.shrink_limits(|name| ["input of a file", "abandoned file"].contains(&name));
    }
    is_wanted.then(|| common::tasks::spawn("moves", operate(Arc::clone(cluster))))
}

async fn operate(cluster: Arc<Cluster>) {
    let random = &cluster.network.random;
    loop {
        if let Some((node, dispatcher)) = cluster.coordinator(*random.pick(&cluster.entrances())) {
            let cluster = Arc::clone(&cluster);
            Network::start(node, "operator", async move {
                let done = request(&cluster.network.random, &dispatcher).await;
                cluster.network.trace.note("moves", [0; 3], || format!("{done:?}"));
            });
        }
        tokio::time::sleep(random.millis(PAUSE_MS_MAX)).await;
    }
}

/// Makes or cancels one plan; `None` if that was refused, or its outcome is not known.
async fn request(
    random: &RandomSource,
    dispatcher: &Dispatcher,
) -> Option<(PlanId, Option<Draft>)> {
    let coordinator = &dispatcher.coordinator;
    let state = coordinator.state_for_plans().await.ok()?;
    let running = running(&state);
    if running.len() >= RUNNING_MAX {
        let plan = *random.pick(&running);
        return if random.permille(200) {
            coordinator.cancel_plan(plan).await.ok().map(|()| (plan, None))
        } else {
            None
        };
    }
    let is_moved = |relation: &RelationId| {
        state.partitioned(*relation).is_some_and(|(name, _)| RELATIONS.contains(&name))
    };
    let relations: Vec<RelationId> =
        state.partition_maps().map(|map| map.relation).filter(is_moved).collect();
    let relation = *random.pick(&relations);
    let (map, key) = (state.partition_map(relation)?, &state.partitioned(relation)?.1.key);
    let partition = random.pick(&map.partitions);
    let draft = match random.below(5) {
        0 => planning::split_at(
            &state,
            relation,
            vec![key.key(&[Datum::Int4(i32::try_from(random.below(VALUES)).ok()?)]).ok()?.into()],
        ),
        1 => planning::merge_at(&state, relation, vec![partition.lower.clone()]),
        2 if state.group(partition.group)?.is_replicated => {
            let homes = Some(state.homes()).filter(|homes| !homes.is_empty())?;
            let new = state.worker(random.pick(&homes).0)?.future_groups().next()?;
            planning::move_to_group(&state, partition.number(), new, 0).ok()?
        }
        // With four workers or more, some of these moves run at once.
        3 if state.homes().len() > 3 => {
            let homes = state.homes();
            let step = |partition: &Partition| {
                let (from, to) = (partition.group, random.pick(&homes).1);
                let action = Action::Move { relation, partition: partition.number(), from, to };
                Step { action, bytes: 0 }
            };
            let steps = map.partitions.iter().map(step).collect();
            Draft::of_layout("shuffle".to_owned(), steps, None)
        }
        _ => {
            let homes = Some(state.homes()).filter(|homes| !homes.is_empty())?;
            planning::move_partition(
                &state,
                coordinator.directory.as_ref(),
                partition.number(),
                random.pick(&homes).0,
            )
            .await
            .ok()?
        }
    };
    Some((coordinator.submit_plan(&draft, PlanState::Running).await.ok()?, Some(draft)))
}

fn running(state: &CatalogState) -> Vec<PlanId> {
    state.plans().filter(|plan| plan.state == PlanState::Running).map(|plan| plan.id).collect()
}

/// Stops the operator, and waits until all plans have ended. Moves onto the retired partitions of
/// an index wait for those to expire.
pub(crate) async fn end(cluster: &Cluster, operator: Option<JoinHandle<()>>) -> Result<(), String> {
    let Some(operator) = operator else { return Ok(()) };
    operator.abort();
    let left = || {
        let states = cluster.entrances().into_iter().filter_map(|address| {
            Some(cluster.coordinator(address)?.1.coordinator.cache.current())
        });
        let state = states.max_by_key(|state| state.version())?;
        let homes = state.homes();
        let is_spare = |id: &GroupId| {
            Group::is_created(*id)
                && state.partitions_on(*id) == 0
                && homes.iter().all(|(_, home)| home != id)
        };
        let spare: Vec<_> = state.groups().map(|group| group.id).filter(is_spare).collect();
        Some((running(&state), spare, state.handovers().cloned().collect::<Vec<_>>()))
    };
    let ended = async {
        while left().is_none_or(|(running, spare, _)| !running.is_empty() || !spare.is_empty()) {
            tokio::time::sleep(Duration::from_millis(PAUSE_MS_MAX)).await;
        }
    };
    tokio::time::timeout(END_LIMIT, ended).await.map_err(|_| {
        format!(
            "plans still run, or empty groups stay, {END_LIMIT:?} after the last fault: {:?}",
            left()
        )
    })
}
