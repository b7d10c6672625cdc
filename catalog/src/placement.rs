//! Partition maps for new relations.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{PartitionId, RelationId, ShardId};

use crate::error::CatalogError;
use crate::objects::placements::Placement;
use crate::objects::{FIRST_EPOCH, Group, Partition, PartitionMap};
use crate::state::CatalogState;

/// A map for a new relation whose partitions begin at `lowers` (the first one empty): spread over
/// the live groups with that placement, and over each group's shards. `first_id` is the first of as
/// many reserved ids.
pub fn place(
    state: &CatalogState,
    placement: Option<Arc<Placement>>,
    relation: RelationId,
    lowers: &[Bytes],
    first_id: u64,
) -> Result<PartitionMap, CatalogError> {
    let groups = groups_with(state, placement.as_deref());
    let map = place_in(&groups, &mut loads(state, &groups), relation, lowers, first_id)?;
    Ok(with_placement(map, placement))
}

/// The same in the *home group*, the oldest live one. Tables that ask for no partitioning begin
/// there, so that an application which has only such tables commits in one group.
pub fn place_at_home(
    state: &CatalogState,
    placement: Option<Arc<Placement>>,
    relation: RelationId,
    lowers: &[Bytes],
    first_id: u64,
) -> Result<PartitionMap, CatalogError> {
    let home = groups_with(state, placement.as_deref()).into_iter().min_by_key(|group| group.id);
    let home = home.as_slice();
    let map = place_in(home, &mut loads(state, home), relation, lowers, first_id)?;
    Ok(with_placement(map, placement))
}

fn with_placement(mut map: PartitionMap, placement: Option<Arc<Placement>>) -> PartitionMap {
    map.partitions.iter_mut().for_each(|partition| partition.placement.clone_from(&placement));
    map
}

/// The live groups with a placement, one for each worker. While no group has it, as after a
/// restore, ordinary ones stand in, and a plan moves the partitions when it can.
fn groups_with<'a>(state: &'a CatalogState, wish: Option<&Placement>) -> Vec<&'a Arc<Group>> {
    let leaders = if wish.is_some() { state.leaders_for(wish) } else { Vec::new() };
    let ids: Vec<_> = leaders.into_iter().filter_map(|at| state.group_at(at, wish)).collect();
    if ids.is_empty() {
        return open_groups(state);
    }
    state.live_groups().filter(|group| ids.contains(&group.id)).collect()
}

/// The maps of a `backup` for the groups of this cluster, with their bounds. Relations that were
/// partitioned alike and co-located stay together. `first_id` is the first of as many reserved ids
/// as they have partitions.
pub(crate) fn place_restored(
    state: &CatalogState,
    backup: &CatalogState,
    mut first_id: u64,
) -> Result<Vec<PartitionMap>, CatalogError> {
    let groups = open_groups(state);
    let (mut loads, mut placed, mut maps) =
        (loads(state, &groups), HashMap::new(), Vec::<PartitionMap>::new());
    for old in backup.partition_maps() {
        let positions: Vec<_> = old
            .partitions
            .iter()
            .map(|partition| (&partition.lower, partition.group, partition.shard))
            .collect();
        let lowers: Vec<Bytes> =
            old.partitions.iter().map(|partition| partition.lower.clone()).collect();
        let is_unasked = backup
            .table_of_storage(old.relation)
            .is_some_and(|table| table.partitioning.is_unasked());
        let mut map = match *placed.entry(positions).or_insert(maps.len()) {
            alike if alike < maps.len() => colocate(&maps[alike], old.relation, first_id),
            _ if is_unasked && lowers.len() == 1 && !groups.is_empty() => {
                place_in(&groups[..1], &mut loads[..1], old.relation, &lowers, first_id)?
            }
            _ => place_in(&groups, &mut loads, old.relation, &lowers, first_id)?,
        };
        for (new, old) in map.partitions.iter_mut().zip(&old.partitions) {
            (new.is_split_by_policy, new.is_isolated) = (old.is_split_by_policy, old.is_isolated);
            new.placement.clone_from(&old.placement);
        }
        first_id += lowers.len() as u64;
        maps.push(map);
    }
    Ok(maps)
}

fn loads(state: &CatalogState, groups: &[&Arc<Group>]) -> Vec<usize> {
    groups.iter().map(|group| group.home().map_or(0, |home| state.partitions_at(home))).collect()
}

/// The live groups that take new partitions: one for each worker that stays, or else any.
fn open_groups(state: &CatalogState) -> Vec<&Arc<Group>> {
    let homes = state.open_homes();
    let open: Vec<_> = state
        .live_groups()
        .filter(|group| homes.iter().any(|(_, home)| *home == group.id))
        .collect();
    let is_ordinary = |group: &&Arc<Group>| !group.is_closed && group.placement.is_none();
    if open.is_empty() { state.live_groups().filter(is_ordinary).collect() } else { open }
}

fn place_in(
    groups: &[&Arc<Group>],
    loads: &mut [usize],
    relation: RelationId,
    lowers: &[Bytes],
    first_id: u64,
) -> Result<PartitionMap, CatalogError> {
    if groups.is_empty() {
        return Err(CatalogError::NoWorkers);
    }
    let owners = partition::balance::place(lowers.len(), loads);
    let partitions = lowers.iter().zip(owners).zip(first_id..).map(|((lower, owner), id)| {
        let group = groups[owner];
        let shard = u32::try_from(loads[owner]).unwrap_or(0) % group.shards.max(1);
        loads[owner] += 1;
        Partition::new(PartitionId(id), lower.clone(), group.id, ShardId(shard))
    });
    Ok(PartitionMap::new(relation, partitions.collect()))
}

/// A map for a new relation with the ranges, groups and shards of another.
pub fn colocate(map: &PartitionMap, relation: RelationId, first_id: u64) -> PartitionMap {
    let partitions = map.partitions.iter().zip(first_id..);
    let partitions = partitions.map(|(p, id)| Partition {
        id: PartitionId(id),
        epoch: FIRST_EPOCH,
        arrival: None,
        ..p.clone()
    });
    PartitionMap::new(relation, partitions.collect())
}
