//! Chooses the steps that run at once. Pure.
//!
//! The steps of one relation run in the order of their plans. Within a plan, a move may begin ahead
//! of earlier moves of other partitions if its two workers have no part in a running step of that
//! plan. So a plan takes as long as its busiest worker needs.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{GroupId, RelationId, WorkerId};

use super::resolve::may_overlap;
use crate::objects::ClusterSettings;
use crate::objects::rebalancing::{Action, Plan, PlanId, PlanState, StepId};
use crate::state::CatalogState;

/// So many plans have running steps at a time.
const PLANS_AT_ONCE: usize = 8;
/// So many steps of a plan are looked at for each worker.
const LOOKAHEAD: usize = 64;

/// A step of a plan by its position, which unlike a [`StepId`] never comes to mean another.
pub(super) type Position = (PlanId, usize);

/// The steps that are to begin beside the `running` ones.
pub(super) fn due(
    state: &CatalogState,
    running: &BTreeSet<Position>,
) -> BTreeMap<Position, StepId> {
    // A handover is never left waiting: it may be sealed.
    let resumed = state.handovers().filter_map(|handover| {
        let position = handover.ahead.unwrap_or(state.plan(handover.plan)?.steps_done);
        Some(((handover.plan, position), handover.step()))
    });
    let mut due: BTreeMap<_, _> = resumed.filter(|(at, _)| !running.contains(at)).collect();
    let mut taken = BTreeMap::<RelationId, PlanId>::new();
    let mut active: BTreeSet<PlanId> = running.iter().chain(due.keys()).map(|at| at.0).collect();
    for plan in state.plans().filter(|plan| plan.state == PlanState::Running) {
        let steps = state.steps(plan.id);
        let workers_at = |at: usize| workers_of(state, steps.get(at).map(|step| &step.action));
        let begun = running.iter().chain(due.keys()).filter(|(id, _)| *id == plan.id);
        let mut begun: BTreeSet<usize> = begun.map(|(_, position)| *position).collect();
        let mut busy: BTreeSet<WorkerId> = begun.iter().copied().flat_map(workers_at).collect();
        for position in candidates(state, plan) {
            let (is_first, has_begun) = (position == plan.steps_done, begun.contains(&position));
            let has_room = (is_first || begun.len() < moves_at_once(state))
                && (active.len() < PLANS_AT_ONCE || active.contains(&plan.id))
                && !workers_at(position).any(|worker| busy.contains(&worker));
            if !(is_first || has_begun || has_room) {
                continue;
            }
            let relation = steps.get(position).and_then(|step| step.action.relation());
            let is_own = relation.is_none_or(|it| *taken.entry(it).or_insert(plan.id) == plan.id);
            if is_own && has_room && !has_begun {
                let ahead = (!is_first).then_some(position);
                due.insert((plan.id, position), StepId { plan: plan.id, ahead });
                busy.extend(workers_at(position));
                begun.insert(position);
                active.insert(plan.id);
            } else if is_first {
                // Later moves that keep failing must not keep it from its workers.
                busy.extend(workers_at(position));
            }
        }
    }
    due
}

/// How many moves of a plan are worth running at once. Those that share a low rate would only keep
/// old row versions for longer.
fn moves_at_once(state: &CatalogState) -> usize {
    let settings = state.cluster_settings();
    match settings.rebalance_rate_kb {
        rate if rate == 0 || settings.is_rate_per_node => usize::MAX,
        rate => (rate / ClusterSettings::RATE_PER_NODE_KB) as usize,
    }
}

/// The first step of a plan that is not done. If that is a move, the moves that follow it come too,
/// up to the next step of another kind, but only the first of each partition.
fn candidates(state: &CatalogState, plan: &Plan) -> Vec<usize> {
    let window = if state.is_upgraded() { LOOKAHEAD * state.workers().count() } else { 0 };
    let steps = state.steps(plan.id).iter().enumerate().skip(plan.steps_done).take(window);
    let moves = steps.map_while(|(position, step)| match step.action {
        // The groups of a worker must be created in their order.
        Action::Move { relation, partition, to, .. } => {
            Some((position, partition, state.group(to).is_some() && may_overlap(state, relation)))
        }
        _ => None,
    });
    let mut seen = BTreeSet::new();
    let open = moves.filter(|(at, partition, _)| !plan.has_done(*at) && seen.insert(*partition));
    let ahead = open.skip(1).filter_map(|(position, _, may)| may.then_some(position));
    [plan.steps_done].into_iter().chain(ahead).collect()
}

/// The source and the target of a move.
fn workers_of(state: &CatalogState, action: Option<&Action>) -> impl Iterator<Item = WorkerId> {
    let groups: Option<[GroupId; 2]> = match action {
        Some(Action::Move { from, to, .. }) => Some([*from, *to]),
        _ => None,
    };
    groups.into_iter().flatten().filter_map(|group| state.home_of(group))
}
