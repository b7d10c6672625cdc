//! Spreads the load of a node that is short of CPU time: one plan cuts its busy partitions where
//! their load divides, and moves the pieces to the nodes that have least. No cut divides the
//! inserts of a serial key, so the plan hashes such a table if nobody has chosen its partitions.
//!
//! Tables that lie in one group commit there in one round, so nothing is spread while every node
//! has time to spare.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{CatalogVersion, GroupId, RelationId, WorkerId};
use partition::balance::load::{Loaded, Piece, relieve};
use rpc::directory::WorkerDirectory;
use rpc::handover_api::Pressure;
use tokio::time::Instant;

use super::planning::Draft;
use super::policies::policy;
use super::survey::{self, Activity, Family, Sizes};
use crate::objects::PartitionPolicy;
use crate::objects::rebalancing::{Action, PlanKind, PlanState, Step};
use crate::state::CatalogState;

/// A node is busy from this share of its processors on, unless its partitions cost less than so
/// many rows read a second: then something else keeps it busy.
const BUSY_SHARE: f64 = 0.5;
const BUSY_COST: f64 = 100.0;
/// How long it must have been busy, with all partitions in their places. Their samples are of the
/// last eight seconds.
const BUSY_TIME: Duration = Duration::from_secs(10);
/// After so many plans, each within an hour of the last, that time doubles with each further one,
/// at most so often: a load that wanders cannot be followed.
const PROMPT_PLANS: u32 = 3;
const DOUBLINGS_MAX: u32 = 7;
const SERIES_GAP: Duration = Duration::from_secs(3_600);
/// A tail is hashed when it costs this share of what each node would have in an even cluster.
const TAIL_SHARE: f64 = 0.5;
/// Requests that cost more on average are a bulk load, which ends by itself.
const TAIL_REQUEST_COST_MAX: f64 = 200.0;
/// The partitions of a hashed table, for each worker.
const HASHED_PER_WORKER: usize = 2;
/// A plan must lower the highest load to this share of what it was.
const RELIEF_MIN: f64 = 0.85;
/// After a plan. Its proposal may have been cancelled.
const PAUSE: Duration = Duration::from_secs(300);
/// A relation stays spread until it has had less than this share of a node for so long.
const QUIET_SHARE: f64 = 0.02;
const QUIET_TIME: Duration = Duration::from_secs(15 * 60);

/// What the earlier looks have found.
#[derive(Debug, Default)]
pub(super) struct Spreading {
    last_switch: CatalogVersion,
    /// When the next plan may be made, if a node stays busy.
    due: Option<Instant>,
    /// The plans of the present series, and the time of the last.
    series: Option<(u32, Instant)>,
    /// The relations that a plan has spread, and when each was last in use.
    spread: BTreeMap<RelationId, Instant>,
}

impl Spreading {
    pub(super) fn note(&mut self, state: &CatalogState, activity: &Activity) {
        let now = Instant::now();
        let last_switch = std::mem::replace(&mut self.last_switch, state.last_switch().0);
        let has_switched = last_switch != self.last_switch;
        let due = self.due.filter(|_| !has_switched).unwrap_or(now + self.busy_time());
        self.due = Loads::of_busy_cluster(state, activity).map(|_| due);
        if has_switched {
            self.find_spread(state, now);
        }
        for (relation, used) in &mut self.spread {
            let family = state.family(*relation);
            let own = activity.0.values().filter(|active| family.contains(&active.relation));
            if own.map(|active| active.pressure.cpu_share).sum::<f64>() >= QUIET_SHARE {
                *used = now;
            }
        }
    }

    /// A new leader of the catalog knows them from the plans that are kept.
    fn find_spread(&mut self, state: &CatalogState, now: Instant) {
        let begun = state.plans().filter(|plan| plan.state != PlanState::Proposed);
        for step in begun.flat_map(|plan| state.steps(plan.id).iter()) {
            if let Action::Split { relation, moves: Some(_), .. } = step.action {
                self.spread.entry(relation).or_insert(now);
            }
        }
        self.spread.retain(|relation, _| {
            state.partition_map(*relation).is_some_and(|map| map.partitions.len() > 1)
        });
    }

    pub(super) fn is_due(&self) -> bool {
        self.due.is_some_and(|due| due <= Instant::now())
    }

    fn recent_plans(&self) -> u32 {
        self.series.filter(|(_, last)| last.elapsed() < SERIES_GAP).map_or(0, |(plans, _)| plans)
    }

    fn busy_time(&self) -> Duration {
        BUSY_TIME * (1 << self.recent_plans().saturating_sub(PROMPT_PLANS).min(DOUBLINGS_MAX))
    }

    /// No other is due for a while, unless a partition changes or the load does.
    pub(super) fn count_plan(&mut self) {
        self.series = Some((self.recent_plans() + 1, Instant::now()));
        self.due = Some(Instant::now() + PAUSE);
    }

    /// Whether partitions of different groups must not merge, however small they are.
    pub(super) fn stays_spread(&self, relation: RelationId) -> bool {
        self.spread.get(&relation).is_some_and(|used| used.elapsed() < QUIET_TIME)
    }
}

/// The loads of the workers.
pub(super) struct Loads<'a> {
    state: &'a CatalogState,
    activity: &'a Activity,
    homes: Vec<(WorkerId, GroupId)>,
    /// By position in `homes`.
    totals: Vec<f64>,
}

/// Co-located partitions that may move.
struct Candidate<'a> {
    family: &'a Family,
    position: usize,
    /// Where each slice but the first begins.
    cuts: Vec<Bytes>,
}

impl<'a> Loads<'a> {
    /// `None` unless the worker with most load is busy, and each has a process of its own.
    pub(super) fn of_busy_cluster(state: &'a CatalogState, activity: &'a Activity) -> Option<Self> {
        let homes = state.open_homes();
        let addresses = homes.iter().filter_map(|(id, _)| Some(&state.worker(*id)?.address));
        if homes.len() < 2 || addresses.collect::<BTreeSet<_>>().len() < homes.len() {
            return None;
        }
        let mut loads = Self { state, activity, totals: vec![0.0; homes.len()], homes };
        // By group: each divides the whole share of its node among its own partitions.
        let mut shares: BTreeMap<GroupId, f64> = BTreeMap::new();
        for active in activity.0.values() {
            let Some(known) = state.partition(active.relation, active.partition) else { continue };
            *shares.entry(known.group).or_default() += active.pressure.cpu_share;
            if let Some(owner) = loads.owner(known.group) {
                loads.totals[owner] += active.pressure.cost;
            }
        }
        let most = highest(&loads.totals);
        let has_most = |group| loads.owner(group).is_some_and(|at| loads.totals[at] >= most);
        let is_busy = shares.iter().any(|(group, share)| *share >= BUSY_SHARE && has_most(*group));
        (is_busy && most >= BUSY_COST).then_some(loads)
    }

    fn owner(&self, group: GroupId) -> Option<usize> {
        let home = self.state.group(group)?.home()?;
        self.homes.iter().position(|(worker, _)| *worker == home)
    }

    fn pressures(&self, family: &Family, position: usize) -> impl Iterator<Item = &Pressure> {
        let ids = family.maps.iter().map(move |map| map.partitions[position].id);
        ids.filter_map(|id| Some(&self.activity.0.get(&id)?.pressure))
    }

    /// Whether the moves of another plan would call for one that spreads the load again.
    pub(super) fn is_unsettled_by(&self, steps: &[Step]) -> bool {
        let mut totals = self.totals.clone();
        for step in steps {
            if let Action::Move { relation, partition, from, to } = step.action
                && let Some((from, to)) = self.owner(from).zip(self.owner(to))
                && let Some(family) = Family::of(self.state, relation)
                && let Some(position) = family.lead().position(partition)
            {
                let cost: f64 = self.pressures(&family, position).map(|it| it.cost).sum();
                (totals[from], totals[to]) = (totals[from] - cost, totals[to] + cost);
            }
        }
        highest(&totals) * RELIEF_MIN > highest(&self.totals)
    }

    /// `None` if no plan would help much.
    pub(super) async fn plan(
        &self,
        directory: &dyn WorkerDirectory,
    ) -> Result<Option<Draft>, Report> {
        let used = self.activity.0.values().filter(|active| active.pressure.cost > 0.0);
        let mut families = Family::all_of(self.state, used.map(|active| active.relation));
        families.retain(|family| {
            !matches!(policy(self.state, family.lead().relation), PartitionPolicy::PerNode(_))
        });
        let (mut totals, mut hashed) = (self.totals.clone(), Vec::new());
        let mut all = Vec::new();
        for family in &families {
            match self.hash(family, &mut totals) {
                Some(action) => hashed.push((family, action)),
                None => all.push(family),
            }
        }
        let all = all.into_iter().flat_map(|family| {
            (0..family.lead().partitions.len()).filter_map(move |at| self.candidate(family, at))
        });
        let (candidates, loaded): (Vec<_>, Vec<_>) = all.unzip();
        let pieces = relieve(&loaded, &mut totals);
        if highest(&totals) > highest(&self.totals) * RELIEF_MIN {
            return Ok(None);
        }
        let sizes = Sizes::ask(directory, &families).await?;
        let step = |piece: &Piece| {
            let (own, slices) = (&candidates[piece.partition], &loaded[piece.partition].slices);
            let share = piece.load / slices.iter().sum::<f64>();
            let bytes = (sizes.at(own.family, own.position) as f64 * share) as u64;
            Step { action: own.action(piece.first, self.homes[piece.to].1), bytes }
        };
        let hash = |(family, action): (&Family, Action)| {
            let bytes = (0..family.lead().partitions.len()).map(|at| sizes.at(family, at)).sum();
            Step { action, bytes }
        };
        let steps = pieces.iter().map(step).chain(hashed.into_iter().map(hash)).collect();
        let reason = format!("spread the load over {} workers", self.homes.len());
        Ok(Some(Draft {
            imbalance: Some((imbalance(&self.totals), imbalance(&totals))),
            ..Draft::new(PlanKind::Balance, reason, steps)
        }))
    }

    /// The step for a table whose tail is hot. `totals` get its load in equal parts.
    fn hash(&self, family: &Family, totals: &mut [f64]) -> Option<Action> {
        let [map] = &family.maps[..] else { return None };
        let table = self.state.table_of_storage(map.relation)?;
        let active = map.partitions.iter().filter_map(|it| self.activity.0.get(&it.id));
        let (last, is_serial) = (map.partitions.last()?.id, self.has_serial_key(map.relation));
        let (cost, requests) = active.fold((0.0, 0), |(cost, requests), active| {
            let own = match &active.pressure {
                pressure if pressure.is_tail && active.partition == last => pressure.cost,
                pressure if is_serial => pressure.insert_cost,
                _ => 0.0,
            };
            (cost + own, requests + if own > 0.0 { active.load } else { 0 })
        });
        let even = self.totals.iter().sum::<f64>() / self.totals.len() as f64;
        let is_hot = (TAIL_SHARE * even..=TAIL_REQUEST_COST_MAX * requests as f64).contains(&cost);
        let is_free =
            table.storage == map.relation && table.partitioning.is_unasked() && !map.is_pinned();
        if !is_hot || !is_free {
            return None;
        }
        for (position, partition) in map.partitions.iter().enumerate() {
            let cost: f64 = self.pressures(family, position).map(|it| it.cost).sum();
            if let Some(owner) = self.owner(partition.group) {
                totals[owner] -= cost;
                totals.iter_mut().for_each(|total| *total += cost / self.homes.len() as f64);
            }
        }
        let partitions = u32::try_from(HASHED_PER_WORKER * self.homes.len()).ok()?;
        Some(Action::Hash { table: table.oid, relation: map.relation, partitions })
    }

    /// Whether a sequence gives the first column of the key. Sessions that cache its values insert
    /// at many places, which look fixed in a sample of seconds and are soon left behind.
    fn has_serial_key(&self, relation: RelationId) -> bool {
        self.state.table_of_storage(relation).is_some_and(|table| {
            let first = table.partitioning.key_columns.first();
            let mut owners = self.state.sequences_of(table.oid).filter_map(|it| it.owner);
            table.storage == relation
                && table.partitioning.key.hash_buckets <= 1
                && owners.any(|owner| Some(&owner.attnum) == first)
        })
    }

    /// Co-located partitions are cut by the keys of the busiest.
    fn candidate<'f>(
        &self,
        family: &'f Family,
        position: usize,
    ) -> Option<(Candidate<'f>, Loaded)> {
        let map = family.lead();
        let own = Some(&map.partitions[position]).filter(|own| !own.is_pinned())?;
        let owner = self.owner(own.group)?;
        let busiest = self.pressures(family, position).max_by(|a, b| a.cost.total_cmp(&b.cost))?;
        let is_dynamic = policy(self.state, map.relation) == PartitionPolicy::Dynamic;
        let is_appended =
            2.0 * busiest.insert_cost > busiest.cost && self.has_serial_key(map.relation);
        let keys = if is_dynamic && !is_appended { &busiest.quantiles[..] } else { &[] };
        let cut = |key: &Bytes| survey::split_point_near(self.state, map, position, Some(key));
        let cuts: BTreeSet<Bytes> = keys.iter().filter_map(cut).filter(|at| keys[0] < at).collect();
        let cuts: Vec<Bytes> = cuts.into_iter().collect();
        let cost: f64 = self.pressures(family, position).map(|pressure| pressure.cost).sum();
        let mut slices = vec![if keys.is_empty() { cost } else { 0.0 }; cuts.len() + 1];
        for key in keys {
            slices[cuts.partition_point(|cut| cut <= key)] += cost / keys.len() as f64;
        }
        Some((Candidate { family, position, cuts }, Loaded { owner, slices }))
    }
}

impl Candidate<'_> {
    /// Moves the slices from `first` on that the partition still has.
    fn action(&self, first: usize, to: GroupId) -> Action {
        let (relation, own) =
            (self.family.lead().relation, &self.family.lead().partitions[self.position]);
        match self.cuts[..first].last() {
            Some(at) => Action::Split { relation, at: at.clone(), moves: Some((own.group, to)) },
            None => Action::Move { relation, partition: own.number(), from: own.group, to },
        }
    }
}

fn highest(totals: &[f64]) -> f64 {
    totals.iter().copied().fold(0.0, f64::max)
}

/// As [`partition::balance::imbalance`].
fn imbalance(totals: &[f64]) -> f64 {
    let lowest = totals.iter().copied().fold(f64::INFINITY, f64::min);
    (highest(totals) - lowest) * totals.len() as f64 / totals.iter().sum::<f64>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_series_of_plans_slows_down_to_a_limit() {
        let mut spreading = Spreading::default();
        let seconds = [(); 12].map(|()| {
            spreading.count_plan();
            spreading.busy_time().as_secs()
        });
        assert_eq!(seconds, [10, 10, 10, 20, 40, 80, 160, 320, 640, 1_280, 1_280, 1_280]);
    }
}
