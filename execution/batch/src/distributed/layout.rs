//! How the streams of a scatter follow the partitions of a table.
//!
//! A table's partitions are assigned to streams in one way, whatever a statement reads of them: a
//! partition's position on its group decides a row's stream, or in a large plan its bucket. Two
//! hash tables with the same partition-key types, the same ranges and the same groups
//! (`Layout::is_joined_with`) so keep equal partition-column values in the same stream, and joins
//! and groups by these columns need nothing from another stream. A scan that is divided in another
//! way has no layout.

use crate::distributed::exchange::ExchangeExec;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::Column;
use datafusion::physical_plan::filter::FilterExec;
use datafusion::physical_plan::limit::LocalLimitExec;
use datafusion::physical_plan::projection::ProjectionExec;
use datafusion::physical_plan::sorts::sort::SortExec;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use catalog::objects::{PartitionMap, PartitionMethod, Table};
use catalog::state::CatalogState;
use common::ids::GroupId;
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::joins::utils::JoinOnRef;
use partition::bounds::Bounds;
use partition::key::KeyColumn;
use partition::range::KeyRange;

use crate::access::paths::GroupPieces;
use crate::distributed::scatter::Target;
use crate::scan::{AccessPath, ScanColumn, ScanPiece};

/// A stream: a group and a number there.
pub type Slot = (GroupId, usize);

/// What a scatter's streams have to do with partition columns.
#[derive(Clone, Debug)]
pub struct Layout {
    distribution: Arc<Distribution>,
    /// The output columns that hold the partition columns' values.
    pub columns: Vec<usize>,
}

/// How a table is partitioned.
#[derive(PartialEq, Debug)]
struct Distribution {
    key: Vec<KeyColumn>,
    buckets: u32,
    partitions: Vec<(Bytes, GroupId)>,
}

impl Layout {
    /// The layout of a scan that gives these columns; `None` where partition columns do not decide
    /// the stream or are not read.
    pub fn of_scan(table: &Table, map: &PartitionMap, columns: &[ScanColumn]) -> Option<Self> {
        let partitioning = &table.partitioning;
        let is_hash = partitioning.method == PartitionMethod::Hash
            && partitioning.key.hash_columns == partitioning.columns.len();
        // No bound of a hash table parts the rows that have the same values of its partition
        // columns, but a salt does.
        if !is_hash || !partitioning.key.salts.is_empty() {
            return None;
        }
        let position = |attnum: &i16| {
            let stored = usize::try_from(attnum - 1).ok()?;
            columns.iter().position(|c| *c == ScanColumn::Stored(stored))
        };
        let columns = partitioning.columns.iter().map(position).collect::<Option<Vec<usize>>>()?;
        let key = partitioning.key.columns[..partitioning.key.hash_columns].to_vec();
        let partitions = map.partitions.iter().map(|p| (p.lower.clone(), p.group)).collect();
        Some(Self {
            distribution: Arc::new(Distribution {
                key,
                buckets: partitioning.key.hash_buckets,
                partitions,
            }),
            columns,
        })
    }

    /// Whether two tables have the rows with equal partition columns in the same streams.
    pub fn are_alike(catalog: &CatalogState, tables: [&Table; 2]) -> bool {
        let [one, other] = tables.map(|table| {
            let columns: Vec<_> = (0..table.columns.len()).map(ScanColumn::Stored).collect();
            Some(
                Self::of_scan(table, &*catalog.partition_map(table.storage)?, &columns)?
                    .distribution,
            )
        });
        one.is_some() && one == other
    }

    /// Whether these keys pair the partition columns of two sides whose equal values are in the
    /// same stream.
    pub(crate) fn is_joined_with(&self, other: &Self, on: JoinOnRef<'_>) -> bool {
        let is = |key: &Arc<dyn PhysicalExpr>, position: usize| {
            key.downcast_ref().map(Column::index) == Some(position)
        };
        let is_key = |(own, theirs): (&usize, &usize)| {
            on.iter().any(|(left, right)| is(left, *own) && is(right, *theirs))
        };
        self.columns.iter().zip(&other.columns).all(is_key)
            && self.distribution == other.distribution
    }

    /// Where the partition columns are after an operator.
    pub(crate) fn above(&self, plan: &Arc<dyn ExecutionPlan>) -> Option<Self> {
        if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
            let exprs = projection.expr();
            return self.moved(|position| {
                exprs.iter().position(|p| {
                    p.expr.downcast_ref::<Column>().is_some_and(|c| c.index() == position)
                })
            });
        }
        if let Some(filter) = plan.downcast_ref::<FilterExec>() {
            return match filter.projection() {
                Some(projection) => {
                    self.moved(|position| projection.iter().position(|p| *p == position))
                }
                None => Some(self.clone()),
            };
        }
        let keeps_columns = plan.downcast_ref::<SortExec>().is_some()
            || plan.downcast_ref::<LocalLimitExec>().is_some();
        keeps_columns.then(|| self.clone())
    }

    /// The same with the partition columns elsewhere in the output; `None` when one is not there
    /// any more.
    pub fn moved(&self, to: impl Fn(usize) -> Option<usize>) -> Option<Self> {
        let columns = self.columns.iter().map(|at| to(*at)).collect::<Option<Vec<usize>>>()?;
        Some(Self { distribution: Arc::clone(&self.distribution), columns })
    }
}

/// For some groups, the first key of each stream but the first, in ascending order.
pub(crate) type Cuts = BTreeMap<GroupId, Vec<Bytes>>;

/// For each stream: where it runs, the partitions that it reads, and its pieces.
pub(crate) type Streams = (Vec<Slot>, Vec<Target>, Vec<Vec<ScanPiece>>);

/// Deals each group's pieces to streams, which run at the same time: at most one for each core. The
/// pieces of one stream are in key order. A group without cuts gives whole pieces to its streams.
pub(crate) fn streams(
    groups: &[GroupPieces],
    (map, bounds): (&PartitionMap, &Bounds),
    cuts: &Cuts,
) -> Streams {
    let streams_max = crate::memory::streams_max();
    let mut positions = BTreeMap::new();
    let mut counts: BTreeMap<GroupId, usize> = BTreeMap::new();
    for partition in &map.partitions {
        let count = counts.entry(partition.group).or_default();
        positions.insert(partition.id, *count);
        *count += 1;
    }
    let mut assigned: BTreeMap<Slot, Vec<ScanPiece>> = BTreeMap::new();
    for GroupPieces { group, pieces } in groups {
        let count = counts.get(group).copied().unwrap_or(1).min(streams_max).max(1);
        for piece in pieces {
            if let Some(cuts) = cuts.get(group) {
                for (stream, part) in parts(piece, bounds, cuts) {
                    assigned.entry((*group, stream)).or_default().push(part);
                }
                continue;
            }
            let position = positions.get(&piece.partition.id).copied().unwrap_or(0);
            assigned.entry((*group, position % count)).or_default().push(piece.clone());
        }
    }
    let (mut slots, mut targets, mut streams) = (Vec::new(), Vec::new(), Vec::new());
    for (slot, mut pieces) in assigned {
        pieces.sort_by(|a, b| a.lo.cmp(&b.lo));
        targets.push(Target::new(slot.0, pieces.iter().map(|p| p.partition)));
        slots.push(slot);
        streams.push(pieces);
    }
    (slots, targets, streams)
}

/// The parts of a piece between some cuts, each with the number of its stream.
fn parts<'a>(
    piece: &'a ScanPiece,
    bounds: &Bounds,
    cuts: &'a [Bytes],
) -> impl Iterator<Item = (usize, ScanPiece)> + use<'a> {
    let whole = KeyRange { lo: piece.lo.clone(), hi: piece.hi.clone() };
    let is_of_whole = piece.is_all_of(bounds);
    let first = cuts.partition_point(|cut| *cut <= piece.lo);
    let last = cuts.partition_point(|cut| piece.hi.as_ref().is_none_or(|hi| cut < hi)).max(first);
    (first..=last).map(move |stream| {
        let lo = stream.checked_sub(1).map_or_else(Bytes::new, |before| cuts[before].clone());
        let KeyRange { lo, hi } = whole.intersect(&KeyRange { lo, hi: cuts.get(stream).cloned() });
        (stream, ScanPiece { partition: piece.partition, lo, hi, is_of_whole })
    })
}

/// The fragment with its scans' streams in the order of `wanted`; a slot that it does not have
/// reads nothing. It has no exchange by hash.
pub fn in_slots(
    fragment: &Arc<dyn ExecutionPlan>,
    have: &[Slot],
    wanted: &[Slot],
) -> datafusion::error::Result<Arc<dyn ExecutionPlan>> {
    use datafusion::common::tree_node::Transformed;
    use functions::rewrite::Rewrite;
    if have == wanted {
        return Ok(Arc::clone(fragment));
    }
    let positions: Vec<Option<usize>> =
        wanted.iter().map(|slot| have.iter().position(|h| h == slot)).collect();
    let moved = Arc::clone(fragment).rewrite_up(|node| {
        match node.downcast_ref::<crate::exec::scan::ScanExec>() {
            None => Ok(match node.downcast_ref::<ExchangeExec>() {
                Some(copies) => Transformed::yes(Arc::new(copies.with_readers(wanted.len())) as _),
                None => Transformed::no(node),
            }),
            Some(scan) => {
                // Each stream has all of a copy.
                let absent = matches!(scan.spec().access, AccessPath::Copy { .. }).then_some(0);
                let streams = positions
                    .iter()
                    .map(|position| {
                        position
                            .or(absent)
                            .map_or_else(Vec::new, |at| scan.spec().streams[at].clone())
                    })
                    .collect();
                Ok(Transformed::yes(Arc::new(scan.with_streams(streams)) as Arc<dyn ExecutionPlan>))
            }
        }
    })?;
    Ok(moved.data)
}
