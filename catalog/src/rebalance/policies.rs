//! Automatic rebalancing plans: splits and merges by a relation's policy, and the cluster's
//! proposals when it is uneven.
//!
//! Co-located tables follow the policy of the oldest. Only relations that are written much, that
//! are busy, or whose policy has been named are looked at, so idle tables cost nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use common::error::Report;
use common::ids::{CatalogVersion, GroupId, PartitionId, RelationId, WorkerId};
use rpc::directory::WorkerDirectory;
use tokio::time::Instant;

use super::pinning;
use super::planning::{self, Draft};
use super::resolve;
use super::spreading::{Loads, Spreading};
use super::survey::{self, Activity, Family, Sizes};
use crate::objects::rebalancing::{Action, PlanKind, PlanState, Step};
use crate::objects::{ClusterSettings, PartitionPolicy, RebalanceMode, WorkerState};
use crate::service::CatalogService;
use crate::state::CatalogState;
use crate::state::rebalancing::PlanChange;

/// The storage parameter for the size at which a dynamic relation's partitions split.
pub const SPLIT_SIZE: &str = "split_size";
const SPLIT_BYTES_DEFAULT: u64 = 256 << 20;
/// By default a large relation is divided into so many shares for each worker, or into one for each
/// core if those are more. A scan reads a partition with one core, and a lookup by a local index
/// visits them all.
const SHARES_EACH: u64 = 4;
/// A move holds back the horizon, and begins again after a failure, so no share is larger.
const SHARE_BYTES_MAX: u64 = 48 << 30;
/// The least value of [`SPLIT_SIZE`].
pub const SPLIT_BYTES_MIN: u64 = 8 << 10;
/// A partition splits at this many requests a second.
const SPLIT_LOAD: u64 = 10_000;
/// Two neighbours merge below this part of the size and of the load at which they would split
/// again.
const MERGE_PART: u64 = 4;
/// A relation is measured once this part of its split size has been written to it, and otherwise
/// every so many looks while it is in use.
const WRITTEN_PART: u64 = 16;
const LOOKS_PER_SWEEP: u64 = 50;
/// Steps of one plan.
const STEPS_MAX: usize = 64;
/// Between looks.
const PAUSE: Duration = Duration::from_secs(2);
/// Between looks at the balance while workers and partitions stay as they are. Those propose only
/// plans of some size.
const BALANCE_PAUSE: Duration = Duration::from_secs(300);
const BALANCE_BYTES_MIN: u64 = 64 << 20;
/// The cluster proposes a plan that lowers the imbalance by this much.
const GAIN_MIN: f64 = 0.1;

/// The bytes of a size such as `256MB`.
pub fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let power = ["b", "kb", "mb", "gb", "tb"]
        .iter()
        .position(|known| known.eq_ignore_ascii_case(unit.trim_start()));
    number.parse::<u64>().ok()?.checked_mul(1 << (10 * power.or(unit.is_empty().then_some(0))?))
}

fn given_split_size(state: &CatalogState, relation: RelationId) -> Option<u64> {
    let table = state.table_of_storage(relation)?;
    let options = state
        .indexes_of(&table)
        .find(|index| index.storage == relation)
        .map_or(&table.options, |index| &index.options);
    options
        .iter()
        .rev()
        .find(|(name, _)| name == SPLIT_SIZE)
        .and_then(|(_, value)| parse_size(value))
}

/// The sizes at which the partitions of a dynamic relation change.
#[derive(Debug, PartialEq)]
struct SizeLimits {
    split_above: u64,
    /// For two neighbours together.
    merge_below: u64,
}

impl SizeLimits {
    /// Without a given size they grow with the relation, which has so many `bytes`.
    fn new(given: Option<u64>, bytes: u64, (workers, cores): (usize, usize)) -> Self {
        let count = SHARES_EACH.max(cores as u64) * workers.max(1) as u64;
        let share = if given.is_some() { 0 } else { SHARE_BYTES_MAX.min(bytes / count) };
        let size = given.unwrap_or(SPLIT_BYTES_DEFAULT);
        Self {
            // Halves are not quite equal, so partitions of one share must be well below the limit.
            split_above: size.max(share + share / 3),
            merge_below: (size / MERGE_PART).max(share / 2),
        }
    }
}

pub(super) fn policy(state: &CatalogState, relation: RelationId) -> PartitionPolicy {
    state
        .partitioned(relation)
        .map_or(PartitionPolicy::Fixed, |(_, partitioning)| partitioning.policy)
}

/// What the balance was last looked at for.
#[derive(PartialEq)]
struct BalanceInputs(Vec<(WorkerId, GroupId)>, CatalogVersion, RebalanceMode, u64);

struct Watcher<'a> {
    service: &'a CatalogService,
    directory: &'a dyn WorkerDirectory,
    looks: u64,
    /// The relations that are always looked at, as of a version of the schema.
    watched: (CatalogVersion, Vec<RelationId>),
    /// Partitions without a split point, and their size then.
    uncut: HashMap<(RelationId, PartitionId), u64>,
    seen: Option<BalanceInputs>,
    balanced: (Option<BalanceInputs>, Instant),
    spreading: Spreading,
}

/// Looks at the cluster for ever.
pub(super) async fn watch(service: &CatalogService, directory: &dyn WorkerDirectory) {
    let (watched, uncut, spreading) = Default::default();
    let mut watcher = Watcher {
        service,
        directory,
        looks: 0,
        watched,
        uncut,
        seen: None,
        balanced: (None, Instant::now()),
        spreading,
    };
    loop {
        rpc::beat::beat(PAUSE).await;
        watcher.looks += 1;
        if let Err(error) = watcher.look().await {
            tracing::debug!(%error, "the partitions could not be looked at");
        }
    }
}

impl Watcher<'_> {
    fn submit(&self, draft: &Draft, as_state: PlanState) -> Result<(), Report> {
        self.service.change(|state| Ok(vec![draft.submission(state, as_state).1]))?;
        tracing::info!(
            reason = draft.reason,
            state = as_state.name(),
            "the cluster has made a plan"
        );
        Ok(())
    }

    async fn look(&mut self) -> Result<(), Report> {
        let activity = Activity::ask(&self.service.state(), self.directory).await;
        self.spreading.note(&self.service.state(), &activity);
        let pinned = self.keep_pins();
        pinned.and(self.follow_policies(&activity).await).and(self.balance(&activity).await)
    }

    /// Notes which workers are reserved, and brings misplaced partitions home.
    fn keep_pins(&self) -> Result<(), Report> {
        self.service.change(|state| Ok(pinning::reservations(state)))?;
        let repair = pinning::repair(&self.service.state());
        repair.map_or(Ok(()), |draft| self.submit(&draft, PlanState::Running))
    }

    async fn follow_policies(&mut self, activity: &Activity) -> Result<(), Report> {
        let state = self.service.state();
        let running = state.plans().filter(|plan| plan.state == PlanState::Running);
        let planned = running
            .flat_map(|plan| state.steps(plan.id).iter().skip(plan.steps_done))
            .filter_map(|step| step.action.relation());
        let planned: BTreeSet<RelationId> = planned.collect();
        let mut result = Ok(());
        for family in Family::all_of(&state, self.due(&state, activity).into_iter()) {
            if !family.maps.iter().any(|map| {
                planned.contains(&map.relation)
                    || !resolve::building(&state, map.relation).is_empty()
            }) {
                result = result.and(self.follow_policy(&state, family, activity).await);
            }
        }
        result
    }

    fn due(&mut self, state: &CatalogState, activity: &Activity) -> BTreeSet<RelationId> {
        if self.watched.0 != state.schema_version() {
            let watched = state.partition_maps().filter(|map| match policy(state, map.relation) {
                PartitionPolicy::Fixed => false,
                PartitionPolicy::PerNode(_) => true,
                PartitionPolicy::Dynamic => {
                    given_split_size(state, map.relation).is_some()
                        || map.partitions.iter().any(|p| p.is_split_by_policy)
                }
            });
            self.watched = (state.schema_version(), watched.map(|map| map.relation).collect());
            self.uncut.retain(|(relation, id), _| {
                state.range_of(*relation, *id).is_some() && state.retired(*id).is_none()
            });
        }
        let is_sweep = self.looks.is_multiple_of(LOOKS_PER_SWEEP);
        let active = activity.0.values().filter(|active| {
            (is_sweep && active.written > 0)
                || active.written >= SPLIT_BYTES_DEFAULT / WRITTEN_PART
                || active.load >= SPLIT_LOAD
        });
        active.map(|active| active.relation).chain(self.watched.1.iter().copied()).collect()
    }

    async fn follow_policy(
        &mut self,
        state: &CatalogState,
        family: Family,
        activity: &Activity,
    ) -> Result<(), Report> {
        let (relation, families) = (family.lead().relation, [family]);
        let policy = policy(state, relation);
        if policy == PartitionPolicy::Fixed {
            return Ok(());
        }
        let (sizes, [family]) = (Sizes::ask(self.directory, &families).await?, &families);
        let (name, steps) = match policy {
            PartitionPolicy::PerNode(each) => {
                ("per_node", self.per_node(state, family, &sizes, each as usize).await?)
            }
            PartitionPolicy::Dynamic | PartitionPolicy::Fixed => {
                ("dynamic", self.dynamic(state, family, &sizes, activity).await?)
            }
        };
        let reason = format!(
            "policy {name} of {}",
            state.partitioned(relation).map_or("", |(name, _)| name)
        );
        if steps.is_empty() {
            Ok(())
        } else {
            self.submit(&Draft::new(PlanKind::Policy, reason, steps), PlanState::Running)
        }
    }

    /// The split of the partitions at one position, in the middle of the largest member, unless
    /// that has not grown much since it had no split point.
    async fn split(
        &mut self,
        state: &CatalogState,
        family: &Family,
        sizes: &Sizes,
        position: usize,
    ) -> Result<Option<Step>, Report> {
        let (id, bytes) = (
            (family.lead().relation, family.lead().partitions[position].id),
            sizes.at(family, position),
        );
        let Some(largest) =
            family.maps.iter().max_by_key(|map| sizes.of(map.partitions[position].id))
        else {
            return Ok(None);
        };
        if self.uncut.get(&id).is_some_and(|then| bytes <= then + then / 4) {
            return Ok(None);
        }
        let at = survey::middle(state, self.directory, largest, position).await?;
        self.uncut.extend(at.is_none().then_some((id, bytes)));
        Ok(at.map(|at| Step {
            action: Action::Split { relation: family.lead().relation, at, moves: None },
            bytes: 0,
        }))
    }

    async fn dynamic(
        &mut self,
        state: &CatalogState,
        family: &Family,
        sizes: &Sizes,
        activity: &Activity,
    ) -> Result<Vec<Step>, Report> {
        let (map, mut steps) = (family.lead(), Vec::new());
        if sizes.is_partial {
            return Ok(steps);
        }
        let bytes = (0..map.partitions.len()).map(|position| sizes.at(family, position)).sum();
        let machines = (state.homes().len(), common::tasks::threads());
        let limits = SizeLimits::new(given_split_size(state, map.relation), bytes, machines);
        // The horizon trails by ten seconds or more. A partition that is younger has not shown its
        // size and load yet.
        let horizon = self.service.unread_below();
        let is_settled = |position: usize| {
            map.partitions[position].arrival.is_none_or(|arrival| arrival.at < horizon)
        };
        let stays_spread = self.spreading.stays_spread(map.relation);
        let mut position = 0;
        while position < map.partitions.len() && steps.len() < STEPS_MAX {
            let is_small_pair = || {
                let pair = [position, position + 1];
                let [left, right] = pair.map(|position| map.partitions[position].group);
                (left == right || !stays_spread)
                    && map.partitions[position].may_merge_with(&map.partitions[position + 1])
                    && pair.into_iter().all(is_settled)
                    && pair.iter().map(|position| sizes.at(family, *position)).sum::<u64>()
                        < limits.merge_below
                    && pair.iter().map(|position| activity.load(family, *position)).sum::<u64>()
                        < SPLIT_LOAD / MERGE_PART
            };
            if sizes.at(family, position) > limits.split_above {
                steps.extend(self.split(state, family, sizes, position).await?);
            } else if activity.load(family, position) >= SPLIT_LOAD && state.homes().len() > 1 {
                let busiest = family
                    .maps
                    .iter()
                    .filter_map(|map| activity.0.get(&map.partitions[position].id))
                    .max_by_key(|active| active.load);
                let at = busiest.and_then(|active| {
                    survey::split_point_near(state, map, position, Some(active.median.as_ref()?))
                });
                steps.extend(at.map(|at| Step {
                    action: Action::Split { relation: map.relation, at, moves: None },
                    bytes: 0,
                }));
            } else if map.partitions.get(position + 1).is_some_and(|next| next.is_split_by_policy)
                && is_small_pair()
            {
                position += 1;
                steps.push(merge(family, sizes, position));
            }
            position += 1;
        }
        Ok(steps)
    }

    /// Splits or merges until there are so many partitions for each worker, and then deals them
    /// out.
    async fn per_node(
        &mut self,
        state: &CatalogState,
        family: &Family,
        sizes: &Sizes,
        each: usize,
    ) -> Result<Vec<Step>, Report> {
        let (homes, partitions) = (state.open_homes(), &family.lead().partitions);
        if !is_steady(state) || family.lead().is_pinned() {
            return Ok(Vec::new());
        }
        let (wanted, mut steps) = ((each * homes.len()).max(1), Vec::new());
        let mut positions: Vec<usize> = (0..partitions.len()).collect();
        positions.sort_by_key(|position| {
            (std::cmp::Reverse(sizes.at(family, *position)), partitions[*position].handovers())
        });
        for position in positions {
            if partitions.len() + steps.len() < wanted && steps.len() < STEPS_MAX {
                steps.extend(self.split(state, family, sizes, position).await?);
            }
        }
        let mut bounds: Vec<usize> = (1..partitions.len()).collect();
        bounds.sort_by_key(|position| sizes.at(family, position - 1) + sizes.at(family, *position));
        let mut merged = BTreeSet::new();
        for position in bounds {
            if partitions.len() > wanted + steps.len()
                && !merged.contains(&(position - 1))
                && !merged.contains(&position)
            {
                merged.extend([position - 1, position]);
                steps.push(merge(family, sizes, position));
            }
        }
        Ok(if steps.is_empty() { deal(state, family, sizes, &homes) } else { steps })
    }

    /// Marks the proposed plans that are outgrown, and makes a new one if the cluster is uneven.
    async fn balance(&mut self, activity: &Activity) -> Result<(), Report> {
        self.service.change(|state| {
            let proposed = state.plans().filter(|plan| plan.state == PlanState::Proposed);
            let outgrown =
                proposed.filter_map(|plan| Some((plan.id, planning::outgrown(state, plan)?)));
            let outdate = |(plan, why)| {
                PlanChange::Advance {
                    plan,
                    from: PlanState::Proposed,
                    to: PlanState::Outdated,
                    error: Some(why),
                }
                .into()
            };
            Ok(outgrown.map(outdate).collect())
        })?;
        let state = self.service.state();
        let ClusterSettings { rebalance: mode, group_size_kb, .. } = state.cluster_settings();
        let now = || BalanceInputs(state.open_homes(), state.last_switch().0, mode, group_size_kb);
        // Nodes often join one soon after the other.
        let is_settled = self.seen.replace(now()) == Some(now());
        let is_busy = state.plans().any(|plan| {
            let waits = plan.state == PlanState::Proposed && plan.kind != PlanKind::Layout;
            plan.state == PlanState::Running || (waits && mode == RebalanceMode::Approve)
        });
        if mode == RebalanceMode::Manual || !is_settled || is_busy || !is_steady(&state) {
            return Ok(());
        }
        let as_state =
            if mode == RebalanceMode::Auto { PlanState::Running } else { PlanState::Proposed };
        let loads = Loads::of_busy_cluster(&state, activity);
        if let Some(loads) = loads.as_ref().filter(|_| self.spreading.is_due())
            && let Some(draft) = loads.plan(self.directory).await?
        {
            self.spreading.count_plan();
            return self.submit(&draft, as_state);
        }
        let counts =
            || state.open_homes().into_iter().map(|(worker, _)| state.partitions_at(worker));
        let looks_uneven = counts().max() > counts().min().map(|least| least + least / 4 + 1);
        let has_changed = self.balanced.0.as_ref().map_or(looks_uneven, |then| *then != now());
        if counts().count() > 1 && (has_changed || self.balanced.1.elapsed() >= BALANCE_PAUSE) {
            let draft = planning::even_out(&state, self.directory).await?;
            let is_large =
                draft.steps.iter().map(|step| step.bytes).sum::<u64>() >= BALANCE_BYTES_MIN;
            if draft.imbalance.is_some_and(|(before, after)| before - after >= GAIN_MIN)
                && (has_changed || is_large)
                && !loads.is_some_and(|loads| loads.is_unsettled_by(&draft.steps))
            {
                self.submit(&draft, as_state)?;
            } else if let Some(draft) = planning::divide_groups(&state, self.directory).await? {
                self.submit(&draft, as_state)?;
            }
            self.balanced.1 = Instant::now();
        }
        self.balanced.0 = Some(now());
        Ok(())
    }
}

/// Whether all workers are up, and none is on its way out.
fn is_steady(state: &CatalogState) -> bool {
    state.workers().all(|worker| {
        worker.state == WorkerState::Up && !worker.is_removed && !state.is_draining(worker.id)
    })
}

/// Merges the partitions at one position into those before them.
fn merge(family: &Family, sizes: &Sizes, position: usize) -> Step {
    let map = family.lead();
    Step {
        action: Action::Merge {
            relation: map.relation,
            at: map.partitions[position].lower.clone(),
        },
        bytes: sizes.at(family, position),
    }
}

/// The moves after which the workers have the same number of a family's partitions. Each brings its
/// receiver's bytes as near to the mean as it can.
fn deal(
    state: &CatalogState,
    family: &Family,
    sizes: &Sizes,
    homes: &[(WorkerId, GroupId)],
) -> Vec<Step> {
    let map = family.lead();
    let mut held: BTreeMap<WorkerId, Vec<usize>> =
        homes.iter().map(|(worker, _)| (*worker, Vec::new())).collect();
    for (position, partition) in map.partitions.iter().enumerate() {
        if let Some(positions) =
            state.group(partition.group).and_then(|group| held.get_mut(&group.home()?))
        {
            positions.push(position);
        }
    }
    let bytes = |positions: &[usize]| {
        positions.iter().map(|position| sizes.at(family, *position)).sum::<u64>()
    };
    let (share, mean) = (
        map.partitions.len() / homes.len().max(1),
        held.values().map(|positions| bytes(positions)).sum::<u64>() / homes.len().max(1) as u64,
    );
    let mut steps = Vec::new();
    while let Some((from, _)) =
        homes.iter().max_by_key(|(worker, _)| (held[worker].len(), bytes(&held[worker])))
        && let Some((to, group)) = homes.iter().min_by_key(|(worker, _)| held[worker].len())
        && held[from].len() > held[to].len() + 1
        && steps.len() < STEPS_MAX
    {
        let best = mean.saturating_sub(bytes(&held[to]))
            / share.saturating_sub(held[to].len()).max(1) as u64;
        let Some(position) = held[from]
            .iter()
            .copied()
            .min_by_key(|position| sizes.at(family, *position).abs_diff(best))
        else {
            break;
        };
        held.entry(*from).or_default().retain(|other| *other != position);
        held.entry(*to).or_default().push(position);
        let partition = &map.partitions[position];
        let action = Action::Move {
            relation: map.relation,
            partition: partition.number(),
            from: partition.group,
            to: *group,
        };
        steps.push(Step { action, bytes: sizes.at(family, position) });
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Splits and merges partitions of these sizes until the policy is content.
    fn settle(sizes: &mut Vec<u64>, machines: (usize, usize)) {
        let limits = SizeLimits::new(None, sizes.iter().sum(), machines);
        for _ in 0..10_000 {
            let is_small = |pair: &[u64]| pair[0] + pair[1] < limits.merge_below;
            if let Some(at) = sizes.iter().position(|size| *size > limits.split_above) {
                let left = sizes[at] / 100 * 47;
                sizes[at] -= left;
                sizes.insert(at, left);
            } else if let Some(at) = sizes.windows(2).position(is_small) {
                sizes[at] += sizes.remove(at + 1);
            } else {
                return;
            }
        }
        panic!("the partitions do not come to rest: {sizes:?}");
    }

    #[test]
    fn the_partitions_of_a_growing_table_stay_few() {
        for (machines, counts) in [((1, 2), 3..=16), ((3, 2), 9..=48), ((1, 32), 24..=128)] {
            let mut sizes = vec![16 << 30];
            for _ in 0..1_000 {
                settle(&mut sizes, machines);
                assert!(counts.contains(&sizes.len()), "{machines:?}: {sizes:?}");
                *sizes.last_mut().unwrap() += 128 << 20;
            }
        }
    }

    #[test]
    fn no_partition_of_a_huge_table_exceeds_64_gb() {
        let mut sizes = vec![10 << 40];
        settle(&mut sizes, (1, 2));
        assert!(sizes.iter().all(|size| (16 << 30..=64 << 30).contains(size)), "{sizes:?}");
    }

    #[test]
    fn a_given_size_holds_for_any_table() {
        let limits = |bytes| SizeLimits::new(Some(1 << 20), bytes, (1, 2));
        assert_eq!(limits(1 << 40), limits(0));
        assert_eq!(limits(1 << 40).split_above, 1 << 20);
    }
}
