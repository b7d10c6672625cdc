//! This worker's copies of the reference tables that other groups own.
//!
//! A copy is the result of one scan at the owner, kept in memory. Before a fragment reads it, the
//! owner confirms that the table has not changed between the copy's snapshot and the reader's. So a
//! write to a reference table costs what any write costs, and the next join fetches the table
//! again.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use batch::scan::ScanSpec;
use common::ids::GroupId;
use futures::{StreamExt, TryStreamExt, stream};
use rpc::maintenance_api::{MaintenanceReply, MaintenanceRequest};
use rpc::worker_api::{Answer, BatchStream, FragmentRequest, ReadAt, ReadContext};

use crate::core::Core;
use crate::read::reference_copies::BYTES_MAX;

impl Core {
    /// The rows of a reference table for a reader. `fetch` is the scan as a fragment for its owner,
    /// and is made only if the copy will not do.
    pub(super) async fn reference_rows(
        self: Arc<Self>,
        owner: GroupId,
        scan: (ScanSpec, SchemaRef),
        context: ReadContext,
        fetch: impl FnOnce(&ScanSpec) -> Answer<FragmentRequest>,
    ) -> Answer<BatchStream> {
        let (leader, spec) = (self.directory.leader(owner)?, &scan.0);
        let (ReadAt::Snapshot(at), Some([piece])) =
            (context.at, spec.streams.first().map(Vec::as_slice))
        else {
            return leader.fragment(fetch(spec)?).await;
        };
        if let Some((since, batches)) = self.references.find(&scan) {
            let asked = MaintenanceRequest::HasChanged {
                context,
                relation: spec.storage,
                partition: piece.partition,
                since,
            };
            // A stale snapshot is served while there is no leader to ask.
            let is_same = since == at && !context.is_known;
            if is_same
                || (!context.may_follow
                    && leader.maintenance(asked).await? == MaintenanceReply::HasChanged(false))
            {
                self.references.keep(scan, at, batches.clone());
                return Ok(stream::iter(batches.into_iter().map(Ok)).boxed());
            }
        }
        let (mut coming, mut batches, mut bytes) =
            (leader.fragment(fetch(spec)?).await?, Vec::new(), 0);
        while let Some(batch) = coming.try_next().await? {
            bytes += batch.get_array_memory_size();
            batches.push(batch);
            if bytes > BYTES_MAX {
                return Ok(stream::iter(batches.into_iter().map(Ok)).chain(coming).boxed());
            }
        }
        // The reader's own writes are not for others to see.
        if !context.is_known {
            self.references.keep(scan, at, batches.clone());
        }
        Ok(stream::iter(batches.into_iter().map(Ok)).boxed())
    }
}
