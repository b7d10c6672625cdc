//! Plans, handovers and retired partitions in a state: their changes, and the lookups that workers
//! and coordinators need.

use std::collections::BTreeSet;
use std::sync::Arc;

use common::ids::{CatalogVersion, GroupId, Oid, PartitionId, RelationId, Timestamp, WorkerId};
use rpc::worker_api::PartitionRef;
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::objects::rebalancing::{
    Handover, Plan, PlanId, PlanKind, PlanState, RetiredPartition, Step, StepId, Steps,
};
use crate::objects::{Arrival, IndexScope, Partition, Partitioning, Table};
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::cluster::stale;
use crate::state::contents::Contents;
use crate::state::terms::Term;

/// So many plans that have ended are remembered.
const ENDED_PLANS_KEPT: usize = 200;
/// So many may be proposed or running at once.
const OPEN_PLANS_MAX: usize = 5_000;

/// A change of a plan or its handover.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub enum PlanChange {
    /// A new plan, whose number must be the next.
    Submit(Plan, Steps),
    /// Takes a plan from the first state to the second; one that ends loses its handovers.
    Advance {
        plan: PlanId,
        from: PlanState,
        to: PlanState,
        error: Option<String>,
    },
    /// The step needs no handover.
    Skip(StepId),
    /// A coordinator has carried out the step at that position. It may say so twice.
    EndStep(PlanId, usize),
    /// Its id and attempt are filled in.
    Begin(Handover),
    /// Ends the attempt, and begins the next.
    Retry(StepId),
    Abort(StepId),
    /// The targets replace the sources.
    Switch(StepId),
    Expire(Vec<PartitionId>),
    /// Retired partitions whose rows are removed.
    Forget(Vec<PartitionId>),
}

impl From<PlanChange> for Change {
    fn from(change: PlanChange) -> Self {
        Self::OfPlans(Box::new(change))
    }
}

impl CatalogState {
    /// A plan by number.
    pub fn plan(&self, id: PlanId) -> Option<&Arc<Plan>> {
        self.contents().plans.get(&id)
    }

    /// The plans that are remembered, by number.
    pub fn plans(&self) -> impl Iterator<Item = &Arc<Plan>> {
        self.contents().plans.values()
    }

    /// The number that the next plan gets.
    pub fn next_plan(&self) -> PlanId {
        next_plan(self.contents())
    }

    /// The steps of a plan.
    pub fn steps(&self, id: PlanId) -> &[Step] {
        self.contents().steps.get(&id).map_or(&[], |steps| &steps.0)
    }

    /// The handovers that are under way: at most one for each step, and for each relation in
    /// each group.
    pub fn handovers(&self) -> impl Iterator<Item = &Arc<Handover>> {
        self.contents().handovers.values()
    }

    /// The handover of a step.
    pub fn handover_of(&self, step: StepId) -> Option<&Arc<Handover>> {
        self.contents().handovers.get(&step)
    }

    /// A handover by its name, as long as it is under way.
    pub fn handover(&self, id: CatalogVersion) -> Option<&Arc<Handover>> {
        self.handovers().find(|handover| handover.id == id)
    }

    /// Whether a group takes part in a handover of a relation.
    pub fn is_moving(&self, relation: RelationId, group: GroupId) -> bool {
        self.handovers().any(|handover| handover.concerns(group) && handover.has_relation(relation))
    }

    /// Whether a partition is the source of a handover.
    pub fn is_leaving(&self, partition: PartitionId) -> bool {
        let mut sources =
            self.handovers().flat_map(|handover| &handover.parts).flat_map(|part| &part.sources);
        sources.any(|source| source.partition.id == partition)
    }

    /// The last version in which a partition moved, split or merged, and when it was made.
    pub fn last_switch(&self) -> (CatalogVersion, Timestamp) {
        self.derived().last_switch
    }

    /// Whether a route that was taken from that version may be outdated, or may become so at any
    /// moment.
    pub fn may_have_moved_since(&self, version: CatalogVersion) -> bool {
        !self.contents().handovers.is_empty() || self.last_switch().0 > version
    }

    /// A retired partition by id.
    pub fn retired(&self, id: PartitionId) -> Option<&Arc<RetiredPartition>> {
        self.contents().retired_partitions.get(&id)
    }

    /// All retired partitions.
    pub fn retired_partitions(&self) -> impl Iterator<Item = &Arc<RetiredPartition>> {
        self.contents().retired_partitions.values()
    }

    /// The retired partitions of a relation.
    pub fn retired_partitions_of(
        &self,
        relation: RelationId,
    ) -> impl Iterator<Item = &Arc<RetiredPartition>> {
        self.contents().retired_partitions.find(Term::storage(relation))
    }

    /// Whether a group serves a reader at `snapshot` from a partition that has left its map.
    /// `written` is the reader's newest own write: a later one than the switch may be with the new
    /// owner.
    pub fn serves_retired(
        &self,
        group: GroupId,
        partition: PartitionRef,
        snapshot: Timestamp,
        written: Timestamp,
    ) -> bool {
        self.retired(partition.id).is_some_and(|retired| {
            let known = &retired.placed.partition;
            let was_raised =
                || self.partition_map(retired.relation).is_some_and(|map| snapshot < map.raised_at);
            let is_epoch = known.epoch == partition.epoch
                || (known.epoch.0 == partition.epoch.0 + 1 && was_raised());
            !retired.is_expired
                && known.group == group
                && is_epoch
                && snapshot.max(written) < retired.until
        })
    }

    /// The horizon of garbage collection must not pass it: a handover copies deletions too, and may
    /// copy them onto a retired partition.
    pub(crate) fn kept_for_handovers(&self) -> Timestamp {
        let read = self
            .retired_partitions()
            .filter(|retired| !retired.is_expired)
            .map(|retired| Timestamp(retired.until.0.saturating_sub(1)));
        read.chain(self.handovers().map(|handover| handover.began)).min().unwrap_or(Timestamp::MAX)
    }

    /// Whether a running plan empties the worker.
    pub fn is_draining(&self, worker: WorkerId) -> bool {
        self.plans()
            .any(|plan| plan.state == PlanState::Running && plan.kind == PlanKind::Drain(worker))
    }

    /// The workers that may be given partitions, each with the group that takes them: the one that
    /// it has founded, if it is at home there.
    pub fn homes(&self) -> Vec<(WorkerId, GroupId)> {
        let staying =
            self.workers().filter(|worker| !worker.is_removed && !self.is_draining(worker.id));
        staying.filter_map(|worker| Some((worker.id, self.group_at(worker.id, None)?))).collect()
    }

    /// Those of [`Self::homes`] that get partitions without a request: all but the reserved ones,
    /// if that leaves any.
    pub fn open_homes(&self) -> Vec<(WorkerId, GroupId)> {
        let mut homes = self.homes();
        let is_open = |id: WorkerId| self.worker(id).is_some_and(|worker| !worker.is_reserved);
        if homes.iter().any(|(worker, _)| is_open(*worker)) {
            homes.retain(|(worker, _)| is_open(*worker));
        }
        homes
    }

    /// The name and the partitioning of the table or global index that has a key space.
    pub fn partitioned(&self, relation: RelationId) -> Option<(&str, &Partitioning)> {
        let (contents, term) = (self.contents(), Term::storage(relation));
        let table = contents
            .tables
            .find(term)
            .next()
            .map(|table| (table.name.as_str(), &table.partitioning));
        table.or_else(|| {
            contents.indexes.find(term).find_map(|index| match &index.scope {
                IndexScope::Global { partitioning, .. } => {
                    Some((index.name.as_str(), partitioning))
                }
                IndexScope::Local => None,
            })
        })
    }

    /// The key spaces of the local indexes of a table's key space; none for a global index.
    pub fn local_indexes(&self, relation: RelationId) -> Vec<RelationId> {
        let Some(table) = self.table_of_storage(relation).filter(|table| table.storage == relation)
        else {
            return Vec::new();
        };
        self.indexes_of(&table)
            .filter(|index| index.scope == IndexScope::Local)
            .map(|index| index.storage)
            .collect()
    }

    /// A relation with those that are co-located with it: linked to it, and still partitioned and
    /// placed as it is. In the order of their key spaces. They split, merge and move together, so
    /// they have one owner: nobody cuts another's table, or learns its keys from the bounds.
    pub fn family(&self, relation: RelationId) -> Vec<RelationId> {
        let Some(table) = self.table_of_storage(relation).filter(|table| table.storage == relation)
        else {
            return vec![relation];
        };
        let (mut linked, mut open) = (BTreeSet::new(), vec![table.oid]);
        while let Some(oid) = open.pop() {
            if linked.insert(oid) {
                open.extend(self.table(oid).and_then(|table| table.colocated_with));
                open.extend(
                    self.tables_mentioning(oid)
                        .filter(|other| other.colocated_with == Some(oid))
                        .map(|other| other.oid),
                );
            }
        }
        let members = linked
            .into_iter()
            .filter(|oid| self.owner(*oid) == self.owner(table.oid))
            .filter_map(|oid: Oid| self.table(oid));
        let alike = members
            .filter(|other| other.oid == table.oid || self.is_partitioned_alike(&table, other));
        alike.map(|member| member.storage).collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn is_partitioned_alike(&self, one: &Table, other: &Table) -> bool {
        let shape = |table: &Table| {
            let Partitioning { method, columns, key, .. } = &table.partitioning;
            let types: Vec<_> = key
                .columns
                .iter()
                .take(columns.len())
                .map(|column| column.ty.without_typmod())
                .collect();
            (method.clone(), key.hash_buckets, types)
        };
        let Some((first, second)) =
            self.partition_map(one.storage).zip(self.partition_map(other.storage))
        else {
            return false;
        };
        let position = |partition: &Partition| (partition.lower.clone(), partition.group);
        shape(one) == shape(other)
            && first.partitions.iter().map(position).eq(second.partitions.iter().map(position))
    }
}

fn next_plan(contents: &Contents) -> PlanId {
    PlanId(contents.plans.values().last().map_or(0, |plan| plan.id.0) + 1)
}

pub(crate) fn apply(next: &mut Contents, change: &PlanChange) -> Result<(), CatalogError> {
    let (version, now) = (next.version, next.made_at);
    match change {
        PlanChange::Submit(plan, steps) => submit(next, plan, steps)?,
        PlanChange::Advance { plan, from, to, error } => {
            next.plans.get(plan).filter(|known| known.state == *from).ok_or_else(|| stale(next))?;
            next.plans.edit(plan, |plan| (plan.state, plan.error) = (*to, error.clone()));
            let steps = next.handovers.values().map(|handover| handover.step());
            let own: Vec<StepId> = steps.filter(|step| step.plan == *plan).collect();
            own.into_iter().for_each(|step| abort(next, step));
        }
        PlanChange::Skip(step) => end_step(next, *step),
        PlanChange::EndStep(id, step) => {
            let plan = next.plans.get(id).filter(|plan| plan.state == PlanState::Running);
            if plan.is_some_and(|plan| plan.steps_done == *step) {
                end_step(next, StepId { plan: *id, ahead: None });
            }
        }
        PlanChange::Begin(handover) => {
            next.handovers.insert(
                handover.step(),
                Handover { id: version, attempt: version, began: now, ..handover.clone() },
            );
        }
        PlanChange::Retry(step) => next.handovers.edit(step, |handover| handover.attempt = version),
        PlanChange::Abort(step) => abort(next, *step),
        PlanChange::Switch(step) => switch(next, *step)?,
        PlanChange::Expire(ids) => ids
            .iter()
            .for_each(|id| next.retired_partitions.edit(id, |retired| retired.is_expired = true)),
        PlanChange::Forget(ids) => ids.iter().for_each(|id| _ = next.retired_partitions.remove(id)),
    }
    Ok(())
}

fn submit(next: &mut Contents, plan: &Plan, steps: &Steps) -> Result<(), CatalogError> {
    if plan.id != next_plan(next) {
        return Err(stale(next));
    }
    let (open, mut ended): (Vec<_>, Vec<_>) =
        next.plans.values().cloned().partition(|plan| plan.state.is_open());
    if open.len() >= OPEN_PLANS_MAX {
        return Err(CatalogError::TooManyPlans(OPEN_PLANS_MAX));
    }
    // Those that nobody has asked for go first, and those that can undo a layout last. The latest
    // stay.
    let old = ended.len().saturating_sub(ENDED_PLANS_KEPT / 2);
    ended[..old].sort_by_key(|plan| {
        (plan.kind != PlanKind::Policy, plan.kind == PlanKind::Layout && plan.steps_done > 0)
    });
    for forgotten in &ended[..ended.len().saturating_sub(ENDED_PLANS_KEPT)] {
        next.plans.remove(&forgotten.id);
        next.steps.remove(&forgotten.id);
    }
    next.plans.insert(plan.id, plan.clone());
    next.steps.insert(plan.id, steps.clone());
    Ok(())
}

fn end_step(next: &mut Contents, StepId { plan: id, ahead }: StepId) {
    let (count, version) = (next.steps.get(&id).map_or(0, |steps| steps.0.len()), next.version);
    next.plans.edit(&id, |plan| {
        let position = ahead.unwrap_or(plan.steps_done);
        plan.done_ahead.extend(Some(position).filter(|it| (plan.steps_done..count).contains(it)));
        while plan.done_ahead.remove(&plan.steps_done) {
            plan.steps_done += 1;
        }
        if plan.steps_done == count {
            (plan.state, plan.done_in) = (PlanState::Done, Some(version));
        }
    });
}

/// What the targets have got so far is to be removed.
fn abort(next: &mut Contents, step: StepId) {
    let Some(handover) = next.handovers.remove(&step) else { return };
    for part in &handover.parts {
        for target in &part.targets {
            let retired = RetiredPartition {
                relation: part.relation,
                placed: target.clone(),
                until: Timestamp::MIN,
                is_expired: true,
            };
            next.retired_partitions.insert(target.partition.id, retired);
        }
    }
}

fn switch(next: &mut Contents, step: StepId) -> Result<(), CatalogError> {
    let handover = next.handovers.remove(&step).ok_or_else(|| stale(next))?;
    let (version, at) = (next.version, next.made_at);
    for part in &handover.parts {
        let sources = || part.sources.iter().map(|source| &source.partition);
        let map = next.maps.get(&part.relation).ok_or_else(|| stale(next))?;
        let first = map.partitions.iter().position(|partition| Some(partition) == sources().next());
        let replaced = first.map(|first| first..first + part.sources.len());
        let replaced = replaced.filter(|range| {
            map.partitions.get(range.clone()).is_some_and(|found| found.iter().eq(sources()))
        });
        let replaced = replaced.ok_or_else(|| stale(next))?;
        let handovers = sources().map(Partition::handovers).max().unwrap_or(0) + 1;
        let arrived = part.targets.iter().map(|target| {
            let heir_of = sources().find(|source| source.lower == target.partition.lower);
            let number = heir_of.map_or(target.partition.id, Partition::number);
            Partition {
                arrival: Some(Arrival { number, handovers, version, at }),
                ..target.partition.clone()
            }
        });
        next.maps.edit(&part.relation, |map| drop(map.partitions.splice(replaced, arrived)));
        for source in &part.sources {
            next.retired_partitions.insert(
                source.partition.id,
                RetiredPartition {
                    relation: part.relation,
                    placed: source.clone(),
                    until: at,
                    is_expired: false,
                },
            );
        }
    }
    if handover.ends_step {
        end_step(next, step);
    }
    Ok(())
}
