//! The copies of the groups, and what is wrong with the cluster.

use catalog::objects::Group;
use futures::FutureExt;
use futures::future::BoxFuture;
use rpc::host_api::Replica;
use txn::replicas::Survey;

use super::{group_number, worker_number};
use crate::health::{self, Condition, Problem};
use crate::rows::{NULL, Reading, Row, big, text};

/// `partita.replicas`.
pub(crate) fn replicas(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    async move {
        let survey = reading.survey().await;
        let mut rows = Vec::new();
        for group in survey.state.all_groups() {
            let mut replicas: Vec<Replica> = group.replicas().copied().collect();
            replicas.sort_unstable_by_key(|replica| replica.worker);
            rows.extend(replicas.into_iter().map(|replica| replica_row(&survey, group, replica)));
        }
        rows
    }
    .boxed()
}

fn replica_row(survey: &Survey, group: &Group, replica: Replica) -> Row {
    let member = health::member(survey, group, replica);
    let role = if survey.leader(group).is_some_and(|(leader, _)| leader == replica) {
        "leader"
    } else if member
        .map_or_else(|| group.members.voters.contains(&replica), |member| member.is_voter)
    {
        "follower"
    } else if group.readers.contains(&replica) {
        "reader"
    } else {
        "learner"
    };
    let (state, lag) =
        (Condition::of(survey, group, replica).name(), member.and_then(|member| member.lag_ms));
    vec![
        group_number(group.id),
        worker_number(replica.worker),
        text(role),
        text(state),
        lag.map_or(NULL, big),
        survey.status(group.id, replica).and_then(|it| it.pending_merges).map_or(NULL, big),
    ]
}

/// `partita.health`.
pub(crate) fn problems(reading: Reading<'_>) -> BoxFuture<'_, Vec<Row>> {
    let row = |problem: Problem| {
        let (kind, advice) = problem.kind.described();
        let (group, worker) =
            (problem.group.map_or(NULL, group_number), problem.worker.map_or(NULL, worker_number));
        vec![text(kind), group, worker, text(problem.text), text(advice)]
    };
    async move {
        let Some(coordinator) = &reading.system.coordinator else { return Vec::new() };
        health::all_problems(coordinator).await.into_iter().map(row).collect()
    }
    .boxed()
}
