//! The plans that move partitions, and their steps.

use std::sync::Arc;

use catalog::objects::layouts::{Forecast, Reach};
use catalog::objects::rebalancing::{Action, Plan, PlanState, Step, StepId};
use catalog::state::CatalogState;
use common::datum::Datum;
use common::ids::{CatalogVersion, GroupId};
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::statistics::StatisticsCall;

use super::cluster::bound;
use super::worker_number;
use crate::rows::{NULL, Reading, Row, big, text};

/// For the estimates: the speed of a copy without a limit, and the time of a step without its copy.
const UNLIMITED_BYTES_A_SECOND: f64 = 50e6;
const STEP_SECONDS: f64 = 0.05;
/// The same for the change of a key, which writes each row and its index entries.
const REKEYED_BYTES_A_SECOND: f64 = 8e6;
const REKEY_SECONDS: f64 = 1.0;

/// Plans belong to the whole cluster, and to no transaction.
fn newest(reading: &Reading<'_>) -> Option<Arc<CatalogState>> {
    reading.system.coordinator.as_ref().map(|coordinator| coordinator.cache.current())
}

fn rounded(number: f64) -> Datum {
    Datum::Float8((number * 1e3).round() / 1e3)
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
            .map(|step| match step.action {
                Action::Rearrange(_) => {
                    REKEY_SECONDS + step.bytes as f64 / rate.min(REKEYED_BYTES_A_SECOND)
                }
                _ => STEP_SECONDS + step.bytes as f64 / rate,
            })
            .fold(0.0, |sum, step| sum + step)
    };
    let row = |plan: &Arc<Plan>| {
        let steps = state.steps(plan.id);
        let progress = if plan.state == PlanState::Done {
            1.0
        } else {
            let done = steps.iter().enumerate().filter(|(at, _)| plan.has_done(*at));
            done.map(|(_, step)| seconds(std::slice::from_ref(step))).fold(0.0, |sum, it| sum + it)
                / seconds(steps)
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

/// `partita.layout_plans`. Only the layout that the database has now is measured.
pub(crate) fn layouts(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let (Some(state), database) = (newest(&reading), reading.catalog.own_database()) else {
            return Vec::new();
        };
        let own = state.plans().filter_map(|plan| Some((plan, plan.forecast?)));
        let own: Vec<_> = own.filter(|(_, forecast)| forecast.database == database).collect();
        let changes_tables = |plan: &&Arc<Plan>| {
            state.steps(plan.id)[..plan.steps_done].iter().any(|step| {
                matches!(&step.action, Action::Rearrange(it) if reading.catalog.table(it.table).is_some())
            })
        };
        let last = state.plans().filter(changes_tables).last().and_then(|it| Some((it.id, it.done_in?)));
        let mut measured = None;
        if let Some((id, after)) = last.filter(|(id, _)| own.iter().any(|(plan, _)| plan.id == *id)) {
            let after = CatalogVersion(after.0 - 1);
            let call = StatisticsCall::Samples { database, after, accesses_max: 0 };
            let samples = reading.statistics(call).await.samples;
            measured = layout::measured(&state, &samples).map(|reach| (id, reach));
        }
        let row = |(plan, forecast): (&Arc<Plan>, Forecast)| {
            let measured = measured.filter(|(id, _)| *id == plan.id).map(|(_, reach)| reach);
            let reaches = [Some(forecast.before), Some(forecast.after), measured];
            let shares = |of: fn(Reach) -> f64| reaches.map(|it| it.map(of).map_or(NULL, rounded));
            let first = [big(plan.id.0), big(forecast.transactions), rounded(forecast.gain)];
            [first, shares(|it| it.single_group), shares(|it| it.busiest_worker)].concat()
        };
        own.into_iter().map(row).collect()
    }
    .boxed()
}

/// `partita.rebalance_steps`.
pub(crate) fn steps(reading: &Reading<'_>) -> Vec<Row> {
    let Some(state) = newest(reading) else { return Vec::new() };
    let mut rows = Vec::new();
    for plan in state.plans() {
        for (at, step) in state.steps(plan.id).iter().enumerate() {
            let (what, from, to) = described(reading, &state, &step.action);
            let step_state = match plan.state {
                _ if plan.has_done(at) => "done",
                _ if state.handover_of(StepId { plan: plan.id, ahead: Some(at) }).is_some() => {
                    "running"
                }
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
                if let Action::Rearrange(change) = &step.action { text(&change.why) } else { NULL },
            ]);
        }
    }
    rows
}

/// What a step does, from which worker and to which.
fn described(
    reading: &Reading<'_>,
    state: &CatalogState,
    action: &Action,
) -> (String, Datum, Datum) {
    let worker = |group: GroupId| state.home_of(group).map_or(NULL, worker_number);
    // The keys of a table are not for everybody to see.
    let shows_keys = reading.catalog.is_superuser(reading.system.settings.role);
    let partitioned = action.relation().and_then(|relation| state.partitioned(relation));
    let name = partitioned.map_or("a dropped relation", |(name, _)| name);
    let shown = |key| match partitioned
        .filter(|_| shows_keys)
        .map(|(_, partitioning)| bound(partitioning, key, &reading.system.settings.format))
    {
        Some(Datum::Text(bound)) => format!("{name} at {bound}"),
        _ => name.to_owned(),
    };
    match action {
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
        Action::Split { at, moves: Some((from, to)), .. } => {
            (format!("split {}, and move the upper part", shown(at)), worker(*from), worker(*to))
        }
        Action::Split { at, .. } => (format!("split {}", shown(at)), NULL, NULL),
        Action::Merge { at, .. } => (format!("merge {}", shown(at)), NULL, NULL),
        Action::Retire(id) => (format!("remove worker {id}"), worker_number(*id), NULL),
        Action::Rearrange(change) => (change.what.clone(), NULL, NULL),
        Action::Place { lower, from, to, .. } => {
            let verb = if to.is_isolated { "isolate" } else { "move" };
            let home = to.placement.as_ref().map(|it| format!(" in {it}")).unwrap_or_default();
            let what = format!("{verb} the partition of {}{home}", shown(lower));
            (what, worker_number(from.worker), worker_number(to.worker))
        }
        Action::Provide(id, home) => {
            (format!("create a group for {home}"), NULL, worker_number(*id))
        }
    }
}
