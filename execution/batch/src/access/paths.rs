//! The key ranges and partitions that a scan reads.

use catalog::objects::{PartitionMap, Table};
use common::error::{Report, SqlError};
use common::ids::GroupId;
use common::row::ROW_KEY;
use partition::bounds::Bounds;
use partition::key::KeySchema;
use partition::prune::{Constraint, POINTS_MAX, Pruned, key_ranges};
use partition::range::{KeyRange, intersection, normalise};
use rpc::worker_api::PartitionRef;

use crate::access::constraints::Constraints;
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
    /// The table that is read.
    pub what: String,
    /// Why the others were left out.
    pub why: String,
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
    pub groups: Vec<GroupPieces>,
    pub route: Route,
    /// Of a hash table's own key: whether all partition columns are bound to one value, so that one
    /// hash value is read.
    pub is_one_hash: bool,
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
        return Ok(Access { groups, route, is_one_hash: true });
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
    Ok(Access { groups, route, is_one_hash: is_point && partitioning.key.salts.is_empty() })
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
                ScanPiece::new(partition_ref(partition), part.lo, part.hi),
            );
        }
    }
    groups
}
