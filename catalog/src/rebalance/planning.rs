//! The plans that users ask for. Bad input is refused here, before anything is stored.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, PartitionId, RelationId, WorkerId};
use common::sqlstate::SqlState;
use partition::balance::{self, Move, Unit};
use rpc::directory::WorkerDirectory;
use rpc::error::Named;

use super::division::{self, Holding};
use super::survey::{self, Activity, Family, Sizes};
use crate::objects::layouts::Forecast;
use crate::objects::placements::Placement;
use crate::objects::rebalancing::{
    Action, Plan, PlanId, PlanKind, PlanState, Position, Step, Steps,
};
use crate::objects::{Group, Partition, PartitionMap, PartitionPolicy, WorkerState};
use crate::state::CatalogState;
use crate::state::changes::Change;
use crate::state::rebalancing::PlanChange;

/// The load of a table with fewer requests a second than this is not worth a move.
const LOAD_MIN: u64 = 1_000;
/// Smaller tables without partitioning stay together, so that their transactions commit in one
/// group.
const AT_HOME_BYTES_MAX: u64 = 64 << 20;

/// A plan that has no number yet.
#[derive(Clone, Debug)]
pub struct Draft {
    pub(super) kind: PlanKind,
    pub(super) reason: String,
    pub(super) steps: Vec<Step>,
    pub(super) imbalance: Option<(f64, f64)>,
    pub(super) forecast: Option<Forecast>,
}

impl Draft {
    pub(super) fn new(kind: PlanKind, reason: String, steps: Vec<Step>) -> Self {
        Self { kind, reason, steps, imbalance: None, forecast: None }
    }

    /// One that gives tables other layouts.
    pub fn of_layout(reason: String, steps: Vec<Step>, forecast: Option<Forecast>) -> Self {
        Self { forecast, ..Self::new(PlanKind::Layout, reason, steps) }
    }

    /// The change that stores it as the next plan of a state, proposed or running, and its number.
    /// Without steps it is done at once.
    pub fn submission(&self, state: &CatalogState, as_state: PlanState) -> (PlanId, Change) {
        let plan = Plan {
            id: state.next_plan(),
            state: if self.steps.is_empty() { PlanState::Done } else { as_state },
            kind: self.kind,
            reason: self.reason.clone(),
            workers: state.open_homes().into_iter().map(|(worker, _)| worker).collect(),
            imbalance: self.imbalance,
            steps_done: 0,
            done_ahead: Default::default(),
            error: None,
            forecast: self.forecast,
            done_in: None,
        };
        (plan.id, PlanChange::Submit(plan, Steps(self.steps.clone())).into())
    }
}

/// Refuses to take a worker away that the copies of some group need.
pub(super) fn require_spare_nodes(state: &CatalogState, id: WorkerId) -> Result<(), Report> {
    let refused = |why: String| {
        let report =
            Report::new(SqlState::OBJECT_IN_USE, format!("worker {id} cannot be drained: {why}"));
        Err(report.with_hint("Add a node first, or lower partita.replicas."))
    };
    if state.homes().iter().all(|(worker, _)| *worker == id) {
        return refused("no other worker can take its partitions".to_owned());
    }
    let is_removable = state.worker(id).is_some_and(|worker| !worker.address.is_empty());
    for group in state
        .all_groups()
        .filter(|group| is_removable && group.wanted.iter().any(|replica| replica.worker == id))
    {
        let others = state
            .hosts()
            .filter(|other| other.id != id && group.admits(other) && !state.is_draining(other.id))
            .count();
        if let Some(why) = group.placement.as_ref().and_then(|it| state.obstacle_to(it, Some(id))) {
            return refused(format!("without it, {why}"));
        }
        if others < group.wanted.len() {
            return refused(format!(
                "too few nodes would be left for the {} copies of {}",
                group.wanted.len(),
                Named(group.id)
            ));
        }
    }
    Ok(())
}

/// The map and the position of the partition that users know by this number.
fn find(state: &CatalogState, number: PartitionId) -> Result<(&Arc<PartitionMap>, usize), Report> {
    let mut public = state.partition_maps().filter(|map| state.creator_of(map.relation).is_none());
    let found = public.find_map(|map| Some((map, map.position(number)?)));
    found.ok_or_else(|| {
        Report::new(SqlState::UNDEFINED_OBJECT, format!("partition {number} does not exist"))
    })
}

pub(super) fn name(state: &CatalogState, relation: RelationId) -> &str {
    state.partitioned(relation).map_or("", |(name, _)| name)
}

fn require_worker(state: &CatalogState, id: WorkerId) -> Result<(), Report> {
    let is_there = state.workers().any(|worker| worker.id == id && !worker.is_removed);
    if is_there {
        Ok(())
    } else {
        Err(Report::new(SqlState::UNDEFINED_OBJECT, format!("worker {id} does not exist")))
    }
}

/// The bytes of a partition with its co-located ones.
async fn bytes_at(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    map: &PartitionMap,
    position: usize,
) -> Result<u64, Report> {
    let one = |map: &Arc<PartitionMap>| {
        Arc::new(PartitionMap::new(map.relation, vec![map.partitions[position].clone()]))
    };
    let Some(family) = Family::of(state, map.relation) else { return Ok(0) };
    let families = [Family { maps: family.maps.iter().map(one).collect() }];
    Ok(Sizes::ask(directory, &families).await?.at(&families[0], 0))
}

/// Moves a partition to a worker.
pub async fn move_partition(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    number: PartitionId,
    worker: WorkerId,
) -> Result<Draft, Report> {
    let (map, position) = find(state, number)?;
    let own = &map.partitions[position];
    let to = require_leader(state, worker, own.placement.as_deref())?;
    if state.home_of(own.group) == Some(worker) {
        return move_to_group(state, number, own.group, 0);
    }
    let bytes = bytes_at(state, directory, map, position).await?;
    let mut draft = move_to_group(state, number, to, bytes)?;
    if own.placement.is_some() {
        draft.steps[0].action = placing(state, map, position, |own| Position { worker, ..own });
    }
    Ok(draft)
}

/// Refuses a worker that cannot lead a partition with that placement. Returns its ordinary group.
pub(super) fn require_leader(
    state: &CatalogState,
    worker: WorkerId,
    placement: Option<&Placement>,
) -> Result<GroupId, Report> {
    require_worker(state, worker)?;
    let unfit = |why: &str| {
        Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("worker {worker} {why}"))
    };
    let home = state.homes().into_iter().find(|(home, _)| *home == worker);
    let (_, to) = home.ok_or_else(|| {
        unfit(if state.is_draining(worker) { "is being drained" } else { "leads no group" })
    })?;
    if !state.is_live(to) {
        return Err(unfit("is down"));
    }
    match placement.filter(|home| state.worker(worker).is_some_and(|it| it.region != home.region)) {
        Some(home) => Err(unfit(&format!("is outside of the rows' region \"{}\"", home.region))),
        None => Ok(to),
    }
}

/// Takes the partition at a position of a map to what `to` makes of its present position.
pub(super) fn placing(
    state: &CatalogState,
    map: &PartitionMap,
    position: usize,
    to: impl FnOnce(Position) -> Position,
) -> Action {
    let own = &map.partitions[position];
    let from = Position {
        worker: state.home_of(own.group).unwrap_or_default(),
        placement: own.placement.clone(),
        is_isolated: own.is_isolated,
    };
    Action::Place {
        relation: map.relation,
        lower: own.lower.clone(),
        upper: map.partitions.get(position + 1).map(|next| next.lower.clone()),
        to: to(from.clone()),
        from,
    }
}

/// Moves a partition of so many bytes to a group, which may be one that is yet to be created.
pub fn move_to_group(
    state: &CatalogState,
    number: PartitionId,
    to: GroupId,
    bytes: u64,
) -> Result<Draft, Report> {
    let (map, position) = find(state, number)?;
    let (relation, from) = (map.relation, map.partitions[position].group);
    let worker = state.home_of(to).unwrap_or_default();
    Ok(Draft::new(
        PlanKind::Manual,
        format!("move partition {number} of {} to worker {worker}", name(state, relation)),
        vec![Step { action: Action::Move { relation, partition: number, from, to }, bytes }],
    ))
}

/// Splits a partition in the middle of its bytes.
pub async fn split_partition(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    number: PartitionId,
) -> Result<Draft, Report> {
    let (map, position) = find(state, number)?;
    let Some(at) = survey::middle(state, directory, map, position).await? else {
        let report = Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("partition {number} cannot be split"),
        );
        return Err(
            report.with_detail("It has fewer than two different values of the partition columns.")
        );
    };
    let step = Step { action: Action::Split { relation: map.relation, at, moves: None }, bytes: 0 };
    Ok(Draft::new(
        PlanKind::Manual,
        format!("split partition {number} of {}", name(state, map.relation)),
        vec![step],
    ))
}

/// Merges two neighbours, in either order.
pub async fn merge_partitions(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    one: PartitionId,
    other: PartitionId,
) -> Result<Draft, Report> {
    let ((map, position), (others, other_position)) = (find(state, one)?, find(state, other)?);
    if map.relation != others.relation || position.abs_diff(other_position) != 1 {
        let report = Report::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("partitions {one} and {other} are not neighbours"),
        );
        return Err(
            report.with_detail("One must begin where the other ends, in the same table or index.")
        );
    }
    let right = position.max(other_position);
    require_mergeable(map, right)?;
    let action = Action::Merge { relation: map.relation, at: map.partitions[right].lower.clone() };
    let step = Step { action, bytes: bytes_at(state, directory, map, right).await? };
    Ok(Draft::new(
        PlanKind::Manual,
        format!("merge partitions {one} and {other} of {}", name(state, map.relation)),
        vec![step],
    ))
}

/// Refuses to merge the partition at a position into the one before it, if either is pinned there.
pub fn require_mergeable(map: &PartitionMap, position: usize) -> Result<(), Report> {
    let pair = position.checked_sub(1).and_then(|left| map.partitions.get(left..=position));
    if pair.is_none_or(|pair| pair[0].may_merge_with(&pair[1])) {
        return Ok(());
    }
    let message = "an isolated tenant, or rows with another placement, cannot be merged";
    Err(Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .with_hint("Call partita.release_key first."))
}

/// Makes these keys bounds of a relation.
pub fn split_at(state: &CatalogState, relation: RelationId, keys: Vec<Bytes>) -> Draft {
    let steps = keys
        .into_iter()
        .map(|at| Step { action: Action::Split { relation, at, moves: None }, bytes: 0 })
        .collect();
    Draft::new(PlanKind::Manual, format!("split {}", name(state, relation)), steps)
}

/// Takes these bounds of a relation away.
pub fn merge_at(state: &CatalogState, relation: RelationId, keys: Vec<Bytes>) -> Draft {
    let steps = keys
        .into_iter()
        .map(|at| Step { action: Action::Merge { relation, at }, bytes: 0 })
        .collect();
    Draft::new(PlanKind::Manual, format!("merge partitions of {}", name(state, relation)), steps)
}

/// The partitions of families, as the balancer sees them.
struct Spread {
    homes: Vec<(WorkerId, GroupId)>,
    families: Vec<Family>,
    /// For each family, the partitions that are not pinned, and their positions in its maps.
    units: Vec<Vec<Unit>>,
    positions: Vec<Vec<usize>>,
}

impl Spread {
    /// A partition whose group is at home on none of these workers is leaving.
    async fn survey(
        state: &CatalogState,
        directory: &dyn WorkerDirectory,
        homes: Vec<(WorkerId, GroupId)>,
        families: Vec<Family>,
    ) -> Result<Self, Report> {
        let (sizes, activity) =
            tokio::join!(Sizes::ask(directory, &families), Activity::ask(state, directory));
        let sizes = sizes?;
        let owner = |group: GroupId| {
            homes.iter().position(|(worker, _)| {
                state.group(group).and_then(|group| group.home()) == Some(*worker)
            })
        };
        let owners: HashMap<GroupId, usize> =
            state.groups().filter_map(|group| Some((group.id, owner(group.id)?))).collect();
        let free = |family: &Family| {
            let all = family.lead().partitions.iter().enumerate();
            // A reserved worker has got its other partitions on request.
            let stays = |own: &Partition| {
                let home = state.home_of(own.group).and_then(|home| state.worker(home));
                own.is_pinned() || home.is_some_and(|home| home.is_reserved)
            };
            all.filter(|(_, own)| !stays(own)).map(|(at, _)| at).collect()
        };
        let positions: Vec<Vec<usize>> = families.iter().map(free).collect();
        let units = |(family, positions): (&Family, &Vec<usize>)| {
            let load = |position: &usize| activity.load(family, *position);
            let is_busy = positions.iter().map(load).sum::<u64>() >= LOAD_MIN;
            let group = |position: &usize| family.lead().partitions[*position].group;
            let units = positions.iter().map(|position| Unit {
                owner: owners.get(&group(position)).copied().unwrap_or(usize::MAX),
                bytes: sizes.at(family, *position),
                load: if is_busy { load(position) } else { 0 },
            });
            units.collect()
        };
        let units = families.iter().zip(&positions).map(units).collect();
        Ok(Self { units, positions, homes, families })
    }

    fn partition(&self, table: usize, unit: usize) -> &Partition {
        &self.families[table].lead().partitions[self.positions[table][unit]]
    }

    /// Whether a family belongs in the home group: nobody has asked for its partitions, and neither
    /// its size nor its load does.
    fn stays_at_home(&self, state: &CatalogState, at: usize) -> bool {
        let is_unasked = state
            .table_of_storage(self.families[at].lead().relation)
            .is_some_and(|table| table.partitioning.is_unasked());
        is_unasked
            && matches!(self.units[at][..], [only]
                if only.bytes < AT_HOME_BYTES_MAX && only.load == 0)
    }

    fn step(&self, table: usize, unit: usize, to: GroupId) -> Step {
        let (relation, own) = (self.families[table].lead().relation, self.partition(table, unit));
        let action = Action::Move { relation, partition: own.number(), from: own.group, to };
        Step { action, bytes: self.units[table][unit].bytes }
    }

    /// What each ordinary group holds, by families and their units.
    fn holdings(&self, state: &CatalogState) -> BTreeMap<GroupId, Holding<(usize, usize)>> {
        let open = state.groups().filter(|group| !group.is_closed && group.placement.is_none());
        let mut holdings: BTreeMap<_, _> = open.map(|it| (it.id, Holding::new(it.id))).collect();
        for (table, units) in self.units.iter().enumerate() {
            let stays = self.stays_at_home(state, table);
            for (unit, Unit { bytes, .. }) in units.iter().copied().enumerate() {
                match holdings.get_mut(&self.partition(table, unit).group) {
                    Some(holding) if stays => holding.fixed += bytes,
                    Some(holding) => holding.units.push(((table, unit), bytes)),
                    None => {}
                }
            }
        }
        holdings
    }

    fn draft(&self, kind: PlanKind, reason: String, moves: &[Move]) -> Draft {
        let step = |step: &Move| self.step(step.table, step.partition, self.homes[step.to].1);
        let imbalance = |moves| balance::imbalance(&self.units, self.homes.len(), moves);
        Draft {
            imbalance: Some((imbalance(&[]), imbalance(moves))),
            ..Draft::new(kind, reason, moves.iter().map(step).collect())
        }
    }
}

fn all_families(state: &CatalogState) -> Vec<Family> {
    Family::all_of(state, state.partition_maps().map(|map| map.relation))
}

/// Evens the workers out, or if they are even, divides their groups.
pub async fn rebalance(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
) -> Result<Draft, Report> {
    let even = even_out(state, directory).await?;
    let divided = if even.steps.is_empty() { divide_groups(state, directory).await? } else { None };
    Ok(divided.unwrap_or(even))
}

/// See [`division`]. `None` if no worker needs it, or groups have only one copy.
pub(super) async fn divide_groups(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
) -> Result<Option<Draft>, Report> {
    let (homes, settings) = (state.open_homes(), state.cluster_settings());
    let gains = |group: &Arc<Group>| (2..homes.len()).contains(&group.wanted.len());
    let is_replicated = |group: &Arc<Group>| group.wanted.len() >= 2;
    let all = |holds: &dyn Fn(&Arc<Group>) -> bool| {
        homes.iter().all(|(_, home)| state.group(*home).is_some_and(holds))
    };
    if settings.group_size_kb == 0 || !all(&is_replicated) {
        return Ok(None);
    }
    let least = if all(&gains) { 0 } else { division::UNSPREAD_BYTES_MIN };
    let size_min = least.max(settings.group_size_kb << 10);
    let spread = Spread::survey(state, directory, homes, all_families(state)).await?;
    let (mut holdings, mut steps) = (spread.holdings(state), Vec::new());
    for (worker, home) in &spread.homes {
        let mut own = Vec::from_iter(holdings.remove(home));
        let others = holdings.extract_if(.., |group, _| state.home_of(*group) == Some(*worker));
        own.extend(others.map(|(_, holding)| holding));
        let new = state.worker(*worker).into_iter().flat_map(|worker| worker.future_groups());
        let moves = division::divide(own, size_min, new);
        steps.extend(moves.into_iter().map(|((table, at), to)| spread.step(table, at, to)));
    }
    let reason = format!("divide the data of {} workers among groups", spread.homes.len());
    Ok((!steps.is_empty()).then(|| Draft::new(PlanKind::Balance, reason, steps)))
}

/// Relations with the policy `per_node` even themselves out.
pub(super) async fn even_out(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
) -> Result<Draft, Report> {
    let homes = state.open_homes();
    if let Some((down, _)) = homes
        .iter()
        .find(|(id, _)| state.worker(*id).is_some_and(|worker| worker.state != WorkerState::Up))
    {
        let report = Report::new(
            SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("the cluster is not rebalanced while worker {down} is down"),
        );
        return Err(report.with_hint("Start it, drain it, or remove it."));
    }
    let mut families = all_families(state);
    families.retain(|family| {
        !matches!(
            state.partitioned(family.lead().relation).map(|(_, cut)| cut.policy),
            Some(PartitionPolicy::PerNode(_))
        )
    });
    let mut spread = Spread::survey(state, directory, homes, families).await?;
    for at in 0..spread.families.len() {
        if spread.stays_at_home(state, at) {
            spread.units[at].clear();
        }
    }
    let moves = balance::rebalance(&spread.units, spread.homes.len());
    Ok(spread.draft(PlanKind::Balance, format!("even out {} workers", spread.homes.len()), &moves))
}

/// Empties a worker, and removes it. The last step finds places for the pinned partitions.
pub async fn drain(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    id: WorkerId,
) -> Result<Draft, Report> {
    require_worker(state, id)?;
    require_spare_nodes(state, id)?;
    let mut homes = state.open_homes();
    homes.retain(|(worker, group)| *worker != id && state.is_live(*group));
    let spread = Spread::survey(state, directory, homes, all_families(state)).await?;
    let mut moves = balance::evacuate(&spread.units, spread.homes.len());
    let home_of = |step: &Move| state.home_of(spread.partition(step.table, step.partition).group);
    moves.retain(|step| home_of(step) == Some(id));
    let home = (0..spread.homes.len()).min_by_key(|at| spread.homes[*at].1).unwrap_or_default();
    moves
        .iter_mut()
        .filter(|step| spread.stays_at_home(state, step.table))
        .for_each(|step| step.to = home);
    let mut draft = spread.draft(PlanKind::Drain(id), format!("drain worker {id}"), &moves);
    draft.steps.push(Step { action: Action::Retire(id), bytes: 0 });
    Ok(draft)
}

/// Why a proposed plan does not fit the cluster any more.
pub fn outgrown(state: &CatalogState, plan: &Plan) -> Option<String> {
    if !state.open_homes().iter().map(|(worker, _)| worker).eq(&plan.workers) {
        return Some("a worker has joined or left".to_owned());
    }
    let mut groups: HashMap<RelationId, HashMap<PartitionId, GroupId>> = HashMap::new();
    state.steps(plan.id).iter().find_map(|step| {
        if let Action::Rearrange(change) = &step.action {
            let table = state.table(change.table).filter(|it| it.storage == change.relation);
            let is_free = state.partition_map(change.relation).is_some_and(|it| !it.is_pinned());
            let has_changed = !is_free || table.is_none();
            return has_changed.then(|| "a table was dropped, rewritten or placed".to_owned());
        }
        let Action::Move { relation, partition, from, .. } = step.action else { return None };
        let map = state.partition_map(relation);
        let known = groups.entry(relation).or_insert_with(|| {
            map.iter().flat_map(|map| &map.partitions).map(|p| (p.number(), p.group)).collect()
        });
        (known.get(&partition) != Some(&from))
            .then(|| format!("partition {partition} has moved or is gone"))
    })
}
