//! Decides where the copies of each group should be ([`partition::replicas`]), and when a worker is
//! gone for good.
//!
//! The catalog only states what it wants. A worker creates the replicas that it is given, and each
//! group's leader changes the group's membership and reports it.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::time::Duration;

use common::ids::{CatalogVersion, GroupId, WorkerId};
use partition::replicas::{Node, copies, even_out, place};
use rpc::host_api::{Members, Replica};

use crate::error::CatalogError;
use crate::objects::{Group, RebalanceMode, Worker, WorkerState};
use crate::service::CatalogService;
use crate::state::CatalogState;
use crate::state::changes::Change;

impl CatalogService {
    /// Brings the wanted replicas of all groups up to date.
    pub(super) fn place_replicas(&self) -> Result<CatalogVersion, CatalogError> {
        self.change(|state| Ok(placement(state)))
    }

    pub(super) fn note_members(
        &self,
        id: GroupId,
        epoch: u64,
        members: Members,
    ) -> Result<(), CatalogError> {
        self.change(|state| {
            let Some(known) =
                state.group(id).filter(|known| known.members.version <= members.version)
            else {
                return Ok(Vec::new());
            };
            let mut group = Group { members, ..Group::clone(known) };
            let members: Vec<Replica> =
                group.members.voters.iter().chain(&group.members.learners).copied().collect();
            if epoch == group.epoch {
                group.retiring.retain(|replica| members.contains(replica));
            }
            for member in members {
                if group.replica_on(member.worker).is_none() {
                    group.last_replica = group.last_replica.max(member.id);
                    group.retiring.push(member);
                }
            }
            Ok(if group == **known { Vec::new() } else { vec![Change::PutGroup(group)] })
        })?;
        self.place_replicas().map(drop)
    }

    /// Removes a worker that has been silent for longer than the cluster's setting, if its copies
    /// can be rebuilt elsewhere. While more than a third of the nodes are down the cause is more
    /// likely the network, and nobody is removed.
    pub(super) fn remove_dead_workers(&self) -> Result<(), CatalogError> {
        let state = self.state();
        let limit = Duration::from_millis(state.cluster_settings().dead_after_ms);
        let members = || state.hosts().filter(|worker| !worker.is_removed);
        let down = || members().filter(|worker| worker.state == WorkerState::Down);
        if limit.is_zero() || 3 * down().count() > members().count() {
            return Ok(());
        }
        if let Some(dead) = down()
            .find(|worker| self.silence(worker.id) > limit && can_be_replaced(&state, worker.id))
        {
            self.change(|state| Ok(removal(state, dead.id, false).unwrap_or_default()))?;
            if self.state().worker(dead.id).is_some_and(|worker| worker.is_removed) {
                tracing::warn!(
                    worker = %dead.id,
                    "a worker was silent for longer than partita.dead_after, and is removed"
                );
            }
        }
        Ok(())
    }
}

/// Whether each group that has a copy on the worker can have as many without it.
fn can_be_replaced(state: &CatalogState, id: WorkerId) -> bool {
    state.all_groups().filter(|group| group.replica_on(id).is_some()).all(|group| {
        let others = state.hosts().filter(|worker| worker.id != id && group.admits(worker)).count();
        group.is_replicated
            && others > 0
            && copies(state.copies_asked(group), others) >= group.wanted.len()
            && group.placement.as_ref().is_none_or(|it| state.obstacle_to(it, Some(id)).is_none())
    })
}

/// The changes that remove a worker. One that `is_running` hands its copies over; without one that
/// is not, each group must keep a majority.
pub(super) fn removal(
    state: &CatalogState,
    id: WorkerId,
    is_running: bool,
) -> Result<Vec<Change>, CatalogError> {
    let worker = state.worker(id).ok_or(CatalogError::MissingWorker(id))?;
    if worker.is_removed {
        return Ok(Vec::new());
    }
    for group in state
        .all_groups()
        .filter(|group| group.members.voters.iter().any(|voter| voter.worker == id))
    {
        let voters = &group.members.voters;
        let staying = voters
            .iter()
            .filter(|voter| voter.worker != id && !is_gone(state, voter.worker))
            .count();
        let has_successor = is_running
            && state.hosts().any(|other| other.id != id && group.admits(other))
            && !worker.address.is_empty();
        if !(has_successor
            || 2 * staying > voters.len()
            || (!is_running && is_empty(state, group.id)))
        {
            return Err(CatalogError::NeededWorker { worker: id, group: group.id });
        }
    }
    let state = if is_running { worker.state } else { WorkerState::Down };
    Ok(vec![Change::PutWorker(Worker { is_removed: true, state, ..Worker::clone(worker) })])
}

fn is_gone(state: &CatalogState, id: WorkerId) -> bool {
    state.worker(id).is_none_or(|worker| worker.is_removed && worker.state == WorkerState::Down)
}

fn is_empty(state: &CatalogState, group: GroupId) -> bool {
    group != GroupId::CATALOG && state.partitions_on(group) == 0
}

/// The changes that give each group the replicas that it should have, and drop the empty groups
/// that have lost their majority for good.
fn placement(state: &CatalogState) -> Vec<Change> {
    let mut loads: HashMap<WorkerId, usize> = HashMap::new();
    state
        .all_groups()
        .flat_map(|group| &group.wanted)
        .for_each(|replica| *loads.entry(replica.worker).or_default() += 1);
    let mut changes = Vec::new();
    for group in state.all_groups() {
        let voters = &group.members.voters;
        if 2 * voters.iter().filter(|voter| is_gone(state, voter.worker)).count() >= voters.len() {
            changes.extend(is_empty(state, group.id).then_some(Change::DropGroup(group.id)));
            continue;
        }
        // Others cannot reach a copy inside a process without an address.
        let is_reachable = voters.iter().all(|voter| {
            state.worker(voter.worker).is_some_and(|worker| !worker.address.is_empty())
        });
        if !(group.is_replicated || (is_reachable && state.is_live(group.id))) {
            continue;
        }
        let nodes = holders(state, group, &loads);
        let current: Vec<WorkerId> = group.wanted.iter().map(|replica| replica.worker).collect();
        let next = voters_for(state, group, &current, &nodes);
        let readers = group.readers.iter().map(|reader| reader.worker);
        let readers: Vec<WorkerId> =
            readers.filter(|id| nodes.iter().any(|node| node.id == *id)).collect();
        if next != current || readers.len() != group.readers.len() {
            next.iter()
                .filter(|id| !current.contains(id))
                .for_each(|id| *loads.entry(*id).or_default() += 1);
            changes.push(Change::PutGroup(group.placed(&next, &readers)));
        }
    }
    if changes.is_empty() && state.cluster_settings().rebalance == RebalanceMode::Auto {
        changes.extend(evened_group(state, &loads).map(Change::PutGroup));
    }
    changes
}

/// The nodes that should hold a group, the preferred leader first.
fn voters_for(
    state: &CatalogState,
    group: &Group,
    current: &[WorkerId],
    nodes: &[Node<'_>],
) -> Vec<WorkerId> {
    let mut next = place(current, nodes, state.copies_asked(group));
    let Some(placement) = &group.placement else { return next };
    let stays = |id: &WorkerId| state.worker(*id).is_some_and(|worker| !worker.is_removed);
    // A node that has restarted under another region is no reason to give up copies.
    if next.len() < current.len() && current.iter().all(stays) && nodes.len() < current.len() {
        return current.to_vec();
    }
    next.sort_by_key(|id| state.worker(*id).is_none_or(|it| it.region != placement.region));
    next
}

/// The nodes that may hold a copy of a group.
fn holders<'a>(
    state: &'a CatalogState,
    group: &Group,
    loads: &HashMap<WorkerId, usize>,
) -> Vec<Node<'a>> {
    let (home, minority) = (group.placement.as_ref(), state.copies_asked(group) / 2);
    let able = state.hosts().filter(|worker| group.admits(worker));
    able.map(|worker| Node {
        id: worker.id,
        region: &worker.region,
        zone: &worker.zone,
        home_copies: home.filter(|home| home.region == worker.region).map_or(0, |_| minority),
        is_up: worker.state == WorkerState::Up,
        load: loads.get(&worker.id).copied().unwrap_or(0),
    })
    .collect()
}

/// A group with one copy moved from a node that holds many to one that holds few. Only one copy is
/// on its way at a time, and none while anything else changes.
fn evened_group(state: &CatalogState, loads: &HashMap<WorkerId, usize>) -> Option<Group> {
    let is_settled = |group: &Group| {
        let voters = &group.members.voters;
        group.retiring.is_empty() && group.wanted.iter().all(|wanted| voters.contains(wanted))
    };
    let stays = |worker: &Worker| {
        worker.is_removed || (worker.state == WorkerState::Up && !state.is_draining(worker.id))
    };
    if !state.all_groups().all(|group| is_settled(group)) || !state.hosts().all(|it| stays(it)) {
        return None;
    }
    let better = state.all_groups().filter_map(|group| {
        let readers: Vec<WorkerId> = group.readers.iter().map(|reader| reader.worker).collect();
        let current: Vec<WorkerId> = group.wanted.iter().map(|replica| replica.worker).collect();
        let mut nodes = holders(state, group, loads);
        nodes.retain(|node| !readers.contains(&node.id));
        let (gap, next) = even_out(&current, &nodes)?;
        // Of equal moves, the one with least to copy. The catalog's is the last.
        let cost = (group.id == GroupId::CATALOG, state.partitions_on(group.id));
        Some(((gap, Reverse(cost)), group.placed(&next, &readers)))
    });
    better.max_by_key(|(rank, _)| *rank).map(|(_, group)| group)
}
