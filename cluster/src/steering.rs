//! Membership and leadership management: a leader brings the group's membership to what the catalog
//! wants, reports it, and finds the moment to hand over.
//!
//! The leadership moves only while no transaction holds anything in the group, so clients see no
//! error. Only a node that stops, cannot write, or has a damaged copy gives up waiting for that.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use catalog::objects::Group;
use catalog::state::CatalogState;
use common::ids::{GroupId, ReplicaId, WorkerId};
use futures::future::BoxFuture;
use replication::{Peer, Replica};
use rpc::host_api::MemberStatus;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::view::View;

/// Between looks at the membership, and the same while it is to change.
const STEP: Duration = Duration::from_millis(400);
const CHANGING_STEP: Duration = Duration::from_millis(100);
/// How long a change of the membership, and a report of it, are waited for.
const CHANGE_WAIT: Duration = Duration::from_secs(5);
const REPORT_WAIT: Duration = Duration::from_secs(1);
/// New transactions are held back for this long in the first attempt to drain a group, and for the
/// second at most.
pub(crate) const DRAIN_FIRST: Duration = Duration::from_millis(200);
const DRAIN_MAX: Duration = Duration::from_secs(1);
/// Between attempts of a leader that must go, and how long it goes on with them.
const DRAIN_PAUSE: Duration = Duration::from_millis(50);
const LEAVE_LIMIT: Duration = Duration::from_secs(7);
/// How long it looks for a successor.
const SUCCESSOR_LIMIT: Duration = Duration::from_secs(2);
/// Before the first attempt to hand over to a preferred replica, doubled after each that fails, up
/// to the second.
pub(crate) const MOVE_PAUSE: Duration = Duration::from_secs(1);
pub(crate) const MOVE_PAUSE_MAX: Duration = Duration::from_secs(16);

/// Holds new transactions back, and waits until none holds anything. If the time passes first it
/// lets them in again, and answers `false`.
pub(crate) type Drain<'a> = &'a (dyn Fn(Duration) -> BoxFuture<'a, bool> + Send + Sync);

/// Steers a group until its leadership should go to another replica, and answers which. If the node
/// is leaving and nobody can take over, it sets `stays`, and never returns.
pub(crate) async fn steer(
    replica: &Replica,
    view: &View,
    leaving: &CancellationToken,
    stays: &AtomicBool,
    drain: Drain<'_>,
) -> ReplicaId {
    if let Some(successor) = leaving.run_until_cancelled(follow_catalog(replica, view, drain)).await
    {
        return successor;
    }
    if let Some(successor) = leave(replica, view, drain).await {
        return successor;
    }
    stays.store(true, Ordering::SeqCst);
    std::future::pending().await
}

async fn follow_catalog(replica: &Replica, view: &View, drain: Drain<'_>) -> ReplicaId {
    let (mut pause, mut move_at) = (MOVE_PAUSE, Instant::now() + MOVE_PAUSE);
    let mut silent = Vec::new();
    loop {
        log_reachability(replica, &mut silent);
        let state = view.cache.current();
        if let Some(group) = state.group(replica.key().group) {
            if change_members(replica, view, &state, group).await {
                continue;
            }
            let is_unwanted = group.wanted.iter().all(|wanted| wanted.id != replica.key().id);
            if (replica.problem().is_some() || replica.damage().is_some())
                && let Some(successor) = replica.successor(ranked(view, &state, group, None)).await
            {
                return successor;
            }
            if Instant::now() >= move_at
                && let Some(successor) = replica
                    .successor(ranked(
                        view,
                        &state,
                        group,
                        (!is_unwanted).then_some(replica.key().id),
                    ))
                    .await
            {
                if drain(DRAIN_FIRST).await {
                    return successor;
                }
                pause = MOVE_PAUSE_MAX.min(2 * pause);
                move_at = Instant::now() + pause;
            }
        }
        let is_changing = state.group(replica.key().group).is_some_and(|group| {
            !group.retiring.is_empty() || group.wanted.len() != group.members.voters.len()
        });
        rpc::beat::beat(if is_changing { CHANGING_STEP } else { STEP }).await;
    }
}

/// Logs the voters that have fallen silent or come back since `silent` was noted.
fn log_reachability(replica: &Replica, silent: &mut Vec<WorkerId>) {
    let group = replica.key().group;
    let members = replica
        .member_statuses()
        .into_iter()
        .filter(|member| member.is_voter && !member.is_reachable);
    let now: Vec<WorkerId> = members.map(|member| member.replica.worker).collect();
    now.iter()
        .filter(|worker| !silent.contains(worker))
        .for_each(|worker| tracing::warn!(%group, %worker, "a replica does not answer"));
    silent
        .iter()
        .filter(|worker| !now.contains(worker))
        .for_each(|worker| tracing::info!(%group, %worker, "a replica answers again"));
    *silent = now;
}

/// Takes a step towards the wanted replicas, or reports the members. Answers whether there may be
/// another step at once.
///
/// A step is taken only from a state that has the present members. An older one may want a replica
/// that an earlier leader has removed, and whose votes and log are gone.
async fn change_members(
    replica: &Replica,
    view: &View,
    state: &CatalogState,
    group: &Group,
) -> bool {
    let Some(members) = replica.members() else { return false };
    let peer = |worker| Peer {
        worker,
        address: state.worker(worker).map(|known| known.address.clone()).unwrap_or_default(),
    };
    let [wanted, readers]: [BTreeMap<ReplicaId, Peer>; 2] =
        [&group.wanted, &group.readers].map(|replicas| {
            replicas.iter().map(|replica| (replica.id, peer(replica.worker))).collect()
        });
    if members == group.members {
        match tokio::time::timeout(CHANGE_WAIT, replica.step_towards(&wanted, &readers)).await {
            Ok(Ok(false)) => {}
            Ok(Ok(true)) => return true,
            Ok(Err(error)) => {
                tracing::debug!(replica = %replica.key(), %error, "the membership was not changed");
                return false;
            }
            Err(_) => return false,
        }
    }
    let has_retired = group
        .retiring
        .iter()
        .any(|retiring| !members.voters.contains(retiring) && !members.learners.contains(retiring));
    if members != group.members || has_retired {
        let reported = tokio::time::timeout(
            REPORT_WAIT,
            view.catalog().report_members(group.id, group.epoch, members),
        )
        .await;
        tracing::debug!(replica = %replica.key(), ?reported, "the members are reported");
    }
    false
}

/// The wanted replicas in the order in which they should lead; only those that are better than
/// `than`, if that is given. Each group prefers its founder, which spreads the leaders over the
/// nodes. The catalog stays where it is, but for the region, the zone and a slow node.
fn ranked(
    view: &View,
    state: &CatalogState,
    group: &Group,
    than: Option<ReplicaId>,
) -> Vec<ReplicaId> {
    let zone = state.cluster_settings().preferred_zone;
    let is_elsewhere =
        |worker| !zone.is_empty() && state.worker(worker).is_none_or(|worker| worker.zone != zone);
    let region = group.leading_region().filter(|_| group.placement.is_some() || zone.is_empty());
    let is_abroad = |worker| {
        region.is_some_and(|region| state.worker(worker).is_none_or(|it| it.region != region))
    };
    let rank = |at: usize, worker| {
        (
            is_abroad(worker),
            is_elsewhere(worker),
            view.is_slow(worker),
            at > 0 && group.id != GroupId::CATALOG,
        )
    };
    let mut ranks: Vec<_> = group
        .wanted
        .iter()
        .enumerate()
        .map(|(at, wanted)| (rank(at, wanted.worker), wanted.id))
        .collect();
    ranks.sort_unstable();
    let limit = ranks.iter().find(|(_, id)| Some(*id) == than).map(|(rank, _)| *rank);
    ranks
        .into_iter()
        .filter(|(rank, _)| limit.is_none_or(|limit| *rank < limit))
        .map(|(_, id)| id)
        .collect()
}

async fn leave(replica: &Replica, view: &View, drain: Drain<'_>) -> Option<ReplicaId> {
    let (began, mut limit) = (Instant::now(), DRAIN_FIRST);
    loop {
        let state = view.cache.current();
        let candidates = ranked(view, &state, state.group(replica.key().group)?, None);
        let is_waited_for = |member: &MemberStatus| {
            member.replica.id != replica.key().id && member.is_reachable && !member.is_caught_up()
        };
        match replica.successor(candidates).await {
            Some(successor) if drain(limit).await || began.elapsed() >= LEAVE_LIMIT => {
                return Some(successor);
            }
            Some(_) => limit = DRAIN_MAX.min(2 * limit),
            None if began.elapsed() < SUCCESSOR_LIMIT
                && replica.member_statuses().iter().any(is_waited_for) => {}
            None => return None,
        }
        tokio::time::sleep(DRAIN_PAUSE).await;
    }
}
