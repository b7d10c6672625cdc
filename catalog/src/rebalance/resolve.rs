//! From a step of a plan to its next handover. Pure.

use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, ShardId, Timestamp, WorkerId,
};

use crate::objects::rebalancing::{Action, Handover, Part, Placed, Plan, PlanKind};
use crate::objects::{Group, IndexState, Partition, PartitionMap};
use crate::state::CatalogState;

/// What a step needs now.
#[derive(Debug)]
pub(super) enum Next {
    /// Nothing.
    Done,
    /// Its partition or its group is gone.
    Gone(String),
    /// Its targets have no ids yet.
    Handover(Handover),
    /// Its destination does not exist yet.
    Create(GroupId),
    /// Its destination is new, and lacks copies.
    Unready(GroupId),
    /// A coordinator carries it out.
    Delegated,
    /// The worker has no partitions left.
    Remove(WorkerId),
}

/// How the partitions at a position in each map of a family change.
enum Shape {
    Move(GroupId, ShardId),
    Split(Bytes),
    /// With the one before it.
    Merge,
}

pub(super) fn next(state: &CatalogState, plan: &Plan, action: &Action) -> Next {
    let relation = match action {
        Action::Move { relation, .. }
        | Action::Split { relation, .. }
        | Action::Merge { relation, .. } => *relation,
        Action::Hash { relation, .. } if state.partition_map(*relation).is_some() => {
            return Next::Delegated;
        }
        Action::Hash { .. } => return Next::Done,
        Action::Retire(worker) => return retire(state, plan, *worker),
    };
    let Some((map, bounds)) = state.partition_map(relation).zip(state.bounds(relation)) else {
        return Next::Gone("its table was dropped, truncated or rewritten".to_owned());
    };
    let (position, shape, ends_step) = match action {
        Action::Move { partition, from, to, .. } => {
            let Some(position) = map.position(*partition) else {
                return Next::Gone(format!("partition {partition} was merged away"));
            };
            let group = map.partitions[position].group;
            if group == *to || (group != *from && plan.kind != PlanKind::Manual) {
                return Next::Done;
            }
            let Some(shape) = move_to(state, *to) else { return obstacle(state, *to) };
            (position, shape, true)
        }
        Action::Split { at, moves, .. } if map.partitions[bounds.route(at)].lower != at => {
            (bounds.route(at), Shape::Split(at.clone()), moves.is_none())
        }
        Action::Split { at, moves: Some((from, to)), .. }
            if map.partitions[bounds.route(at)].group == *from =>
        {
            let Some(shape) = move_to(state, *to) else { return obstacle(state, *to) };
            (bounds.route(at), shape, true)
        }
        Action::Merge { at, .. }
            if !at.is_empty() && map.partitions[bounds.route(at)].lower == at =>
        {
            let position = bounds.route(at);
            match &map.partitions[position - 1] {
                left if left.group == map.partitions[position].group => {
                    (position, Shape::Merge, true)
                }
                left => (position, Shape::Move(left.group, left.shard), false),
            }
        }
        Action::Split { .. } | Action::Merge { .. } | Action::Hash { .. } | Action::Retire(_) => {
            return Next::Done;
        }
    };
    Next::Handover(handover(state, plan, &map, position, &shape, ends_step))
}

/// `None` unless the group can take a partition now. A new one gets its copies before any rows.
fn move_to(state: &CatalogState, to: GroupId) -> Option<Shape> {
    let (group, held) = (state.group(to).filter(|it| !it.is_closed)?, state.partitions_on(to));
    let nodes = state.hosts().filter(|host| host.may_hold(to)).count();
    let copies = partition::replicas::copies(state.cluster_settings().replicas as usize, nodes);
    let has_copies = group.members.version > (0, 0) && group.members.voters.len() >= copies;
    let shard = ShardId(u32::try_from(held).unwrap_or(0) % group.shards.max(1));
    (held > 0 || has_copies || !Group::is_created(to)).then_some(Shape::Move(to, shard))
}

/// Why it cannot.
fn obstacle(state: &CatalogState, to: GroupId) -> Next {
    match state.group(to) {
        None if state.founder_of_future(to).is_some() => Next::Create(to),
        Some(group) if !group.is_closed => Next::Unready(to),
        _ => Next::Gone(format!("group {to} does not exist any more")),
    }
}

fn retire(state: &CatalogState, plan: &Plan, worker: WorkerId) -> Next {
    let is_own = |partition: &Partition| {
        state.group(partition.group).is_some_and(|group| group.home() == Some(worker))
    };
    let left =
        state.partition_maps().find_map(|map| Some((map, map.partitions.iter().position(is_own)?)));
    let Some((map, position)) =
        left.filter(|_| state.worker(worker).is_some_and(|worker| !worker.is_removed))
    else {
        return Next::Remove(worker);
    };
    let homes = state.homes().into_iter();
    match homes
        .min_by_key(|(worker, group)| (!state.is_live(*group), state.partitions_at(*worker)))
        .and_then(|(_, to)| move_to(state, to))
    {
        Some(shape) => Next::Handover(handover(state, plan, map, position, &shape, false)),
        None => Next::Gone("no other worker can take its partitions".to_owned()),
    }
}

fn handover(
    state: &CatalogState,
    plan: &Plan,
    map: &PartitionMap,
    position: usize,
    shape: &Shape,
    ends_step: bool,
) -> Handover {
    let part = |map: &PartitionMap| {
        let placed = |at: usize| Placed {
            partition: map.partitions[at].clone(),
            upper: map.partitions.get(at + 1).map(|next| next.lower.clone()),
        };
        let own = placed(position);
        let (sources, targets) = match shape {
            Shape::Move(group, shard) => {
                let partition = Partition { group: *group, shard: *shard, ..own.partition.clone() };
                (vec![own.clone()], vec![Placed { partition, ..own }])
            }
            Shape::Split(at) => {
                let right = Partition {
                    lower: at.clone(),
                    is_split_by_policy: plan.kind != PlanKind::Manual,
                    ..own.partition.clone()
                };
                (
                    vec![own.clone()],
                    vec![
                        Placed { upper: Some(at.clone()), ..own.clone() },
                        Placed { partition: right, ..own },
                    ],
                )
            }
            Shape::Merge => (
                vec![placed(position - 1), own.clone()],
                vec![Placed { upper: own.upper, ..placed(position - 1) }],
            ),
        };
        Part {
            relation: map.relation,
            indexes: state.local_indexes(map.relation),
            sources,
            targets,
        }
    };
    let parts = state
        .family(map.relation)
        .into_iter()
        .filter_map(|member| state.partition_map(member))
        .map(|map| part(&map))
        .collect();
    let from = map.partitions[position].group;
    let to = if let Shape::Move(to, _) = shape { *to } else { from };
    Handover {
        plan: plan.id,
        id: CatalogVersion(0),
        began: Timestamp::MIN,
        attempt: CatalogVersion(0),
        from,
        to,
        ends_step,
        parts,
    }
}

/// The handover with new ids for its targets, from `first` on.
pub(super) fn numbered(mut handover: Handover, first: u64) -> Handover {
    let targets = handover.parts.iter_mut().flat_map(|part| &mut part.targets);
    targets.zip(first..).for_each(|(target, id)| target.partition.id = PartitionId(id));
    handover
}

/// Whether the relations are still as they were when the handover was worked out.
pub(super) fn is_current(state: &CatalogState, handover: &Handover) -> bool {
    let is_unchanged = |part: &Part| {
        let has_sources = |map: &PartitionMap| {
            part.sources.iter().all(|source| map.partitions.contains(&source.partition))
        };
        state.partition_map(part.relation).is_some_and(|map| has_sources(&map))
            && state.local_indexes(part.relation) == part.indexes
    };
    let relations: Vec<RelationId> = handover.parts.iter().map(|part| part.relation).collect();
    state.group(handover.to).is_some_and(|group| !group.is_closed)
        && handover.parts.iter().all(is_unchanged)
        && relations.first().is_some_and(|first| state.family(*first) == relations)
}

/// Whether a schema change is under way that a switch would upset.
pub(super) fn meets_schema_change(state: &CatalogState, handover: &Handover) -> bool {
    let is_changing = |relation: RelationId| {
        let Some(table) = state.table_of_storage(relation) else { return true };
        let is_unfinished = |storage| state.creator_of(storage).is_some();
        is_unfinished(table.storage)
            || state.pending_tables(table.oid).next().is_some()
            || state.indexes_of(&table).any(|index| is_unfinished(index.storage))
    };
    state.is_preparing() || handover.parts.iter().any(|part| is_changing(part.relation))
}

/// The indexes of a relation's table that are being built, or whose builder has died.
pub(super) fn building(state: &CatalogState, relation: RelationId) -> Vec<Oid> {
    let Some(table) = state.table_of_storage(relation) else { return Vec::new() };
    state
        .indexes_of(&table)
        .filter(|index| index.state == IndexState::Building)
        .map(|index| index.oid)
        .collect()
}

/// Whether the target group has rows that the copy must not be written onto: those that are about
/// to be removed, and those of an asynchronous index, whose late deletions the source may have
/// collected already.
pub(super) fn meets_retired(state: &CatalogState, handover: &Handover) -> bool {
    handover.parts.iter().any(|part| {
        let is_asynchronous =
            state.asynchronous_indexes().any(|index| index.storage == part.relation);
        let is_copied_onto = |retired: &Placed| {
            let mut targets =
                part.targets.iter().filter(|target| retired.is_beside(&target.partition));
            let is_met = |source: &Placed| !source.range().intersect(&retired.range()).is_empty();
            targets.any(|target| {
                part.sources
                    .iter()
                    .any(|source| !source.is_beside(&target.partition) && is_met(source))
            })
        };
        let mut retired_partitions = state
            .retired_partitions_of(part.relation)
            .filter(|retired| retired.placed.partition.group == handover.to);
        retired_partitions.any(|retired| {
            retired.is_expired || (is_asynchronous && is_copied_onto(&retired.placed))
        })
    })
}
