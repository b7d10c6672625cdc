//! Asks the groups of a table for its size and for a sample of its stored rows.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use catalog::state::CatalogState;
use common::ids::{GroupId, PartitionId, RelationId};
use futures::future::try_join_all;
use rpc::directory::WorkerDirectory;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};

/// A sample has about so many rows, or fewer if they would exceed the bytes.
const ROWS: f64 = 8_000.0;
const BYTES: f64 = 3e6;
/// The limit of one group's part.
const GROUP_BYTES_MAX: u32 = 4 << 20;
const SIZE_WAIT: Duration = Duration::from_secs(4);
const SAMPLE_WAIT: Duration = Duration::from_secs(60);

/// The sum over a table's partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Size {
    /// With those that open transactions have added, which their own statements read.
    pub(super) rows: u64,
    pub(super) uncommitted_rows: u64,
    bytes: u64,
    /// See [`rpc::worker_api::PartitionSize::writes`].
    pub(super) writes: u64,
    pub(super) is_counting: bool,
}

/// The partitions of a table, by group.
pub(super) struct Placement {
    relation: RelationId,
    groups: BTreeMap<GroupId, Vec<(RelationId, PartitionId)>>,
}

impl Placement {
    pub(super) fn of(state: &CatalogState, relation: RelationId) -> Option<Self> {
        let mut groups: BTreeMap<GroupId, Vec<_>> = BTreeMap::new();
        for partition in &state.partition_map(relation)?.partitions {
            groups.entry(partition.group).or_default().push((relation, partition.id));
        }
        Some(Self { relation, groups })
    }

    /// `None` if a group does not answer.
    pub(super) async fn size(&self, directory: &dyn WorkerDirectory) -> Option<Size> {
        let calls = self.groups.clone().into_iter().map(|(group, partitions)| async move {
            directory.leader(group)?.sizes(partitions).await
        });
        let sizes = tokio::time::timeout(SIZE_WAIT, try_join_all(calls)).await.ok()?.ok()?;
        Some(sizes.iter().flatten().fold(Size::default(), |sum, size| Size {
            rows: sum.rows + size.rows + size.uncommitted_rows.max(0).cast_unsigned(),
            uncommitted_rows: sum.uncommitted_rows + size.uncommitted_rows.max(0).cast_unsigned(),
            bytes: sum.bytes + size.bytes + size.uncommitted_bytes,
            writes: sum.writes + size.writes,
            is_counting: sum.is_counting || size.is_counting,
        }))
    }

    /// Committed rows; `None` if a group does not answer.
    pub(super) async fn sample(
        &self,
        directory: &dyn WorkerDirectory,
        size: Size,
    ) -> Option<Vec<Bytes>> {
        if size.rows == 0 {
            return Some(Vec::new());
        }
        let share = (ROWS / size.rows as f64).min(BYTES / size.bytes.max(1) as f64).min(1.0);
        let (relation, bytes_max) = (self.relation, GROUP_BYTES_MAX);
        let groups: Vec<GroupId> = self.groups.keys().copied().collect();
        let calls = groups.into_iter().map(|group| async move {
            let request = MaintenanceRequest::Sample { relation, share, bytes_max };
            directory.leader(group)?.maintenance(request).await
        });
        let replies = tokio::time::timeout(SAMPLE_WAIT, try_join_all(calls)).await.ok()?.ok()?;
        let rows = |reply| match reply {
            MaintenanceReply::Sample(rows) => rows,
            _ => Vec::new(),
        };
        Some(replies.into_iter().flat_map(rows).collect())
    }
}
