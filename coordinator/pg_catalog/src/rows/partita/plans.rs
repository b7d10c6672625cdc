//! The plans that move partitions, and their steps.

use std::sync::Arc;

use catalog::objects::rebalancing::{Action, Plan, PlanState, Step};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::GroupId;

use super::cluster::bound;
use super::worker_number;
use crate::rows::{NULL, Reading, Row, big, text};

/// For the estimates: the speed of a copy without a limit, and the time of a step without its copy.
const UNLIMITED_BYTES_A_SECOND: f64 = 50e6;
const STEP_SECONDS: f64 = 0.05;

/// Plans belong to the whole cluster, and to no transaction.
fn newest(reading: &Reading<'_>) -> Option<Arc<CatalogState>> {
    reading.system.coordinator.as_ref().map(|coordinator| coordinator.cache.current())
}

/// `partita.rebalance_plans`.
pub(crate) fn plans(reading: &Reading<'_>) -> Vec<Row> {
    let Some(state) = newest(reading) else { return Vec::new() };
    let limit = state.cluster_settings().rebalance_rate_kb;
    let rate = if limit == 0 {
        UNLIMITED_BYTES_A_SECOND
    } else {
        UNLIMITED_BYTES_A_SECOND.min(limit as f64 * 1024.0)
    };
    let seconds = |steps: &[Step]| {
        steps
            .iter()
            .map(|step| STEP_SECONDS + step.bytes as f64 / rate)
            .fold(0.0, |sum, step| sum + step)
    };
    let rounded = |number: f64| Datum::Float8((number * 1e3).round() / 1e3);
    let row = |plan: &Arc<Plan>| {
        let steps = state.steps(plan.id);
        let progress = if plan.state == PlanState::Done {
            1.0
        } else {
            seconds(&steps[..plan.steps_done.min(steps.len())]) / seconds(steps)
        };
        vec![
            big(plan.id.0),
            text(plan.state.name()),
            text(&plan.reason),
            big(steps.iter().map(|step| step.bytes).sum::<u64>()),
            rounded(seconds(steps)),
            rounded(progress),
            plan.imbalance.map_or(NULL, |(before, _)| rounded(before)),
            plan.imbalance.map_or(NULL, |(_, after)| rounded(after)),
            plan.error.as_ref().map_or(NULL, text),
        ]
    };
    state.plans().map(row).collect()
}

/// `partita.rebalance_steps`.
pub(crate) fn steps(reading: &Reading<'_>) -> Vec<Row> {
    let Some(state) = newest(reading) else { return Vec::new() };
    let worker = |group: GroupId| state.home_of(group).map_or(NULL, worker_number);
    // The keys of a table are not for everybody to see.
    let shows_keys = reading.catalog.is_superuser(reading.system.settings.role);
    let mut rows = Vec::new();
    for plan in state.plans() {
        for (at, step) in state.steps(plan.id).iter().enumerate() {
            let partitioned =
                step.action.relation().and_then(|relation| state.partitioned(relation));
            let name = partitioned.map_or("a dropped relation", |(name, _)| name);
            let shown = |key| match partitioned
                .filter(|_| shows_keys)
                .map(|(_, partitioning)| bound(partitioning, key, &reading.system.settings.format))
            {
                Some(Datum::Text(bound)) => format!("{name} at {bound}"),
                _ => name.to_owned(),
            };
            let (what, from, to) = match &step.action {
                Action::Move { partition, from, to, .. } if worker(*from) == worker(*to) => {
                    let what = format!("move partition {partition} of {name} to group {to}");
                    (what, worker(*from), worker(*to))
                }
                Action::Hash { table, partitions, .. } => {
                    let name = state.table(*table).map_or(name.to_owned(), |it| it.name.clone());
                    (format!("hash {name} into {partitions} partitions"), NULL, NULL)
                }
                Action::Move { partition, from, to, .. } => {
                    (format!("move partition {partition} of {name}"), worker(*from), worker(*to))
                }
                Action::Split { at, moves: Some((from, to)), .. } => (
                    format!("split {}, and move the upper part", shown(at)),
                    worker(*from),
                    worker(*to),
                ),
                Action::Split { at, .. } => (format!("split {}", shown(at)), NULL, NULL),
                Action::Merge { at, .. } => (format!("merge {}", shown(at)), NULL, NULL),
                Action::Retire(id) => (format!("remove worker {id}"), worker_number(*id), NULL),
            };
            let step_state = match plan.state {
                _ if at < plan.steps_done => "done",
                PlanState::Running | PlanState::Failed if at == plan.steps_done => {
                    plan.state.name()
                }
                PlanState::Proposed | PlanState::Running => "pending",
                PlanState::Done
                | PlanState::Failed
                | PlanState::Cancelled
                | PlanState::Outdated => "cancelled",
            };
            rows.push(vec![
                big(plan.id.0),
                big(at as u64 + 1),
                text(what),
                from,
                to,
                big(step.bytes),
                text(step_state),
            ]);
        }
    }
    rows
}
