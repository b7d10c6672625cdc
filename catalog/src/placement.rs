//! Partition maps for new relations.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{PartitionId, RelationId, ShardId};

use crate::error::CatalogError;
use crate::objects::{FIRST_EPOCH, Group, Partition, PartitionMap};
use crate::state::CatalogState;

/// A map for a new relation whose partitions begin at `lowers` (the first one empty): spread over the live groups, and over each group's shards.
/// `first_id` is the first of as many reserved ids.
pub fn place(state: &CatalogState, relation: RelationId, lowers: &[Bytes], first_id: u64) -> Result<PartitionMap, CatalogError> {
    place_in(state, &open_groups(state), relation, lowers, first_id)
}

/// The same in the *home group*, the oldest live one. Tables that ask for no partitioning begin there, so that an application which has only
/// such tables commits in one group.
pub fn place_at_home(state: &CatalogState, relation: RelationId, lowers: &[Bytes], first_id: u64) -> Result<PartitionMap, CatalogError> {
    place_in(state, open_groups(state).into_iter().min_by_key(|group| group.id).as_slice(), relation, lowers, first_id)
}

/// The live groups that take new partitions: one for each worker that stays, or else any.
fn open_groups(state: &CatalogState) -> Vec<&Arc<Group>> {
    let homes = state.homes();
    let open: Vec<_> = state.live_groups().filter(|group| homes.iter().any(|(_, home)| *home == group.id)).collect();
    if open.is_empty() { state.live_groups().collect() } else { open }
}

fn place_in(
    state: &CatalogState,
    groups: &[&Arc<Group>],
    relation: RelationId,
    lowers: &[Bytes],
    first_id: u64,
) -> Result<PartitionMap, CatalogError> {
    if groups.is_empty() {
        return Err(CatalogError::NoWorkers);
    }
    let mut loads: Vec<usize> = groups.iter().map(|group| state.partitions_on(group.id)).collect();
    let owners = partition::balance::place(lowers.len(), &loads);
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
    let partitions = partitions.map(|(p, id)| Partition { id: PartitionId(id), epoch: FIRST_EPOCH, arrival: None, ..p.clone() });
    PartitionMap::new(relation, partitions.collect())
}
