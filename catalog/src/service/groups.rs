//! The life of the groups that are created for [divisions and placements](crate::rebalance).
//!
//! 1. **Create.** A worker makes an empty replica, and the group grows to its copies as any other.
//! 2. **Close.** A group that has been empty for longer than any snapshot is old takes no
//!    partitions again. Its leader then refuses all prepares, and says so once it has none left.
//! 3. **Drop.** When all other groups have decided their prepares from before that report, nobody
//!    will ask it for an outcome, and it goes with its replicas.
//!
//! What is noted here is not stored. A new leader of the catalog waits again.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use common::ids::{GroupId, Timestamp};
use rpc::catalog_api::Undecided;

use super::CatalogService;
use crate::error::CatalogError;
use crate::objects::placements::Placement;
use crate::objects::{Group, Worker};
use crate::state::CatalogState;
use crate::state::changes::Change;

/// What the catalog has seen and heard of the groups.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The point up to which each group's prepares are decided.
    decided: HashMap<GroupId, Timestamp>,
    /// The prepares that hold those points back.
    undecided: BTreeMap<GroupId, Undecided>,
    /// Since when a created group has been unused, or if it is closed, done.
    since: BTreeMap<GroupId, Timestamp>,
}

impl CatalogService {
    /// Creates a group that a plan names, unless it was created before.
    pub(crate) fn create_group(
        &self,
        id: GroupId,
        placement: Option<Arc<Placement>>,
    ) -> Result<(), CatalogError> {
        self.change(|state| {
            let Some((worker, number)) = state.founder_of_future(id) else { return Ok(Vec::new()) };
            Ok(vec![
                Change::PutWorker(Worker { groups_created: number, ..Worker::clone(worker) }),
                Change::PutGroup(Group {
                    is_replicated: true,
                    placement,
                    ..Group::founded(id, worker.id, 1)
                }),
            ])
        })?;
        self.place_replicas().map(drop)
    }

    /// See [`rpc::catalog_api::CatalogApi::prepares_decided`].
    pub(super) fn note_decided(
        &self,
        group: GroupId,
        up_to: Timestamp,
    ) -> Vec<(GroupId, Timestamp)> {
        // Schema changes that are prepared later belong to commits above this timestamp.
        let now = self.oracle.take(1).unwrap_or(Timestamp::MIN);
        let state = self.state();
        let prepared = state.pending_changes().filter(|(_, pending)| pending.prepared.is_some());
        let own = prepared.map(|(id, _)| Timestamp(id.0)).fold(now, Timestamp::min);
        let decided = &mut self.groups.lock().decided;
        decided.insert(group, up_to);
        // A group that was dropped asks nobody any more.
        let ever = state.contents().workers.values().flat_map(|worker| worker.groups());
        decided.extend(ever.filter(|id| state.group(*id).is_none()).map(|id| (id, Timestamp::MAX)));
        decided
            .iter()
            .map(|(group, up_to)| (*group, *up_to))
            .chain([(GroupId::CATALOG, own)])
            .collect()
    }

    /// See [`rpc::catalog_api::CatalogApi::exchange_decisions`].
    pub(super) fn note_undecided(
        &self,
        group: GroupId,
        undecided: Undecided,
    ) -> Vec<(GroupId, Undecided)> {
        let state = self.state();
        let all = &mut self.groups.lock().undecided;
        all.insert(group, undecided);
        all.retain(|id, it| !it.transactions.is_empty() && state.group(*id).is_some());
        all.iter().map(|(id, it)| (*id, it.clone())).collect()
    }

    /// Closes and drops the groups whose time has come.
    pub(super) fn retire_groups(&self) -> Result<(), CatalogError> {
        if !self.state().groups().any(|group| Group::is_created(group.id)) {
            return Ok(());
        }
        self.change(|state| {
            let oldest =
                state.holds().map(|hold| hold.at).fold(self.unread_below(), Timestamp::min);
            let mut reports = self.groups.lock();
            Ok(reports.retirements(state, self.oracle.take(1)?, oldest))
        })
        .map(drop)
    }
}

impl Reports {
    /// Nobody reads a snapshot below `oldest`.
    fn retirements(
        &mut self,
        state: &CatalogState,
        now: Timestamp,
        oldest: Timestamp,
    ) -> Vec<Change> {
        let (used, before) = (named_groups(state), std::mem::take(&mut self.since));
        let decided = |id| self.decided.get(&id).copied().unwrap_or_default();
        let all_decided = state.groups().map(|group| decided(group.id)).min().unwrap_or_default();
        let mut changes = Vec::new();
        for group in state.groups().filter(|group| Group::is_created(group.id)) {
            let (id, since) = (group.id, before.get(&group.id).copied().unwrap_or(now));
            match group.is_closed {
                _ if state.partitions_on(id) > 0 || used.contains(&id) => {}
                false if since < oldest => {
                    changes
                        .push(Change::PutGroup(Group { is_closed: true, ..Group::clone(group) }));
                }
                true if decided(id) < Timestamp::MAX => {}
                true if since < all_decided => changes.push(Change::DropGroup(id)),
                _ => _ = self.since.insert(id, since),
            }
        }
        changes
    }
}

/// The groups that have former partitions or a part of the stream, or may be about to get new ones.
fn named_groups(state: &CatalogState) -> BTreeSet<GroupId> {
    let open = state.plans().filter(|plan| plan.state.is_open());
    let actions: Vec<_> = open.flat_map(|plan| state.steps(plan.id)).map(|it| &it.action).collect();
    let of_databases = state.databases().filter_map(|database| database.placement.as_ref());
    let placements: BTreeSet<_> =
        actions.iter().filter_map(|action| action.placement()).chain(of_databases).collect();
    let placed = state
        .groups()
        .filter(|group| group.placement.as_ref().is_some_and(|own| placements.contains(own)));
    let planned = actions.iter().filter_map(|action| action.target());
    planned
        .chain(placed.map(|group| group.id))
        .chain(state.handovers().map(|handover| handover.to))
        .chain(state.retired_partitions().map(|retired| retired.placed.partition.group))
        .chain(state.stream_members())
        .chain(state.homes().into_iter().map(|(_, group)| group))
        .collect()
}

#[cfg(test)]
mod tests {
    use common::ids::{RelationId, WorkerId};

    use super::*;
    use crate::objects::{Partition, PartitionMap};

    #[test]
    fn an_empty_group_goes_only_when_nobody_can_read_it_or_ask_it() {
        let (worker, at) = (WorkerId(1), Timestamp);
        let (founded, id) = (GroupId::founded_by(worker), Group::created_id(worker, 1).unwrap());
        let begun = [
            Change::PutWorker(Worker::new(worker, "a:1".to_owned(), 1)),
            Change::PutGroup(Group::founded(id, worker, 1)),
        ];
        let open = CatalogState::default().apply(&begun, at(1)).unwrap();
        let mut reports = Reports::default();
        assert_eq!(reports.retirements(&open, at(10), at(5)), []);
        assert_eq!(reports.retirements(&open, at(20), at(10)), [], "a snapshot may have its rows");
        let closed = open.apply(&reports.retirements(&open, at(30), at(11)), at(30)).unwrap();
        let partition =
            Partition::new(Default::default(), Default::default(), id, Default::default());
        let late = Change::PutPartitionMap(PartitionMap::new(RelationId(9), vec![partition]));
        assert!(matches!(closed.apply(&[late], at(31)), Err(CatalogError::Stale { .. })));

        reports.decided.extend([(founded, at(35)), (id, at(35))]);
        assert_eq!(reports.retirements(&closed, at(40), at(39)), [], "it may still prepare");
        reports.decided.insert(id, Timestamp::MAX);
        assert_eq!(reports.retirements(&closed, at(50), at(49)), []);
        assert_eq!(reports.retirements(&closed, at(60), at(59)), [], "another group may ask it");
        reports.decided.insert(founded, at(51));
        assert_eq!(reports.retirements(&closed, at(70), at(69)), [Change::DropGroup(id)]);
    }
}
