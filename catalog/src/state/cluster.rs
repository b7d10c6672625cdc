//! The workers, groups and settings in a state.

use std::sync::Arc;

use common::error::Report;
use common::ids::{CatalogVersion, GroupId, WorkerId};
use common::sqlstate::SqlState;

use crate::error::CatalogError;
use crate::objects::{ClusterSettings, Group, PartitionMap, TimestampSource, Worker, WorkerState};
use crate::state::CatalogState;
use crate::state::contents::Contents;

/// The key of the cluster's settings.
const SETTINGS: &str = "cluster";
/// With more nodes than this, commits wait for their timestamps rather than call the oracle, and
/// with more than the second, snapshots do. A wait takes a millisecond or two.
const NODES_FOR_COMMIT_CALLS: usize = 5;
const NODES_FOR_SNAPSHOT_CALLS: usize = 24;

impl Contents {
    /// Answers [`CatalogState::is_upgraded`], also for a state that is still being built.
    pub(crate) fn is_upgraded(&self) -> bool {
        self.workers.values().all(|host| host.is_removed || host.protocol >= rpc::PROTOCOL)
    }
}

impl CatalogState {
    /// A worker by id: also a removed one, and a node that only runs the catalog.
    pub fn worker(&self, id: WorkerId) -> Option<&Arc<Worker>> {
        self.contents().workers.get(&id)
    }

    /// All nodes with a directory that belong to the cluster or still hold a replica, by id.
    pub fn hosts(&self) -> impl Iterator<Item = &Arc<Worker>> {
        self.contents()
            .workers
            .values()
            .filter(|worker| !worker.is_removed || self.holds_replicas(worker.id))
    }

    /// Whether every node with a directory has reported this release's [`rpc::PROTOCOL`]. Until
    /// then, nothing may be stored or sent that the last release would misread.
    ///
    /// Older releases need no gate, because their nodes cannot connect. A node that is still
    /// recorded with such a version is stopped.
    pub fn is_upgraded(&self) -> bool {
        !self.derived.has_old_nodes
    }

    /// Refuses a feature with 55000 until the cluster [is upgraded](Self::is_upgraded).
    pub fn require_upgraded(&self, feature: &str) -> Result<(), Report> {
        if self.is_upgraded() {
            return Ok(());
        }
        let message = format!("{feature} needs all nodes to run this release");
        Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
            .with_hint("Upgrade all nodes first."))
    }

    /// Those of [`Self::hosts`] that store partitions.
    pub fn workers(&self) -> impl Iterator<Item = &Arc<Worker>> {
        self.hosts().filter(|worker| worker.shards > 0)
    }

    /// Whether a worker must keep any replica.
    pub fn holds_replicas(&self, worker: WorkerId) -> bool {
        self.all_groups().any(|group| group.replica_on(worker).is_some())
    }

    /// A group by id.
    pub fn group(&self, id: GroupId) -> Option<&Arc<Group>> {
        self.contents().groups.get(&id)
    }

    /// All groups by id; the catalog's is the first, once its node has registered.
    pub fn all_groups(&self) -> impl Iterator<Item = &Arc<Group>> {
        self.contents().groups.values()
    }

    /// The groups that store partitions, by id.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<Group>> {
        self.all_groups().filter(|group| group.id != GroupId::CATALOG)
    }

    /// Whether a majority of a group's voters is up.
    pub fn is_live(&self, group: GroupId) -> bool {
        let is_up = |id| self.worker(id).is_some_and(|worker| worker.state == WorkerState::Up);
        let voters = self.group(group).map_or(&[][..], |group| &group.members.voters);
        2 * voters.iter().filter(|voter| is_up(voter.worker)).count() > voters.len()
    }

    /// Those of [`Self::groups`] that are [live](Self::is_live).
    pub fn live_groups(&self) -> impl Iterator<Item = &Arc<Group>> {
        self.groups().filter(|group| self.is_live(group.id))
    }

    /// The worker for which a group of that id would be created, and its number there.
    pub(crate) fn founder_of_future(&self, id: GroupId) -> Option<(&Arc<Worker>, u32)> {
        let (worker, number) = Group::origin(id);
        let worker = self.worker(worker).filter(|it| it.may_hold(id) && it.groups_created < number);
        Some((worker?, number))
    }

    /// The worker that leads a group while all is well, or will once the group is created.
    pub fn home_of(&self, id: GroupId) -> Option<WorkerId> {
        let future = || self.founder_of_future(id).map(|(worker, _)| worker.id);
        self.group(id).map_or_else(future, |group| group.home())
    }

    /// The partitions in the groups that are at home on a worker.
    pub(crate) fn partitions_at(&self, worker: WorkerId) -> usize {
        let own = self.groups().filter(|group| group.home() == Some(worker));
        own.map(|group| self.partitions_on(group.id)).sum()
    }

    /// Whether the catalog has created that group, and then closed it or dropped it.
    pub fn is_closed(&self, id: GroupId) -> bool {
        is_closed(self.contents(), id)
    }

    /// Whether commits are to wait for their timestamps even where a call would be a little faster.
    pub(crate) fn commits_spare_oracle(&self) -> bool {
        self.spares_oracle(NODES_FOR_COMMIT_CALLS)
    }

    /// The same for snapshots, or whether a node may have bounds that are narrower than a call.
    pub fn snapshots_spare_oracle(&self) -> bool {
        self.spares_oracle(NODES_FOR_SNAPSHOT_CALLS)
            || self.cluster_settings().max_clock_offset_ms > 0
    }

    fn spares_oracle(&self, nodes: usize) -> bool {
        match self.cluster_settings().timestamps {
            TimestampSource::Auto => self.hosts().nth(nodes).is_some(),
            source => source == TimestampSource::Local,
        }
    }

    /// The cluster's settings.
    pub fn cluster_settings(&self) -> ClusterSettings {
        self.contents()
            .settings
            .get(&SETTINGS.to_owned())
            .map(|settings| ClusterSettings::clone(settings))
            .unwrap_or_default()
    }
}

fn is_closed(contents: &Contents, id: GroupId) -> bool {
    Group::is_created(id) && contents.groups.get(&id).is_none_or(|group| group.is_closed)
}

/// Adds or replaces a map, unless it was planned for a group that has been closed since.
pub(super) fn put_map(contents: &mut Contents, map: PartitionMap) -> Result<(), CatalogError> {
    if map.partitions.iter().any(|partition| is_closed(contents, partition.group)) {
        return Err(stale(contents));
    }
    contents.maps.insert(map.relation, map);
    Ok(())
}

/// The proposer has worked from another state.
pub(super) fn stale(contents: &Contents) -> CatalogError {
    let current = CatalogVersion(contents.version.0.saturating_sub(1));
    CatalogError::Stale { proposed_on: CatalogVersion(current.0.saturating_sub(1)), current }
}

/// Replaces the settings, unless they have changed since the proposer read them.
pub(crate) fn put_settings(
    contents: &mut Contents,
    settings: &ClusterSettings,
) -> Result<(), CatalogError> {
    if contents.settings.get(&SETTINGS.to_owned()).map_or(0, |known| known.revision)
        != settings.revision
    {
        return Err(stale(contents));
    }
    contents.settings.insert(
        SETTINGS.to_owned(),
        ClusterSettings { revision: settings.revision + 1, ..settings.clone() },
    );
    Ok(())
}

/// Adds or changes a worker. A new one founds a group, whose shards follow the worker's until it is
/// replicated.
pub(crate) fn put_worker(contents: &mut Contents, worker: &Worker) {
    let id = GroupId::founded_by(worker.id);
    let follows = contents
        .groups
        .get(&id)
        .is_none_or(|group| !group.is_replicated && group.shards != worker.shards);
    if follows && worker.shards > 0 && !worker.is_removed {
        contents.groups.insert(id, Group::founded(id, worker.id, worker.shards));
    }
    contents.workers.insert(worker.id, worker.clone());
}

/// Gives each worker of a state from before format 3 the group that it has founded.
pub(crate) fn add_founded_groups(contents: &mut Contents) {
    let lacks_group =
        |worker: &&Arc<Worker>| !contents.groups.contains_key(&GroupId::founded_by(worker.id));
    for worker in contents.workers.values().filter(lacks_group).cloned().collect::<Vec<_>>() {
        put_worker(contents, &worker);
    }
}

/// Gives a group these read replicas.
pub(super) fn set_readers(
    next: &mut Contents,
    id: GroupId,
    epoch: u64,
    readers: &[WorkerId],
) -> Result<(), CatalogError> {
    let group = next
        .groups
        .get(&id)
        .filter(|group| group.epoch == epoch)
        .ok_or(CatalogError::ChangedGroup(id))?;
    let voters: Vec<WorkerId> = group.wanted.iter().map(|replica| replica.worker).collect();
    let placed = group.placed(&voters, readers);
    next.groups.insert(id, placed);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_changes_from_the_same_settings_the_second_is_refused() {
        let (mut contents, read) = (Contents::default(), ClusterSettings::default());
        put_settings(&mut contents, &ClusterSettings { replicas: 5, ..read.clone() }).unwrap();
        let refused = put_settings(&mut contents, &ClusterSettings { dead_after_ms: 1, ..read });
        assert!(matches!(refused, Err(CatalogError::Stale { .. })), "{refused:?}");
        assert_eq!(contents.settings.get(&SETTINGS.to_owned()).unwrap().replicas, 5);
    }
}
