//! Which nodes and groups suit a placement, and the layout that a table has.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{GroupId, WorkerId};

use crate::objects::layouts::{IndexLayout, KeyLayout, TableLayout};
use crate::objects::placements::{Placement, Survival};
use crate::objects::{Group, Index, IndexScope, Partition, PartitionMap, Table, Worker};
use crate::state::CatalogState;
use crate::state::terms::Term;

impl CatalogState {
    /// The regions that have nodes.
    pub fn regions(&self) -> BTreeSet<&str> {
        self.hosts().map(|host| host.region.as_str()).filter(|name| !name.is_empty()).collect()
    }

    /// The maps that have a placement or an isolated tenant.
    pub fn pinned_maps(&self) -> impl Iterator<Item = &Arc<PartitionMap>> {
        self.contents().maps.find(Term::PINNED)
    }

    /// The placement of a table and of its global indexes. One that is being created has that of
    /// its partner, or else of the database.
    pub fn placement_of(&self, table: &Table) -> Option<Arc<Placement>> {
        let of_partner = || self.partition_map(self.table(table.colocated_with?)?.storage);
        match self.partition_map(table.storage).or_else(of_partner) {
            Some(map) => map.placement().cloned(),
            None => self.default_placement(),
        }
    }

    /// That of this database's new tables.
    pub fn default_placement(&self) -> Option<Arc<Placement>> {
        self.database(self.own_database())?.placement.clone()
    }

    /// The group at a worker that takes partitions with that placement: the one that the worker has
    /// founded, if that suits.
    pub fn group_at(&self, worker: WorkerId, placement: Option<&Placement>) -> Option<GroupId> {
        let own = self.groups().filter(|group| {
            group.home() == Some(worker)
                && !group.is_closed
                && group.placement.as_deref() == placement
        });
        own.map(|group| group.id).min_by_key(|group| *group != GroupId::founded_by(worker))
    }

    /// The workers that may hold copies under a placement.
    fn admitted(&self, placement: &Placement) -> Vec<&Worker> {
        let able = self.workers().filter(|it| it.may_hold(GroupId::founded_by(it.id)));
        able.filter(|worker| placement.admits(worker)).map(AsRef::as_ref).collect()
    }

    /// The workers that stay, and may lead partitions with a placement. The reserved ones are left
    /// out if that leaves any.
    pub fn leaders_for(&self, placement: Option<&Placement>) -> Vec<WorkerId> {
        let Some(placement) = placement else {
            return self.open_homes().into_iter().map(|(worker, _)| worker).collect();
        };
        let mut able = self.admitted(placement);
        able.retain(|worker| worker.region == placement.region && !self.is_draining(worker.id));
        let are_all_reserved = able.iter().all(|worker| worker.is_reserved);
        able.iter().filter(|it| are_all_reserved || !it.is_reserved).map(|it| it.id).collect()
    }

    /// Why the cluster cannot meet a placement, or could not without one worker.
    pub fn obstacle_to(&self, placement: &Placement, without: Option<WorkerId>) -> Option<String> {
        let mut nodes = self.admitted(placement);
        nodes.retain(|node| Some(node.id) != without);
        placement.obstacle(&nodes)
    }

    /// Why a group's copies do not meet its placement.
    pub fn shortfall_of(&self, group: &Group) -> Option<String> {
        let voters = group.members.voters.iter().filter_map(|voter| self.worker(voter.worker));
        group.placement.as_ref()?.shortfall(&voters.map(AsRef::as_ref).collect::<Vec<_>>())
    }

    /// The copies that a group gets if there are enough nodes.
    pub(crate) fn copies_asked(&self, group: &Group) -> usize {
        let setting = self.cluster_settings().replicas as usize;
        let Some(placement) = &group.placement else { return setting };
        let needed = placement.copies(&self.admitted(placement));
        if placement.survives == Survival::Zone { needed.max(setting) } else { needed }
    }

    /// The copies that the setting, a group's placement and the nodes allow.
    pub fn copies_allowed(&self, group: &Group) -> usize {
        let nodes = self.hosts().filter(|host| group.admits(host)).count();
        partition::replicas::copies(self.copies_asked(group), nodes)
    }

    /// Whether a partition's group has another placement than it asks for, as after a restore.
    pub fn is_misplaced(&self, partition: &Partition) -> bool {
        self.group(partition.group).is_some_and(|group| group.placement != partition.placement)
    }

    /// How a table and its indexes are partitioned.
    pub fn layout_of(&self, table: &Table) -> Option<TableLayout> {
        let of_index = |index: &Arc<Index>| {
            let global = match &index.scope {
                IndexScope::Local => None,
                IndexScope::Global { partitioning, maintenance } => {
                    let map = self.partition_map(index.storage)?;
                    Some((KeyLayout::of(partitioning, &map), *maintenance))
                }
            };
            Some(IndexLayout { oid: index.oid, global, options: index.options.clone() })
        };
        Some(TableLayout {
            rows: KeyLayout::of(&table.partitioning, &*self.partition_map(table.storage)?),
            colocated_with: table.colocated_with,
            options: table.options.clone(),
            indexes: self.indexes_of(table).filter_map(of_index).collect(),
        })
    }
}
