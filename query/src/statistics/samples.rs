//! Samples of tables' stored rows. One is taken when a plan needs it, and again when it is old or
//! its table has grown or shrunk.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use common::ids::RelationId;
use futures::future::try_join_all;
use parking_lot::Mutex;
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use tokio::time::Instant;

use crate::context::Reader;

/// Rows of a sample, and its bytes at most.
const ROWS: f64 = 2_048.0;
const BYTES_MAX: usize = 2 << 20;
/// Beyond so many bytes or samples, the oldest go.
const KEPT_BYTES_MAX: usize = 32 << 20;
const KEPT_MAX: usize = 256;
const AGE_MAX: Duration = Duration::from_secs(300);
/// A table has changed when its rows differ by one in so many.
const CHANGED_PART: u64 = 5;
/// A plan is made without a sample that takes longer.
const WAIT: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Sample {
    storage: RelationId,
    taken: Instant,
    /// Of the table then.
    table_rows: u64,
    rows: Arc<[Bytes]>,
    bytes: usize,
}

/// The newest first.
#[derive(Debug, Default)]
pub(super) struct Samples(Mutex<VecDeque<Sample>>);

impl Samples {
    pub(super) fn forget(&self, storage: RelationId) {
        self.0.lock().retain(|sample| sample.storage != storage);
    }

    /// That of a table with so many rows; empty if a worker does not answer.
    pub(super) async fn of(
        &self,
        reader: &Reader<'_>,
        storage: RelationId,
        table_rows: u64,
    ) -> Arc<[Bytes]> {
        let serves = |sample: &&Sample| {
            sample.storage == storage
                && sample.taken.elapsed() < AGE_MAX
                && sample.table_rows.abs_diff(table_rows) <= table_rows / CHANGED_PART
        };
        if let Some(sample) = self.0.lock().iter().find(serves) {
            return Arc::clone(&sample.rows);
        }
        let rows: Arc<[Bytes]> = tokio::time::timeout(WAIT, take(reader, storage, table_rows))
            .await
            .ok()
            .flatten()
            .unwrap_or_default()
            .into();
        self.forget(storage);
        let (mut kept, mut bytes) = (self.0.lock(), 0);
        kept.truncate(KEPT_MAX - 1);
        kept.push_front(Sample {
            storage,
            taken: Instant::now(),
            table_rows,
            bytes: rows.iter().map(Bytes::len).sum(),
            rows: Arc::clone(&rows),
        });
        kept.retain(|sample| {
            bytes += sample.bytes;
            bytes <= KEPT_BYTES_MAX
        });
        rows
    }
}

async fn take(reader: &Reader<'_>, relation: RelationId, table_rows: u64) -> Option<Vec<Bytes>> {
    let groups: BTreeSet<_> = reader
        .catalog
        .partition_map(relation)?
        .partitions
        .iter()
        .map(|partition| partition.group)
        .collect();
    let (share, bytes_max) = (
        (ROWS / table_rows.max(1) as f64).min(1.0),
        u32::try_from(BYTES_MAX / groups.len().max(1)).ok()?,
    );
    let calls = groups.into_iter().map(|group| async move {
        reader
            .directory
            .leader(group)?
            .maintenance(MaintenanceRequest::Sample { relation, share, bytes_max })
            .await
    });
    let replies = try_join_all(calls).await.ok()?;
    Some(
        replies
            .into_iter()
            .flat_map(
                |reply| if let MaintenanceReply::Sample(rows) = reply { rows } else { Vec::new() },
            )
            .collect(),
    )
}
