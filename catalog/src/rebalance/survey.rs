//! Partition statistics that the groups report: sizes, load, and split points.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::error::Report;
use common::ids::{GroupId, PartitionId, RelationId};
use common::sqlstate::SqlState;
use futures::future::{join_all, try_join_all};
use rpc::directory::WorkerDirectory;
use rpc::handover_api::{HandoverReply, HandoverRequest, PartitionActivity};

use crate::objects::PartitionMap;
use crate::state::CatalogState;

/// How long a group may take to report sizes or load.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// How long it may take to read a partition.
const SAMPLE_WAIT: Duration = Duration::from_secs(300);

/// Relations that are partitioned alike and stay together.
#[derive(Debug)]
pub(super) struct Family {
    /// The oldest table's is the first. There is at least one.
    pub(super) maps: Vec<Arc<PartitionMap>>,
}

impl Family {
    /// That of a relation with a map.
    pub(super) fn of(state: &CatalogState, relation: RelationId) -> Option<Self> {
        let mut maps: Vec<_> = state
            .family(relation)
            .into_iter()
            .filter_map(|member| state.partition_map(member))
            .collect();
        maps.sort_by_key(|map| state.table_of_storage(map.relation).map(|table| table.oid));
        (!maps.is_empty()).then_some(Self { maps })
    }

    /// Those of these relations, each once; without the relations that have no rows or will soon be
    /// gone.
    pub(super) fn all_of(
        state: &CatalogState,
        relations: impl Iterator<Item = RelationId>,
    ) -> Vec<Self> {
        let is_lasting = |relation: &RelationId| {
            let table = state.table_of_storage(*relation).filter(|table| {
                !table.is_declaratively_partitioned() && state.creator_of(*relation).is_none()
            });
            table
                .and_then(|table| state.schema(table.schema))
                .is_some_and(|schema| schema.owner.is_none())
        };
        let (mut families, mut seen) = (Vec::new(), HashSet::new());
        for relation in relations.filter(is_lasting) {
            if let Some(family) = seen.insert(relation).then(|| Self::of(state, relation)).flatten()
            {
                seen.extend(family.maps.iter().map(|map| map.relation));
                families.push(family);
            }
        }
        families
    }

    /// The map that stands for all.
    pub(super) fn lead(&self) -> &PartitionMap {
        &self.maps[0]
    }

    /// The sum of a measure over the members' partitions at one position.
    pub(super) fn sum(&self, position: usize, measure: impl Fn(PartitionId) -> u64) -> u64 {
        self.maps.iter().map(|map| measure(map.partitions[position].id)).sum()
    }
}

/// The bytes of partitions.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    bytes: HashMap<PartitionId, u64>,
    /// Some are not counted yet, and have their compressed size.
    pub(super) is_partial: bool,
}

impl Sizes {
    /// Of all partitions of these families. Fails unless all their groups answer.
    pub(super) async fn ask(
        directory: &dyn WorkerDirectory,
        families: &[Family],
    ) -> Result<Self, Report> {
        let mut asked: BTreeMap<GroupId, Vec<(RelationId, PartitionId)>> = BTreeMap::new();
        for map in families.iter().flat_map(|family| &family.maps) {
            for partition in &map.partitions {
                asked.entry(partition.group).or_default().push((map.relation, partition.id));
            }
        }
        let answers = asked.into_iter().map(|(group, partitions)| async move {
            let leader = directory.leader(group)?;
            let sizes = tokio::time::timeout(ANSWER_WAIT, leader.sizes(partitions.clone()))
                .await
                .map_err(|_| silent(group))??;
            Ok::<_, Report>(
                partitions
                    .into_iter()
                    .zip(sizes)
                    .map(|((_, id), size)| {
                        // Until its first count has ended, a partition would seem empty.
                        let stored =
                            size.stored_bytes.filter(|_| size.is_counting && size.rows == 0);
                        (id, stored.unwrap_or(size.bytes), stored.is_some_and(|it| it > 0))
                    })
                    .collect::<Vec<_>>(),
            )
        });
        let all = try_join_all(answers).await?.concat();
        Ok(Self {
            is_partial: all.iter().any(|(.., is_compressed)| *is_compressed),
            bytes: all.into_iter().map(|(id, bytes, _)| (id, bytes)).collect(),
        })
    }

    pub(super) fn of(&self, partition: PartitionId) -> u64 {
        self.bytes.get(&partition).copied().unwrap_or(0)
    }

    /// Of a family's partitions at one position.
    pub(super) fn at(&self, family: &Family, position: usize) -> u64 {
        family.sum(position, |partition| self.of(partition))
    }
}

/// The partitions that were in use lately, in the groups that answer.
#[derive(Debug, Default)]
pub(super) struct Activity(pub(super) BTreeMap<PartitionId, PartitionActivity>);

impl Activity {
    pub(super) async fn ask(state: &CatalogState, directory: &dyn WorkerDirectory) -> Self {
        let groups: Vec<GroupId> = state
            .live_groups()
            .map(|group| group.id)
            .filter(|group| state.partitions_on(*group) > 0)
            .collect();
        let mut all = BTreeMap::new();
        for answer in join_all(
            groups
                .into_iter()
                .map(|group| call(directory, group, HandoverRequest::Activity, ANSWER_WAIT)),
        )
        .await
        {
            if let Ok(HandoverReply::Activity(active)) = answer {
                all.extend(active.into_iter().map(|activity| (activity.partition, activity)));
            }
        }
        Self(all)
    }

    /// Requests a second to a family's partitions at one position.
    pub(super) fn load(&self, family: &Family, position: usize) -> u64 {
        family.sum(position, |partition| self.0.get(&partition).map_or(0, |activity| activity.load))
    }
}

/// The split point of a partition that is nearest to the middle of its bytes; `None` if all its
/// rows have the same values of the partition columns.
pub(super) async fn middle(
    state: &CatalogState,
    directory: &dyn WorkerDirectory,
    map: &PartitionMap,
    position: usize,
) -> Result<Option<Bytes>, Report> {
    let partition = &map.partitions[position];
    let request = HandoverRequest::Sample {
        version: state.version(),
        relation: map.relation,
        partition: partition.id,
    };
    let HandoverReply::Sample(keys) =
        call(directory, partition.group, request, SAMPLE_WAIT).await?
    else {
        return Ok(None);
    };
    let mut nearest: Vec<usize> = (0..keys.len()).collect();
    nearest.sort_by_key(|at| at.abs_diff(keys.len() / 2));
    let has_rows_below = |cut: &Bytes| keys.first().is_some_and(|first| first < cut);
    let between_rows = nearest
        .into_iter()
        .filter_map(|at| split_point_near(state, map, position, Some(&keys[at])))
        .find(has_rows_below);
    Ok(between_rows.or_else(|| split_point_near(state, map, position, None)))
}

/// See [`partition::split_point::near`].
pub(super) fn split_point_near(
    state: &CatalogState,
    map: &PartitionMap,
    position: usize,
    key: Option<&[u8]>,
) -> Option<Bytes> {
    let (_, partitioning) = state.partitioned(map.relation)?;
    partition::split_point::near(
        &partitioning.key,
        partitioning.columns.len(),
        &state.bounds(map.relation)?.range(position),
        key,
    )
}

pub(super) async fn call(
    directory: &dyn WorkerDirectory,
    group: GroupId,
    request: HandoverRequest,
    limit: Duration,
) -> Result<HandoverReply, Report> {
    tokio::time::timeout(limit, directory.leader(group)?.handover(request))
        .await
        .map_err(|_| silent(group))?
}

fn silent(group: GroupId) -> Report {
    Report::new(SqlState::CONNECTION_FAILURE, format!("group {group} does not answer"))
}
