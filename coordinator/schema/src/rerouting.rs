//! Routes that a move, split or merge of partitions has made outdated.

use catalog::objects::PartitionMap;
use catalog::state::CatalogState;
use common::ids::{GroupId, RelationId};
use partition::range::KeyRange;
use rpc::worker_api::{PartitionReads, PartitionRef};

/// Whether a handover, and nothing else, has made a route outdated.
pub fn has_moved(state: &CatalogState, relation: RelationId, partition: PartitionRef) -> bool {
    let has_epoch = |map: &PartitionMap| {
        map.partitions.first().is_some_and(|first| first.epoch == partition.epoch)
    };
    state.partition(relation, partition.id).is_none()
        && state.partition_map(relation).is_some_and(|map| has_epoch(&map))
}

/// What was read in a partition, in the partitions that have its keys now.
pub fn rerouted(
    state: &CatalogState,
    group: GroupId,
    part: &PartitionReads,
) -> Vec<(GroupId, PartitionReads)> {
    let table = part.rows_of.unwrap_or(part.relation);
    let Some((map, bounds)) = state
        .partition_map(table)
        .zip(state.bounds(table))
        .filter(|_| has_moved(state, table, part.partition))
    else {
        return vec![(group, part.clone())];
    };
    let keys = state.range_of(table, part.partition.id).unwrap_or_else(KeyRange::all);
    let heir = |position: usize| {
        let (owner, own) = (&map.partitions[position], bounds.range(position).intersect(&keys));
        let clipped = part
            .ranges
            .iter()
            .map(|(lo, hi)| own.intersect(&KeyRange { lo: lo.clone(), hi: hi.clone() }));
        // The keys of a local index say nothing of the partition.
        let ranges = match part.rows_of {
            Some(_) => part.ranges.clone(),
            None => clipped
                .filter(|range| !range.is_empty())
                .map(|range| (range.lo, range.hi))
                .collect(),
        };
        let partition = PartitionRef { id: owner.id, epoch: owner.epoch, shard: owner.shard };
        (!ranges.is_empty()).then(|| (owner.group, PartitionReads { partition, ranges, ..*part }))
    };
    bounds.overlapping(&keys).filter_map(heir).collect()
}
