//! Chooses the steps that run at once. Pure.
//!
//! The steps of one relation run in the order of their plans. Within a plan, a move may begin ahead
//! of earlier moves of other partitions if its two workers have no part in a running step of that
//! plan. So a plan takes as long as its busiest worker needs, and no worker has more to do at a time
//! than for one move.

use std::collections::{BTreeMap, BTreeSet};

use common::ids::{GroupId, RelationId, WorkerId};

use crate::objects::rebalancing::{Action, Plan, PlanId, PlanState, StepId};
use crate::state::CatalogState;

/// At least so many steps may run at once, and one for each worker.
const STEPS_AT_ONCE: usize = 8;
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
    let steps_max = STEPS_AT_ONCE.max(state.workers().count());
    let mut taken = BTreeMap::<RelationId, PlanId>::new();
    for plan in state.plans().filter(|plan| plan.state == PlanState::Running) {
        let steps = state.steps(plan.id);
        let workers_at = |at: usize| workers_of(state, steps.get(at).map(|step| &step.action));
        let begun = running.iter().chain(due.keys()).filter(|(id, _)| *id == plan.id);
        let mut busy: BTreeSet<WorkerId> = begun.flat_map(|(_, at)| workers_at(*at)).collect();
        for position in candidates(state, plan) {
            let (at, is_first) = ((plan.id, position), position == plan.steps_done);
            let relation = steps.get(position).and_then(|step| step.action.relation());
            let has_begun = running.contains(&at) || due.contains_key(&at);
            let is_idle = !workers_at(position).any(|worker| busy.contains(&worker));
            if !(is_first || has_begun || is_idle) {
                continue;
            }
            let is_own = relation.is_none_or(|it| *taken.entry(it).or_insert(plan.id) == plan.id);
            if is_own && is_idle && !has_begun && running.len() + due.len() < steps_max {
                due.insert(at, StepId { plan: plan.id, ahead: (!is_first).then_some(position) });
                busy.extend(workers_at(position));
            }
        }
    }
    due
}

/// The first step of a plan that is not done. If that is a move, the moves that follow it come too,
/// up to the next step of another kind, but only the first of each partition.
fn candidates(state: &CatalogState, plan: &Plan) -> Vec<usize> {
    let window = if state.is_upgraded() { LOOKAHEAD * state.workers().count() } else { 0 };
    let steps = state.steps(plan.id).iter().enumerate().skip(plan.steps_done).take(window);
    let moves = steps.map_while(|(position, step)| match step.action {
        Action::Move { partition, .. } => Some((position, partition)),
        _ => None,
    });
    let mut seen = BTreeSet::new();
    let open = moves.filter(|(at, partition)| !plan.has_done(*at) && seen.insert(*partition));
    [plan.steps_done].into_iter().chain(open.map(|(position, _)| position).skip(1)).collect()
}

/// The source and the target of a move.
fn workers_of(state: &CatalogState, action: Option<&Action>) -> impl Iterator<Item = WorkerId> {
    let groups: Option<[GroupId; 2]> = match action {
        Some(Action::Move { from, to, .. }) => Some([*from, *to]),
        _ => None,
    };
    groups.into_iter().flatten().filter_map(|group| state.home_of(group))
}
