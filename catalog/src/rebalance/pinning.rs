//! Plans that pin rows: a tenant to a worker, or a tenant, a table or a database to a region.
//!
//! The rows of a tenant are neighbours in every table of its family, so two splits give them a
//! partition of their own, and nobody else's rows are copied. The wish is noted in the partition
//! itself. So it survives whatever keeps a table's partitions, such as TRUNCATE and a backup.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::error::Report;
use common::ids::{RelationId, WorkerId};
use common::sqlstate::SqlState;
use partition::range::KeyRange;
use rpc::directory::WorkerDirectory;

use super::planning::{Draft, name, placing, require_leader};
use super::survey::{Family, Sizes};
use crate::objects::placements::Placement;
use crate::objects::rebalancing::{Action, PlanKind, PlanState, Position, Step};
use crate::objects::{Partition, PartitionMap, Worker, WorkerState};
use crate::state::CatalogState;
use crate::state::changes::Change;

/// What is asked for a tenant.
#[derive(Clone, Debug)]
pub enum Wish {
    /// A partition of its own, at that worker or where it is.
    Isolate(Option<WorkerId>),
    /// The same in a region.
    Place(Arc<Placement>),
    /// To be among the others again.
    Release,
}

fn refused(message: String) -> Report {
    Report::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}

/// The workers that are up and may lead such rows; an error if the placement cannot be met.
fn leaders(state: &CatalogState, wish: Option<&Placement>) -> Result<Vec<WorkerId>, Report> {
    let mut leaders = state.leaders_for(wish);
    leaders.retain(|id| state.worker(*id).is_some_and(|it| it.state == WorkerState::Up));
    let down = || leaders.is_empty().then(|| "no worker that may lead the rows is up".to_owned());
    match wish.and_then(|wish| state.obstacle_to(wish, None)).or_else(down) {
        Some(why) => Err(refused(format!("the placement cannot be met: {why}"))),
        None => Ok(leaders),
    }
}

/// The plan for the tenant whose keys in a table begin with `prefix`.
pub fn of_tenant(
    state: &CatalogState,
    relation: RelationId,
    prefix: &[u8],
    wish: &Wish,
) -> Result<Draft, Report> {
    let (map, bounds) = state.routes(relation).ok_or_else(|| refused("no such table".into()))?;
    let (keys, table) = (KeyRange::prefix(prefix), name(state, relation));
    let position = bounds.route(prefix);
    let own = &map.partitions[position];
    let here = state.home_of(own.group).unwrap_or_default();
    let stay_or_any = |placement: Option<&Placement>| {
        let able = leaders(state, placement)?;
        let emptiest =
            able.iter().copied().min_by_key(|id| (*id != here, state.partitions_at(*id)));
        Ok::<_, Report>(emptiest.unwrap_or(here))
    };
    let (worker, placement, reason) = match wish {
        Wish::Isolate(worker) => {
            let worker = worker.unwrap_or(here);
            require_leader(state, worker, own.placement.as_deref())?;
            (worker, own.placement.clone(), format!("isolate a tenant of {table}"))
        }
        Wish::Place(home) => {
            let worker = stay_or_any(Some(home))?;
            (worker, Some(Arc::clone(home)), format!("place a tenant of {table} in {home}"))
        }
        Wish::Release if own.is_isolated => {
            let left = position.checked_sub(1).map(|left| &map.partitions[left]);
            let beside = left.filter(|it| !it.is_isolated).and_then(|it| state.home_of(it.group));
            let placement = map.placement().cloned();
            let worker = beside.map_or_else(|| stay_or_any(placement.as_deref()), Ok)?;
            (worker, placement, format!("release a tenant of {table}"))
        }
        Wish::Release => {
            let message = format!("this key of \"{table}\" is neither isolated nor placed");
            return Err(Report::new(SqlState::UNDEFINED_OBJECT, message));
        }
    };
    let is_isolated = !matches!(wish, Wish::Release);
    let from =
        Position { worker: here, placement: own.placement.clone(), is_isolated: own.is_isolated };
    let (lower, upper) = (keys.lo.clone(), keys.hi.clone());
    let to = Position { worker, placement, is_isolated };
    let place = Action::Place { relation, lower, upper, from, to };
    let ends = [Some(keys.lo), keys.hi].into_iter().flatten();
    let actions: Vec<Action> = if is_isolated {
        let is_new = |at: &Bytes| map.partitions[bounds.route(at)].lower != at;
        let splits = ends.filter(is_new).map(|at| Action::Split { relation, at, moves: None });
        splits.chain([place]).collect()
    } else {
        [place].into_iter().chain(ends.map(|at| Action::Merge { relation, at })).collect()
    };
    let steps = actions.into_iter().map(|action| Step { action, bytes: 0 });
    Ok(Draft::new(PlanKind::Manual, reason, steps.collect()))
}

/// The families of these tables, and their global indexes.
fn families_of(state: &CatalogState, tables: impl Iterator<Item = RelationId>) -> Vec<Family> {
    let members = tables.flat_map(|table| state.family(table));
    let members: Vec<_> = members.filter_map(|member| state.table_of_storage(member)).collect();
    let indexes = members.iter().flat_map(|table| state.indexes_of(table)).map(|it| it.storage);
    let all = members.iter().map(|table| table.storage).chain(indexes);
    Family::all_of(state, all.filter(|relation| state.partition_map(*relation).is_some()))
}

/// Assigns the partitions of families to the workers that may lead them. Tenants with a region of
/// their own stay, and so do isolated ones that need not move.
async fn deal(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    families: &[Family],
    placement: Option<&Arc<Placement>>,
) -> Result<Vec<Step>, Report> {
    let workers = leaders(state, placement.map(AsRef::as_ref))?;
    let (sizes, mut steps) = (Sizes::ask(directory, families).await?, Vec::new());
    for family in families {
        let map = family.lead();
        let goes = |(_, own): &(usize, &Partition)| {
            !own.is_isolated || (own.placement.is_none() && placement.is_some())
        };
        let going = map.partitions.iter().enumerate().filter(goes);
        for ((position, _), worker) in going.zip(workers.iter().copied().cycle()) {
            let to = |own| Position { worker, placement: placement.cloned(), ..own };
            let action = placing(state, map, position, to);
            steps.push(Step { action, bytes: sizes.at(family, position) });
        }
    }
    Ok(steps)
}

fn described(what: &str, placement: Option<&Arc<Placement>>) -> String {
    placement.map_or_else(|| format!("release {what}"), |home| format!("place {what} in {home}"))
}

/// Gives a table with its family a placement, or takes it away.
pub async fn of_table(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    relation: RelationId,
    placement: Option<&Arc<Placement>>,
) -> Result<Draft, Report> {
    let families = families_of(state, [relation].into_iter());
    let steps = deal(state, directory, &families, placement).await?;
    Ok(Draft::new(PlanKind::Manual, described(name(state, relation), placement), steps))
}

/// The same for the tables of the database that `state` is of, but for those with a placement of
/// their own.
pub async fn of_database(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    placement: Option<&Arc<Placement>>,
) -> Result<Draft, Report> {
    let before = state.default_placement();
    let follows = |own: Option<Arc<Placement>>| own.is_none() || own == before;
    let tables = state.tables().filter(|table| follows(state.placement_of(table)));
    let families = families_of(state, tables.map(|table| table.storage));
    let mut steps = Vec::new();
    for worker in leaders(state, placement.map(AsRef::as_ref))? {
        let action = placement.map(|placement| Action::Provide(worker, Arc::clone(placement)));
        steps.extend(action.map(|action| Step { action, bytes: 0 }));
    }
    steps.extend(deal(state, directory, &families, placement).await?);
    let database = state.database(state.own_database()).map_or("", |it| &it.name);
    Ok(Draft::new(PlanKind::Manual, described(&format!("database {database}"), placement), steps))
}

/// Brings misplaced partitions to groups that suit them, as far as the cluster can meet their
/// placements. It waits for running plans, which may be doing that.
pub(super) fn repair(state: &CatalogState) -> Option<Draft> {
    let is_wrong =
        |map: &&Arc<PartitionMap>| map.partitions.iter().any(|it| state.is_misplaced(it));
    let wrong = state.pinned_maps().filter(is_wrong).map(|map| map.relation);
    let mut steps = Vec::new();
    for family in Family::all_of(state, wrong) {
        let all = family.lead().partitions.iter().enumerate();
        for (position, own) in all.filter(|(_, own)| state.is_misplaced(own)) {
            let Ok(workers) = leaders(state, own.placement.as_deref()) else { continue };
            let to = |own| Position { worker: workers[position % workers.len()], ..own };
            steps.push(Step { action: placing(state, family.lead(), position, to), bytes: 0 });
        }
    }
    let is_due = !steps.is_empty() && state.plans().all(|plan| plan.state != PlanState::Running);
    is_due.then(|| Draft::new(PlanKind::Policy, "bring rows to their regions".to_owned(), steps))
}

/// The changes after which just those workers are reserved that lead nothing but isolated tenants.
pub(super) fn reservations(state: &CatalogState) -> Vec<Change> {
    let mut isolated: BTreeMap<WorkerId, usize> = BTreeMap::new();
    for own in state.pinned_maps().flat_map(|map| &map.partitions).filter(|it| it.is_isolated) {
        *isolated.entry(state.home_of(own.group).unwrap_or_default()).or_default() += 1;
    }
    let changed = state.workers().filter_map(|worker| {
        let count = isolated.get(&worker.id);
        let is_reserved = count.is_some_and(|count| *count == state.partitions_at(worker.id));
        (worker.is_reserved != is_reserved).then(|| Worker { is_reserved, ..Worker::clone(worker) })
    });
    changed.map(Change::PutWorker).collect()
}
