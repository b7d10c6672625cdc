//! What is wrong with the cluster, judged from a [`Survey`]: the rows of `partita.health`, and what
//! `partita.wait_healthy` waits for.

use std::collections::BTreeSet;
use std::time::Duration;

use catalog::objects::rebalancing::{PlanKind, PlanState};
use catalog::objects::{Damage, Group, Worker, WorkerState};
use catalog::state::CatalogState;
use changes::slots::lag_of_slots;
use common::ids::{GroupId, WorkerId};
use futures::future::BoxFuture;
use partition::replicas::copies;
use rpc::error::Named;
use rpc::host_api::{MemberStatus, Obstacle, Replica, ReplicaStatus, Rumour};
use rpc::maintenance_api::GraphPhase;
use rpc::statistics::StatisticsCall;
use tokio::time::Instant;
use txn::coordinator::Coordinator;
use txn::replicas::Survey;

use crate::sizes;
use crate::subscription_progress::Progress;

/// Between two looks of [`wait`].
const LOOK_PAUSE: Duration = Duration::from_millis(100);
/// A look is given this long even if the time is up.
const LOOK_TIME_MIN: Duration = Duration::from_secs(1);

/// One thing that is wrong.
#[derive(Debug)]
pub(crate) struct Problem {
    pub(crate) kind: Kind,
    pub(crate) group: Option<GroupId>,
    pub(crate) worker: Option<WorkerId>,
    pub(crate) text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    WorkerDown,
    RemovedWorker,
    NoLeader,
    NoMajority,
    WaitingForTransactions,
    MissingCopy,
    LaggingCopy,
    UnreachableCopy,
    RetiringCopy,
    Disk,
    DamagedCopy,
    CannotCommit,
    TooFewNodes,
    NoAddress,
    Uneven,
    SlowWorker,
    DamagedIndex,
    FailingSubscription,
    LaggingSlot,
    LostSlot,
    FailingView,
    FailingExpiry,
    UnmetPlacement,
    MissingGraph,
}

impl Kind {
    /// Its name, and what to do.
    pub(crate) fn described(self) -> (&'static str, &'static str) {
        match self {
            Self::FailingSubscription => ("failing_subscription", "See partita.subscriptions."),
            Self::LaggingSlot => ("lagging_slot", "Start its consumer, or drop the slot."),
            Self::LostSlot => ("lost_slot", "Drop the slot. Its consumer must copy again."),
            Self::FailingView => ("failing_view", "See partita.incremental_views."),
            Self::FailingExpiry => ("failing_expiry", "See the log for the error."),
            Self::MissingGraph => ("missing_graph", "See partita.vector_indexes and --memory-mb."),
            Self::UnmetPlacement => ("unmet_placement", "Start or add nodes in its region."),
            Self::WorkerDown => (
                "worker_down",
                "Start it or repair the network. If it is gone for good, call \
                 partita.remove_worker.",
            ),
            Self::RemovedWorker => (
                "removed_worker",
                "Wait until its copies are rebuilt elsewhere. If it still runs, keep it running.",
            ),
            Self::NoLeader => (
                "no_leader",
                "Wait for the election. If it lasts, check that the nodes reach each other, and \
                 their logs.",
            ),
            Self::NoMajority => (
                "no_majority",
                "Start the missing nodes or repair the network. If they are lost, run partita \
                 recover.",
            ),
            Self::WaitingForTransactions => {
                ("waiting_for_transactions", "End long transactions; pg_stat_activity shows them.")
            }
            Self::MissingCopy => (
                "missing_copy",
                "Wait while the copy is built. It needs a node that is up and has no copy of the \
                 group.",
            ),
            Self::LaggingCopy => ("lagging_copy", "If it lasts, check the node's disk and link."),
            Self::UnreachableCopy => (
                "unreachable_copy",
                "Check the network between this node and the group's leader, and the node's log.",
            ),
            Self::RetiringCopy => ("retiring_copy", "Wait until its leader has removed it."),
            Self::Disk => ("disk", "Free space on the node's disk, or replace the node."),
            Self::DamagedCopy => (
                "damaged_copy",
                "Wait while it is rebuilt from an intact copy, and check the node's disk. If there \
                 is none, restore a backup.",
            ),
            Self::CannotCommit => ("cannot_commit", "Check the node's disk and network."),
            Self::TooFewNodes => ("too_few_nodes", "Add nodes, or lower partita.replicas."),
            Self::NoAddress => (
                "no_address",
                "Restart its node with --advertise, or with an --rpc address that other nodes can \
                 reach.",
            ),
            Self::SlowWorker => (
                "slow_worker",
                "Check its network and its load. It gives its leaderships away, and keeps its \
                 data.",
            ),
            Self::DamagedIndex => (
                "damaged_index",
                "See partita.verify_index, and repair it with REINDEX INDEX CONCURRENTLY.",
            ),
            Self::Uneven => (
                "uneven",
                "Read the plan in partita.rebalance_steps, then call partita.approve_plan or \
                 partita.cancel_plan.",
            ),
        }
    }
}

/// How a replica is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    Healthy,
    Lagging,
    /// It has no data yet, or is no member yet.
    Copying,
    Unreachable,
    /// It cannot write to its disk or cannot commit, or its copy is damaged.
    Failing,
    Retiring,
    /// It answers, but there is no leader to compare it with.
    Leaderless,
}

impl Condition {
    pub(crate) fn of(survey: &Survey, group: &Group, replica: Replica) -> Self {
        let status = survey.status(group.id, replica);
        match member(survey, group, replica) {
            _ if !survey.answers.contains_key(&replica.worker) => Self::Unreachable,
            _ if status
                .is_some_and(|status| status.problem.is_some() || status.damage.is_some()) =>
            {
                Self::Failing
            }
            _ if status.and_then(|status| obstacle(survey, status)).is_some() => Self::Failing,
            _ if group.retiring.contains(&replica) => Self::Retiring,
            _ if status.is_none_or(|status| !status.has_data) => Self::Copying,
            _ if survey.leader(group).is_none() => Self::Leaderless,
            Some(member) if !member.is_reachable => Self::Unreachable,
            Some(member) if member.is_caught_up() => Self::Healthy,
            Some(MemberStatus { lag_ms: Some(_), .. }) => Self::Lagging,
            Some(_) | None => Self::Copying,
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Lagging => "lagging",
            Self::Copying => "copying",
            Self::Unreachable => "unreachable",
            Self::Failing => "failing",
            Self::Retiring => "retiring",
            Self::Leaderless => "leaderless",
        }
    }
}

/// Why a replica cannot commit. That no node gets timestamps from a catalog without a leader is
/// that group's problem.
fn obstacle<'a>(survey: &Survey, status: &'a ReplicaStatus) -> Option<&'a Obstacle> {
    let is_catalog_led =
        || survey.state.group(GroupId::CATALOG).is_none_or(|it| survey.leader(it).is_some());
    status.obstacle.as_ref().filter(|it| **it != Obstacle::NoCatalog || is_catalog_led())
}

/// A replica as its group's leader sees it.
pub(crate) fn member(survey: &Survey, group: &Group, replica: Replica) -> Option<MemberStatus> {
    survey.leader(group)?.1.members.iter().find(|member| member.replica == replica).copied()
}

/// Waits until every group has a leader and all the copies that the setting and the nodes allow;
/// `false` if that takes longer than `limit`.
pub(crate) async fn wait(coordinator: &Coordinator, limit: Duration) -> bool {
    let began = Instant::now();
    let left = || limit.saturating_sub(began.elapsed());
    loop {
        let look = async {
            // A node may just have joined, or a setting been changed, through another coordinator.
            coordinator.catch_up().await.is_ok() && is_healthy(&coordinator.survey().await)
        };
        if tokio::time::timeout(left().max(LOOK_TIME_MIN), look).await.unwrap_or(false) {
            return true;
        }
        if left().is_zero() {
            return false;
        }
        tokio::time::sleep(LOOK_PAUSE.min(left())).await;
    }
}

fn is_healthy(survey: &Survey) -> bool {
    survey.state.all_groups().all(|group| of_group(survey, group).is_empty())
}

/// All that is wrong.
pub(crate) fn problems(survey: &Survey) -> Vec<Problem> {
    let mut problems: Vec<Problem> =
        survey.state.hosts().filter_map(|worker| of_worker(survey, worker)).collect();
    let explained: Vec<WorkerId> = problems.iter().filter_map(|problem| problem.worker).collect();
    let is_news = |problem: &Problem| {
        problem.kind == Kind::Disk
            || problem.worker.is_none_or(|worker| !explained.contains(&worker))
    };
    problems.extend(
        survey.state.all_groups().flat_map(|group| of_group(survey, group)).filter(is_news),
    );
    problems.extend(of_nodes(&survey.state));
    problems.extend(of_placements(survey));
    let proposed = survey.state.plans().filter(|plan| plan.state == PlanState::Proposed);
    problems.extend(proposed.filter(|plan| plan.kind != PlanKind::Layout).map(|plan| {
        let text = format!("the cluster is uneven: plan {} waits for approval", plan.id);
        Problem { kind: Kind::Uneven, group: None, worker: None, text }
    }));
    problems
}

/// Groups whose copies or leader are not where their rows ask, and rows in other groups.
fn of_placements(survey: &Survey) -> Vec<Problem> {
    let (state, mut found) = (&survey.state, Vec::new());
    for group in state.groups().filter(|group| state.partitions_on(group.id) > 0) {
        let Some(home) = &group.placement else { continue };
        let leader = survey.worker_of(group.id).and_then(|leader| state.worker(leader));
        let abroad = leader.filter(|leader| leader.region != home.region);
        let abroad = abroad.map(|leader| format!("worker {} leads it from outside", leader.id));
        let why = state.shortfall_of(group).or(abroad);
        found
            .extend(why.map(|why| (Some(group.id), home, format!("by group {}: {why}", group.id))));
    }
    let all = state.pinned_maps().flat_map(|map| &map.partitions);
    let misplaced = all.filter(|it| state.is_misplaced(it)).filter_map(|it| it.placement.as_ref());
    for home in misplaced.collect::<BTreeSet<_>>() {
        let why =
            state.obstacle_to(home, None).unwrap_or_else(|| "they wait for a move".to_owned());
        found.push((None, home, format!("for some rows: {why}")));
    }
    let problem = |(group, home, why)| Problem {
        kind: Kind::UnmetPlacement,
        group,
        worker: None,
        text: format!("the placement in {home}, is not met {why}"),
    };
    found.into_iter().map(problem).collect()
}

/// The rows of `partita.health`, judged now.
pub(crate) async fn all_problems(coordinator: &Coordinator) -> Vec<Problem> {
    let (survey, rumours) = tokio::join!(coordinator.survey(), coordinator.rumours());
    problems(&survey)
        .into_iter()
        .chain(slow_workers(&rumours.unwrap_or_default()))
        .chain(damaged_indexes(&survey.state))
        .chain(failing_subscriptions(coordinator, &survey.state).await)
        .chain(of_streams(coordinator, &survey.state).await)
        .chain(failing_expiry(coordinator, &survey.state).await)
        .chain(missing_graphs(coordinator, &survey.state).await)
        .collect()
}

async fn missing_graphs(coordinator: &Coordinator, state: &CatalogState) -> Vec<Problem> {
    let mut found = BTreeSet::new();
    for (group, graph) in sizes::graphs(coordinator, state).await {
        let why = match graph.phase {
            GraphPhase::NoMemory => "does not fit into memory",
            GraphPhase::Failed => "could not be loaded",
            GraphPhase::Building | GraphPhase::Ready => continue,
        };
        for index in state.vector_indexes().filter(|index| index.storage == graph.index) {
            found.insert((group, format!("a graph of index {} {why}, so it scans", index.name)));
        }
    }
    let problem = |(group, text)| Problem {
        kind: Kind::MissingGraph,
        group: Some(group),
        worker: None,
        text,
    };
    found.into_iter().map(problem).collect()
}

async fn failing_subscriptions(coordinator: &Coordinator, state: &CatalogState) -> Vec<Problem> {
    let (subscriptions, mut problems): (Vec<_>, _) = (state.subscriptions().collect(), Vec::new());
    for subscription in subscriptions {
        if (subscription.is_enabled || subscription.disables_on_error)
            && Progress::of(coordinator, subscription).await.is_some_and(|it| it.error.is_some())
            && let Some(database) = state.database(subscription.database)
        {
            let text =
                format!("subscription {} of database {} fails", subscription.name, database.name);
            problems.push(Problem {
                kind: Kind::FailingSubscription,
                group: None,
                worker: None,
                text,
            });
        }
    }
    problems
}

/// Slots that have used up half of what a group keeps, or all; and views that are not maintained.
async fn of_streams(coordinator: &Coordinator, state: &CatalogState) -> Vec<Problem> {
    let (mut found, limit) = (Vec::new(), state.cluster_settings().stream_size_kb << 10);
    let has_slots = state.slots().next().is_some();
    for (slot, kept) in if has_slots { lag_of_slots(coordinator).await } else { Vec::new() } {
        let name = &slot.name;
        if slot.is_lost {
            found.push((Kind::LostSlot, format!("replication slot {name} is lost")));
        } else if let Some(kept) = kept.filter(|kept| *kept > limit / 2) {
            found.push((
                Kind::LaggingSlot,
                format!("replication slot {name} is {} kB behind", kept >> 10),
            ));
        }
    }
    for view in state.incremental_views().map(|view| view.oid).collect::<Vec<_>>() {
        if let views::Status::Failing(_) = views::status(coordinator, view).await {
            found.push((
                Kind::FailingView,
                format!("the maintenance of materialized view {view} fails"),
            ));
        }
    }
    found
        .into_iter()
        .map(|(kind, text)| Problem { kind, group: None, worker: None, text })
        .collect()
}

async fn failing_expiry(coordinator: &Coordinator, state: &CatalogState) -> Vec<Problem> {
    if state.expiring_tables().next().is_none() || !state.is_upgraded() {
        return Vec::new();
    }
    let failing = coordinator.cluster_statistics(StatisticsCall::Expiry).await.failing_expiry;
    let mut problems = Vec::new();
    for table in state.expiring_tables().filter(|table| failing.contains(&table.oid)) {
        let Some(schema) = state.schema(table.schema) else { continue };
        let Some(database) = state.database(schema.database) else { continue };
        let text = format!(
            "some rows of table {}.{} of database {} cannot expire",
            schema.name, table.name, database.name
        );
        problems.push(Problem { kind: Kind::FailingExpiry, group: None, worker: None, text });
    }
    problems
}

/// The kind of each row of `partita.health`.
pub fn problem_kinds(coordinator: &Coordinator) -> BoxFuture<'_, Vec<&'static str>> {
    Box::pin(async move {
        all_problems(coordinator).await.iter().map(|problem| problem.kind.described().0).collect()
    })
}

/// The workers that gossip finds slow.
fn slow_workers(rumours: &[Rumour]) -> impl Iterator<Item = Problem> {
    rumours.iter().filter(|rumour| rumour.is_slow).map(|Rumour { worker, .. }| {
        let text = format!("worker {worker} answers much later than the others");
        Problem { kind: Kind::SlowWorker, group: None, worker: Some(*worker), text }
    })
}

/// The indexes of all databases that differed from their tables when they were checked last, or
/// whose sort keys are outdated.
fn damaged_indexes(state: &CatalogState) -> impl Iterator<Item = Problem> {
    state.indexes().filter_map(|index| {
        let fault = if index.has_other_collator() {
            "was built with another collator version".to_owned()
        } else {
            let Damage { missing, surplus, .. } = index.known_damage()?;
            format!("lacks {missing} entries and has {surplus} too many")
        };
        let schema = state.schema(index.schema)?;
        let (name, database) = (&index.name, &state.database(schema.database)?.name);
        let text = format!("index {}.{name} of database {database} {fault}", schema.name);
        Some(Problem { kind: Kind::DamagedIndex, group: None, worker: None, text })
    })
}

fn of_worker(survey: &Survey, worker: &Worker) -> Option<Problem> {
    let (kind, what) = if worker.is_removed {
        (Kind::RemovedWorker, "is removed, and still holds replicas")
    } else if survey.answers.contains_key(&worker.id) {
        return None;
    } else if worker.state == WorkerState::Down {
        (Kind::WorkerDown, "is down")
    } else {
        (Kind::WorkerDown, "does not answer this node")
    };
    Some(Problem {
        kind,
        group: None,
        worker: Some(worker.id),
        text: format!("worker {} {what}", worker.id),
    })
}

/// What keeps a group from being as the setting and the nodes allow.
fn of_group(survey: &Survey, group: &Group) -> Vec<Problem> {
    let whole = |kind, what: &str| Problem {
        kind,
        group: Some(group.id),
        worker: None,
        text: format!("{} {what}", Named(group.id)),
    };
    let mut problems: Vec<Problem> =
        group.replicas().filter_map(|replica| of_replica(survey, group, *replica)).collect();
    let Some((_, leader)) = survey.leader(group) else {
        let voters = &group.members.voters;
        let reached =
            voters.iter().filter(|voter| survey.status(group.id, **voter).is_some()).count();
        let kind = if 2 * reached > voters.len() { Kind::NoLeader } else { Kind::NoMajority };
        problems.insert(
            0,
            whole(
                kind,
                &format!(
                    "has no leader: this node reaches {reached} of its {} voters",
                    voters.len()
                ),
            ),
        );
        return problems;
    };
    if is_written_directly(group, leader) {
        problems.retain(|problem| matches!(problem.kind, Kind::Disk | Kind::DamagedCopy));
        problems.push(whole(
            Kind::WaitingForTransactions,
            "is replicated as soon as its open transactions have ended",
        ));
        return problems;
    }
    let (wanted, allowed) = (group.wanted.len(), allowed_copies(&survey.state, group));
    let voters = &group.members.voters;
    if wanted != allowed {
        let kind = if wanted < allowed { Kind::MissingCopy } else { Kind::RetiringCopy };
        problems.push(whole(kind, &format!("should have {allowed} copies, and has {wanted}")));
    } else if problems.is_empty()
        && (voters.len() != wanted || !group.wanted.iter().all(|replica| voters.contains(replica)))
    {
        problems
            .push(whole(Kind::MissingCopy, "has not reported its new members to the catalog yet"));
    }
    problems
}

/// Whether the catalog wants the group replicated, and its founder has not begun Raft.
fn is_written_directly(group: &Group, leader: &ReplicaStatus) -> bool {
    group.is_replicated
        && group.replicas().count() > 1
        && leader.members.len() == 1
        && leader.closed.is_none()
        && group.id != GroupId::CATALOG
}

fn of_replica(survey: &Survey, group: &Group, replica: Replica) -> Option<Problem> {
    let member = member(survey, group, replica);
    let is_removed = survey.state.worker(replica.worker).is_none_or(|worker| worker.is_removed);
    let (kind, what) = match Condition::of(survey, group, replica) {
        Condition::Failing => match survey.status(group.id, replica)? {
            ReplicaStatus { problem: Some(problem), .. } => {
                (Kind::Disk, format!("cannot be written: {problem}"))
            }
            ReplicaStatus { damage: Some(damage), .. } => {
                (Kind::DamagedCopy, format!("is damaged: {damage}"))
            }
            status => (Kind::CannotCommit, format!("cannot commit: {}", obstacle(survey, status)?)),
        },
        Condition::Unreachable => (Kind::UnreachableCopy, "cannot be reached".to_owned()),
        Condition::Retiring => (Kind::RetiringCopy, "is not wanted any more".to_owned()),
        _ if is_removed => (Kind::RetiringCopy, "has not been replaced yet".to_owned()),
        Condition::Copying => (Kind::MissingCopy, "is being built".to_owned()),
        Condition::Lagging => (Kind::LaggingCopy, format!("is {} ms behind", member?.lag_ms?)),
        Condition::Healthy if !member?.is_voter && !group.readers.contains(&replica) => {
            (Kind::MissingCopy, "does not vote yet".to_owned())
        }
        Condition::Healthy | Condition::Leaderless => return None,
    };
    let text = format!("the copy of {} on worker {} {what}", Named(group.id), replica.worker);
    Some(Problem { kind, group: Some(group.id), worker: Some(replica.worker), text })
}

fn allowed_copies(state: &CatalogState, group: &Group) -> usize {
    if lacks_address(state, group) { 1 } else { state.copies_allowed(group) }
}

fn nodes_for(state: &CatalogState, group: GroupId) -> usize {
    state.hosts().filter(|worker| worker.may_hold(group)).count()
}

/// Whether the group's only copy is where other nodes cannot reach it.
fn lacks_address(state: &CatalogState, group: &Group) -> bool {
    !group.is_replicated
        && group
            .wanted
            .iter()
            .filter_map(|replica| state.worker(replica.worker))
            .any(|worker| worker.address.is_empty())
}

/// Why the nodes allow fewer copies than the setting asks for. The workers of one process keep one
/// copy, and that is no problem.
fn of_nodes(state: &CatalogState) -> Vec<Problem> {
    let setting = state.cluster_settings().replicas as usize;
    let needed = copies(setting, setting);
    if needed == 1 || state.hosts().all(|worker| worker.address.is_empty()) {
        return Vec::new();
    }
    let too_few = |group, nodes: usize, role: &str| {
        let text = format!(
            "partita.replicas = {setting} needs {needed} nodes that {role}, and the cluster has \
             {nodes}"
        );
        (nodes < needed).then_some(Problem { kind: Kind::TooFewNodes, group, worker: None, text })
    };
    let storing =
        state.workers().filter(|worker| !worker.is_removed && !worker.address.is_empty()).count();
    let of_catalog = state.group(GroupId::CATALOG).and_then(|catalog| {
        if lacks_address(state, catalog) {
            let text = "the catalog has no address at which replicas could reach it, so it keeps \
                        one copy"
                .to_owned();
            return Some(Problem {
                kind: Kind::NoAddress,
                group: Some(catalog.id),
                worker: catalog.wanted.first().map(|only| only.worker),
                text,
            });
        }
        let nodes = nodes_for(state, catalog.id);
        too_few(Some(catalog.id), nodes, "run the catalog").filter(|_| nodes != storing)
    });
    too_few(None, storing, "store partitions").into_iter().chain(of_catalog).collect()
}
