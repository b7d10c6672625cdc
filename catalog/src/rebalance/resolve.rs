//! From a step of a plan to its next handover. Pure.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{
    CatalogVersion, GroupId, Oid, PartitionId, RelationId, ShardId, Timestamp, WorkerId,
};
use partition::bounds::Bounds;
use partition::range::KeyRange;

use crate::objects::placements::Placement;
use crate::objects::rebalancing::{Action, Handover, Part, Placed, Plan, PlanKind, Position};
use crate::objects::{Group, Index, IndexScope, IndexState, Partition, PartitionMap};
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
    Create(GroupId, Option<Arc<Placement>>),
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
    /// A move, perhaps to the same shard, after which they have that placement and isolation.
    Place(GroupId, ShardId, Position),
    Split(Bytes),
    /// With the one before it.
    Merge,
}

pub(super) fn next(state: &CatalogState, plan: &Plan, action: &Action) -> Next {
    let relation = match action {
        Action::Move { relation, .. }
        | Action::Split { relation, .. }
        | Action::Merge { relation, .. }
        | Action::Place { relation, .. } => *relation,
        Action::Hash { relation, .. } if state.partition_map(*relation).is_none() => {
            return Next::Done;
        }
        Action::Hash { .. } | Action::Rearrange(_) => return Next::Delegated,
        Action::Retire(worker) => return retire(state, plan, *worker),
        Action::Provide(worker, placement) => {
            return group_for(state, *worker, Some(placement)).err().unwrap_or(Next::Done);
        }
    };
    let Some((map, bounds)) = state.routes(relation) else {
        return Next::Gone("its table was dropped, truncated or rewritten".to_owned());
    };
    match change(state, plan, action, (map, bounds)) {
        Ok((position, shape, ends_step)) => {
            Next::Handover(handover(state, plan, map, position, &shape, ends_step))
        }
        Err(next) => next,
    }
}

/// The position and the shape of a step's next handover, and whether that ends the step.
fn change(
    state: &CatalogState,
    plan: &Plan,
    action: &Action,
    (map, bounds): (&PartitionMap, &Bounds),
) -> Result<(usize, Shape, bool), Next> {
    let moved = |position: usize, to: GroupId| {
        let own = &map.partitions[position];
        if own.is_isolated && plan.kind != PlanKind::Manual {
            return Err(Next::Done);
        }
        if state.group(to).and_then(|group| group.placement.as_ref()) != own.placement.as_ref() {
            return Err(Next::Gone(format!("group {to} has another placement")));
        }
        Ok((position, Shape::Move(to, shard_in(state, to)?), true))
    };
    match action {
        Action::Move { partition, from, to, .. } => {
            let gone = || Next::Gone(format!("partition {partition} was merged away"));
            let position = map.position(*partition).ok_or_else(gone)?;
            let group = map.partitions[position].group;
            if group == *to || (group != *from && plan.kind != PlanKind::Manual) {
                return Err(Next::Done);
            }
            moved(position, *to)
        }
        Action::Split { at, moves, .. } if map.partitions[bounds.route(at)].lower != at => {
            if let Some(index) = divided_key(state, map.relation, at) {
                return Err(Next::Gone(format!("it would divide the keys of index \"{index}\"")));
            }
            Ok((bounds.route(at), Shape::Split(at.clone()), moves.is_none()))
        }
        Action::Split { at, moves: Some((from, to)), .. }
            if map.partitions[bounds.route(at)].group == *from =>
        {
            moved(bounds.route(at), *to)
        }
        Action::Merge { at, .. }
            if !at.is_empty() && map.partitions[bounds.route(at)].lower == at =>
        {
            let position = bounds.route(at);
            let (left, right) = (&map.partitions[position - 1], &map.partitions[position]);
            match left.group == right.group {
                _ if !left.may_merge_with(right) => Err(Next::Done),
                true => Ok((position, Shape::Merge, true)),
                false => Ok((position, Shape::Move(left.group, left.shard), false)),
            }
        }
        Action::Place { lower, upper, from, to, .. } => {
            let keys = KeyRange { lo: lower.clone(), hi: upper.clone() };
            place(state, (map, bounds), &keys, (from, to)).map(|(at, shape)| (at, shape, false))
        }
        _ => Err(Next::Done),
    }
}

/// The name of a local unique index in a family whose equal keys a split point would separate.
fn divided_key(state: &CatalogState, relation: RelationId, at: &Bytes) -> Option<String> {
    state.family(relation).into_iter().find_map(|member| {
        let table = state.table_of_storage(member).filter(|table| table.storage == member)?;
        let is_divided = |index: &&Arc<Index>| {
            index.scope == IndexScope::Local
                && table.has_key_in(index)
                && !table.keeps_together(&index.columns, std::iter::once(at))
        };
        let name = state.indexes_of(&table).find(is_divided).map(|index| index.name.clone());
        name.filter(|_| table.partitioning.key.divides(at, table.partitioning.columns.len()))
    })
}

/// The first partition with such keys that is not at its position yet.
fn place(
    state: &CatalogState,
    (map, bounds): (&PartitionMap, &Bounds),
    keys: &KeyRange,
    (from, to): (&Position, &Position),
) -> Result<(usize, Shape), Next> {
    let is_there = |own: &Partition| {
        state
            .group(own.group)
            .is_some_and(|group| group.home() == Some(to.worker) && group.placement == to.placement)
    };
    let is_due = |position: &usize| {
        let own = &map.partitions[*position];
        (!own.is_isolated || from.is_isolated || to.is_isolated)
            && !(is_there(own)
                && own.placement == to.placement
                && own.is_isolated == to.is_isolated)
    };
    let within = bounds.route(&keys.lo)..map.partitions.len();
    let mut within = within.take_while(|at| !bounds.range(*at).intersect(keys).is_empty());
    let position = within.find(is_due).ok_or(Next::Done)?;
    let (own, range) = (&map.partitions[position], bounds.range(position));
    if to.is_isolated && range.intersect(keys) != range {
        return Err(Next::Gone("the tenant's partition was merged with another".to_owned()));
    }
    let (group, shard) = match is_there(own) {
        true => (own.group, own.shard),
        false => group_for(state, to.worker, to.placement.as_ref())?,
    };
    Ok((position, Shape::Place(group, shard, to.clone())))
}

/// Where a partition with a placement goes at a worker.
fn group_for(
    state: &CatalogState,
    worker: WorkerId,
    placement: Option<&Arc<Placement>>,
) -> Result<(GroupId, ShardId), Next> {
    if let Some(why) = placement.and_then(|placement| state.obstacle_to(placement, None)) {
        return Err(Next::Gone(why));
    }
    if let Some(group) = state.group_at(worker, placement.map(AsRef::as_ref)) {
        return Ok((group, shard_in(state, group)?));
    }
    let founder =
        state.worker(worker).filter(|it| placement.is_some_and(|p| p.region == it.region));
    let new = founder.and_then(|founder| founder.future_groups().next());
    Err(match new.filter(|new| state.founder_of_future(*new).is_some()) {
        Some(new) => Next::Create(new, placement.cloned()),
        None => Next::Gone(format!("worker {worker} cannot lead these rows")),
    })
}

/// The shard for a group's next partition, or why it cannot take one now. A new group gets its
/// copies before any rows.
fn shard_in(state: &CatalogState, to: GroupId) -> Result<ShardId, Next> {
    let group = match state.group(to) {
        None if state.founder_of_future(to).is_some() => return Err(Next::Create(to, None)),
        Some(group) if !group.is_closed => group,
        _ => return Err(Next::Gone(format!("group {to} does not exist any more"))),
    };
    let (held, members) = (state.partitions_on(to), &group.members);
    let has_copies = members.version > (0, 0)
        && members.voters.len() >= state.copies_allowed(group)
        && state.shortfall_of(group).is_none();
    let shard = ShardId(u32::try_from(held).unwrap_or(0) % group.shards.max(1));
    if held > 0 || has_copies || !Group::is_created(to) {
        Ok(shard)
    } else {
        Err(Next::Unready(to))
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
    let placement = map.partitions[position].placement.as_ref();
    let is_down = |id: WorkerId| {
        state.group_at(id, placement.map(AsRef::as_ref)).is_some_and(|it| !state.is_live(it))
    };
    let others = state.leaders_for(placement.map(AsRef::as_ref)).into_iter();
    let Some(heir) = others.min_by_key(|id| (is_down(*id), state.partitions_at(*id))) else {
        return Next::Gone("no other worker can take its partitions".to_owned());
    };
    match group_for(state, heir, placement) {
        Ok((group, shard)) => {
            Next::Handover(handover(state, plan, map, position, &Shape::Move(group, shard), false))
        }
        Err(next) => next,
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
            Shape::Place(group, shard, to) => {
                let partition = Partition {
                    group: *group,
                    shard: *shard,
                    placement: to.placement.clone(),
                    is_isolated: to.is_isolated,
                    ..own.partition.clone()
                };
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
    let to = if let Shape::Move(to, _) | Shape::Place(to, ..) = shape { *to } else { from };
    Handover {
        plan: plan.id,
        id: CatalogVersion(0),
        began: Timestamp::MIN,
        attempt: CatalogVersion(0),
        from,
        to,
        ends_step,
        parts,
        ahead: None,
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

/// Whether another handover of one of its relations is in its way. Several may be under way if no
/// group takes part in two, so that each group deals with one at a time.
pub(super) fn meets_handover(state: &CatalogState, handover: &Handover) -> bool {
    state.handovers().any(|other| {
        let shares_group = other.concerns(handover.from) || other.concerns(handover.to);
        let mut common = handover.parts.iter().filter(|part| other.has_relation(part.relation));
        common.any(|part| shares_group || !may_overlap(state, part.relation))
    })
}

/// Whether a relation can have several handovers. Each switch of an asynchronous index makes all
/// its feeds begin again, so they need time between two.
pub(super) fn may_overlap(state: &CatalogState, relation: RelationId) -> bool {
    state.is_upgraded() && state.asynchronous_indexes().all(|index| index.storage != relation)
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
