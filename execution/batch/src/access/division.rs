//! Divides a large scan among the cores, however many partitions it reads.
//!
//! Each group gets keys at which its streams part. Any keys give the same rows, so they only have
//! to balance the work. Those of a table with several buckets follow from these, and are the same
//! for the tables of a plan that are partitioned alike, which [co-located
//! joins](crate::distributed::layout) rely on. For any other table, the groups look at the sizes of
//! their files.

use std::collections::BTreeMap;
use std::time::Duration;

use catalog::objects::{PartitionMap, Table};
use common::ids::GroupId;
use futures::future::join_all;
use partition::bounds::Bounds;
use partition::hash::bucket_ranges;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};

use crate::access::paths::GroupPieces;
use crate::context::StatementContext;
use crate::distributed::layout::Cuts;
use crate::memory::streams_max;
use crate::statistics::PlanStatistics;

/// A group that answers no sooner is read with one stream for each partition.
const ANSWER_WAIT: Duration = Duration::from_millis(500);

/// How a scan is divided.
pub(super) struct Division {
    pub(super) cuts: Cuts,
    /// Whether each row is in the stream that the table's
    /// [layout](crate::distributed::layout::Layout) gives it in this plan.
    pub(super) follows_layout: bool,
}

/// Divides a scan of these pieces, whose rows are enough for so many `streams`. Without them it
/// keeps its pieces whole.
pub(super) async fn divide(
    (statement, plan): (&StatementContext, &PlanStatistics),
    (table, map, bounds): (&Table, &PartitionMap, &Bounds),
    groups: &[GroupPieces],
    streams: Option<usize>,
) -> Division {
    let (key, streams) = (&table.partitioning.key, streams.map(|it| it.min(streams_max())));
    if key.hash_columns == 0 || key.hash_buckets <= 1 {
        let cuts = by_files(statement, (table, bounds), groups, streams.unwrap_or(1)).await;
        return Division { follows_layout: cuts.is_empty(), cuts };
    }
    let shared = plan.shared_streams.min(streams_max());
    let own = streams.map_or(1, |streams| streams.max(shared));
    Division { cuts: at_buckets(map, bounds, key.hash_buckets, own), follows_layout: own == shared }
}

async fn by_files(
    statement: &StatementContext,
    (table, bounds): (&Table, &Bounds),
    groups: &[GroupPieces],
    count: usize,
) -> Cuts {
    if count < 2 {
        return Cuts::new();
    }
    // A scan of less than a partition may be short, and is not worth a round trip.
    let wide = groups.iter().filter(|group| group.pieces.iter().any(|it| it.is_all_of(bounds)));
    let ask = |GroupPieces { group, pieces }: &GroupPieces| {
        let ranges = pieces.iter().map(|it| (it.partition, it.lo.clone(), it.hi.clone())).collect();
        let parts = streams_of_group(count, pieces.len()) as u32;
        let request = MaintenanceRequest::Divide { relation: table.storage, ranges, parts };
        let group = *group;
        async move {
            let leader = statement.directory.leader(group).ok()?;
            match tokio::time::timeout(ANSWER_WAIT, leader.maintenance(request)).await {
                Ok(Ok(MaintenanceReply::Divided(keys))) => {
                    (!keys.is_empty()).then_some((group, keys))
                }
                other => {
                    let error = other.ok().and_then(Result::err);
                    tracing::debug!(%group, ?error, "a scan has no cuts in time, and is not divided");
                    None
                }
            }
        }
    };
    join_all(wide.map(ask)).await.into_iter().flatten().collect()
}

/// A group gets no fewer streams than its partitions would have by themselves.
fn streams_of_group(streams: usize, partitions: usize) -> usize {
    streams.max(partitions.min(streams_max()))
}

/// Gives each stream of a group as many buckets. A group needs no cuts if each stream can have as
/// many of its partitions.
fn at_buckets(map: &PartitionMap, bounds: &Bounds, buckets: u32, streams: usize) -> Cuts {
    let mut partitions: BTreeMap<GroupId, usize> = BTreeMap::new();
    map.partitions.iter().for_each(|it| *partitions.entry(it.group).or_default() += 1);
    partitions
        .retain(|_, count| streams > 1 && !count.is_multiple_of(streams_of_group(streams, *count)));
    let mut starts: Cuts = partitions.keys().map(|group| (*group, Vec::new())).collect();
    if starts.is_empty() {
        return starts;
    }
    for bucket in bucket_ranges(buckets) {
        for at in bounds.overlapping(&bucket) {
            let start = bounds.range(at).intersect(&bucket).lo;
            starts.entry(map.partitions[at].group).and_modify(|starts| starts.push(start));
        }
    }
    for (starts, count) in starts.values_mut().zip(partitions.into_values()) {
        let parts = streams_of_group(streams, count).min(starts.len());
        *starts = (1..parts).map(|part| starts[part * starts.len() / parts].clone()).collect();
    }
    starts
}
