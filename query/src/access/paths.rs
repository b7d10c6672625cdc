//! Access path selection: which structure a scan reads, and which parts of it.

use std::sync::Arc;

use catalog::objects::{Index, IndexScope, IndexState, PartitionMap, Table};
use catalog::state::CatalogState;
use common::error::{Report, SqlError};
use common::ids::GroupId;
use common::row::ROW_KEY;
use partition::bounds::Bounds;
use partition::key::KeySchema;
use partition::prune::{Constraint, POINTS_MAX, Pruned, key_ranges};
use partition::range::{KeyRange, intersection, normalise};
use rpc::worker_api::PartitionRef;

use crate::access::constraints::Constraints;
use crate::access::index_conditions::IndexConditions;
use crate::scan::ScanPiece;

/// How a statement reaches its partitions.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RouteKind {
    /// The partition columns are bound to one value: one partition.
    Point,
    /// Some partitions were left out.
    Range,
    /// All of them.
    Scatter,
}

/// What EXPLAIN shows of a scan.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Route {
    pub kind: RouteKind,
    pub read: usize,
    pub total: usize,
    pub groups: usize,
    /// The table or index that is read, as `cars` or `cars_color on cars`.
    pub what: String,
    /// Why the others were left out.
    pub why: String,
}

/// The structure that is read.
#[derive(Clone, Debug)]
pub enum Structure {
    Table,
    LocalIndex(Arc<Index>),
    GlobalIndex(Arc<Index>),
}

/// The pieces of one group.
#[derive(Clone, Debug)]
pub struct GroupPieces {
    pub group: GroupId,
    pub pieces: Vec<ScanPiece>,
}

/// A decided access.
#[derive(Clone, Debug)]
pub struct Access {
    pub structure: Structure,
    pub groups: Vec<GroupPieces>,
    pub route: Route,
    /// How many ranges are read: with one range no row is found twice.
    pub ranges: usize,
    /// Of a hash table's own key: whether all partition columns are bound to one value, so that one
    /// hash value is read.
    pub is_one_hash: bool,
}

/// The access paths of a table under constraints, the best one first; the table's own order is
/// always among them.
pub fn choose(
    state: &CatalogState,
    table: &Table,
    conditions: &IndexConditions,
) -> Result<Vec<Access>, Report> {
    let map = state.partition_map(table.storage).ok_or_else(|| missing_map(&table.name))?;
    let bounds = state.bounds(table.storage).ok_or_else(|| missing_map(&table.name))?;
    let by_key = by_table_key(table, (&map, &bounds), conditions.constraints())?;
    if by_key.route.kind == RouteKind::Point || by_key.route.read == 0 {
        return Ok(vec![by_key]);
    }
    let mut candidates = Vec::new();
    for index in state
        .indexes_of(table)
        .filter(|i| i.state == IndexState::Ready && i.is_searchable() && conditions.is_usable(i))
    {
        candidates.extend(by_index(state, table, index, conditions)?);
    }
    // A global index that reads one partition beats a local one that reads all; more bound columns
    // beat fewer.
    candidates.sort_by_key(|(bound, access)| (std::cmp::Reverse(*bound), access.route.read));
    let mut candidates: Vec<Access> = candidates.into_iter().map(|(_, access)| access).collect();
    candidates.push(by_key);
    Ok(candidates)
}

fn column_constraints(
    table: &Table,
    attnums: impl Iterator<Item = i16>,
    constraints: &Constraints,
) -> Vec<Option<Constraint>> {
    attnums.map(|a| table.column(a).and_then(|c| constraints.get(&c.name)).cloned()).collect()
}

fn is_single(constraint: Option<&Option<Constraint>>) -> bool {
    matches!(constraint, Some(Some(Constraint::OneOf(values))) if values.len() == 1)
}

fn prune(key: &KeySchema, constraints: &[Option<Constraint>]) -> Result<Pruned, Report> {
    key_ranges(key, constraints).map_err(|e| e.report())
}

/// The ranges of a table's own keys that its conditions leave, those with OR too: each of their
/// parts is taken together with what `columns` say.
fn prune_alternatives(
    table: &Table,
    constraints: &Constraints,
    columns: &[Option<Constraint>],
) -> Result<Pruned, Report> {
    let partitioning = &table.partitioning;
    let mut pruned = prune(&partitioning.key, columns)?;
    for alternatives in constraints.alternatives() {
        let mut ranges = Vec::new();
        let mut used = usize::MAX;
        for alternative in alternatives {
            let own =
                column_constraints(table, partitioning.key_columns.iter().copied(), alternative);
            let all: Vec<_> = own
                .into_iter()
                .zip(columns)
                .map(|(own, beside)| own.or_else(|| beside.clone()))
                .collect();
            let part = prune(&partitioning.key, &all)?;
            used = used.min(part.columns_used);
            ranges.extend(part.ranges);
        }
        if used > 0 && ranges.len() <= POINTS_MAX {
            pruned.ranges = intersection(&pruned.ranges, &normalise(ranges));
            pruned.columns_used = pruned.columns_used.max(used);
        }
    }
    Ok(pruned)
}

fn missing_map(name: &str) -> Report {
    Report::internal(format!("relation \"{name}\" has no partition map"))
}

/// The access by a table's own key, in these partitions.
pub fn by_table_key(
    table: &Table,
    (map, bounds): (&PartitionMap, &Bounds),
    constraints: &Constraints,
) -> Result<Access, Report> {
    if let Some(key) = constraints.row_key() {
        let ranges = vec![KeyRange::point(key)];
        let groups = pieces(map, bounds, &ranges);
        let route = route(
            &groups,
            map.partitions.len(),
            true,
            table.name.clone(),
            vec![ROW_KEY.to_owned()],
        );
        return Ok(Access {
            structure: Structure::Table,
            groups,
            route,
            ranges: 1,
            is_one_hash: true,
        });
    }
    let partitioning = &table.partitioning;
    let columns = column_constraints(table, partitioning.key_columns.iter().copied(), constraints);
    let pruned = prune_alternatives(table, constraints, &columns)?;
    let groups = pieces(map, bounds, &pruned.ranges);
    let is_point = (0..partitioning.columns.len()).all(|at| is_single(columns.get(at)));
    let names = partitioning
        .key_columns
        .iter()
        .take(pruned.columns_used)
        .filter_map(|a| table.column(*a))
        .map(|c| c.name.clone())
        .collect();
    let route = route(&groups, map.partitions.len(), is_point, table.name.clone(), names);
    Ok(Access {
        structure: Structure::Table,
        groups,
        route,
        ranges: pruned.ranges.len(),
        is_one_hash: is_point && partitioning.key.salts.is_empty(),
    })
}

/// The access through an index whose first columns are bound to values, and how many are.
fn by_index(
    state: &CatalogState,
    table: &Table,
    index: &Arc<Index>,
    conditions: &IndexConditions,
) -> Result<Option<(usize, Access)>, Report> {
    let constraints = conditions.constraints();
    let known = |(at, column)| constraints.get(conditions.name(table, index, at, column)?).cloned();
    let columns: Vec<Option<Constraint>> = index.columns.iter().enumerate().map(known).collect();
    let bound = columns.iter().take_while(|c| matches!(c, Some(Constraint::OneOf(_)))).count();
    if bound == 0 {
        return Ok(None);
    }
    let names = index.columns.iter().take(bound).filter_map(|c| match &c.expression {
        Some(expression) => Some(expression.text.clone()),
        None => table.column(c.attnum).map(|c| c.name.clone()),
    });
    let names = names.collect();
    let what = format!("{} on {}", index.name, table.name);
    let access = match &index.scope {
        IndexScope::Local => {
            let map = state.partition_map(table.storage).ok_or_else(|| missing_map(&table.name))?;
            let entries = prune(&index.key, &columns)?;
            let keys = column_constraints(
                table,
                table.partitioning.key_columns.iter().copied(),
                constraints,
            );
            let bounds = state.bounds(table.storage).ok_or_else(|| missing_map(&table.name))?;
            let rows = prune(&table.partitioning.key, &keys)?;
            let groups = index_pieces(&map, &bounds, &rows.ranges, &entries.ranges);
            let mut route = route(&groups, map.partitions.len(), false, what, names);
            if route.read == route.total {
                route.why = "a local index: every partition indexes its own rows".into();
            }
            Access {
                structure: Structure::LocalIndex(Arc::clone(index)),
                groups,
                route,
                ranges: entries.ranges.len(),
                is_one_hash: false,
            }
        }
        IndexScope::Global { partitioning, .. } => {
            if bound < partitioning.key.hash_columns {
                return Ok(None);
            }
            let map = state.partition_map(index.storage).ok_or_else(|| missing_map(&index.name))?;
            let bounds = state.bounds(index.storage).ok_or_else(|| missing_map(&index.name))?;
            let entries = prune(&partitioning.key, &columns)?;
            let groups = pieces(&map, &bounds, &entries.ranges);
            let is_point = (0..bound).all(|at| is_single(columns.get(at)));
            let route = route(&groups, map.partitions.len(), is_point, what, names);
            Access {
                structure: Structure::GlobalIndex(Arc::clone(index)),
                groups,
                route,
                ranges: entries.ranges.len(),
                is_one_hash: false,
            }
        }
    };
    Ok(Some((bound, access)))
}

fn route(
    groups: &[GroupPieces],
    total: usize,
    is_point: bool,
    what: String,
    bound: Vec<String>,
) -> Route {
    let mut read: Vec<_> =
        groups.iter().flat_map(|w| w.pieces.iter().map(|p| p.partition.id)).collect();
    read.sort_unstable();
    read.dedup();
    let kind = match read.len() {
        1 if is_point => RouteKind::Point,
        read if read < total => RouteKind::Range,
        _ => RouteKind::Scatter,
    };
    let why = if read.len() < total {
        format!("pruned by the condition on {}", bound.join(", "))
    } else if bound.is_empty() {
        "no condition on the partition columns".into()
    } else {
        format!("the condition on {} leaves all partitions", bound.join(", "))
    };
    Route { kind, read: read.len(), total, groups: groups.len(), what, why }
}

/// A partition as requests name it.
pub fn partition_ref(partition: &catalog::objects::Partition) -> PartitionRef {
    PartitionRef { id: partition.id, epoch: partition.epoch, shard: partition.shard }
}

fn add(groups: &mut Vec<GroupPieces>, group: GroupId, piece: ScanPiece) {
    match groups.iter_mut().find(|w| w.group == group) {
        Some(found) => found.pieces.push(piece),
        None => groups.push(GroupPieces { group, pieces: vec![piece] }),
    }
}

/// The pieces of ranges of a relation's own keys.
pub fn pieces(map: &PartitionMap, bounds: &Bounds, ranges: &[KeyRange]) -> Vec<GroupPieces> {
    let mut groups = Vec::new();
    for range in ranges {
        for at in bounds.overlapping(range) {
            let partition = &map.partitions[at];
            let part = bounds.range(at).intersect(range);
            add(
                &mut groups,
                partition.group,
                ScanPiece { partition: partition_ref(partition), lo: part.lo, hi: part.hi },
            );
        }
    }
    groups
}

/// The pieces of ranges of a local index, in the table's partitions that the row ranges leave.
fn index_pieces(
    map: &PartitionMap,
    bounds: &Bounds,
    rows: &[KeyRange],
    entries: &[KeyRange],
) -> Vec<GroupPieces> {
    let mut wanted: Vec<usize> = rows.iter().flat_map(|range| bounds.overlapping(range)).collect();
    wanted.sort_unstable();
    wanted.dedup();
    let mut groups = Vec::new();
    for at in wanted {
        let partition = &map.partitions[at];
        for range in entries {
            let piece = ScanPiece {
                partition: partition_ref(partition),
                lo: range.lo.clone(),
                hi: range.hi.clone(),
            };
            add(&mut groups, partition.group, piece);
        }
    }
    groups
}
