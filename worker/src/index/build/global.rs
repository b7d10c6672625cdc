//! Writes the entries of a global index. Its partitions may be moving, so a chunk is admitted and
//! committed as a statement's writes are.

use std::sync::Arc;

use batch::access::paths::partition_ref;
use catalog::state::CatalogState;
use common::ids::Timestamp;
use rpc::locks::LockWait;
use rpc::worker_api::{PartitionWrites, WriteOutcome};
use storage::{Change, Frame, Record};

use super::Build;
use crate::commit::{Job, STAMP};
use crate::error::{Result, WorkerError};
use crate::index::entries::Entry;
use crate::locks::Held;
use crate::locks::writers::Writing;
use crate::sizes::SizeChange;

impl Build {
    /// Commits sorted entries, or answers a duplicate. `held` and `of_table` keep their rows as
    /// they are meanwhile.
    pub(super) async fn put_global(
        &self,
        state: &Arc<CatalogState>,
        mut entries: Vec<(Timestamp, Entry)>,
        mut held: Held,
        of_table: Writing,
    ) -> Result<Option<WriteOutcome>> {
        let (core, relation) = (&self.core, self.maker.storage);
        let (map, bounds) = state.routes(relation).ok_or(WorkerError::StaleMap)?;
        let (mut frame, mut parts, mut sizes) = (Frame::new(), Vec::new(), Vec::new());
        while let Some((_, first)) = entries.first() {
            let at = bounds.route(&first.key);
            let rest = entries
                .split_off(entries.partition_point(|(_, entry)| bounds.route(&entry.key) == at));
            let (partition, mut own) =
                (partition_ref(&map.partitions[at]), std::mem::replace(&mut entries, rest));
            if let Err(duplicate) = self.check_unique(partition.shard, &mut own).await? {
                return Ok(Some(duplicate));
            }
            let mut size = SizeChange::default();
            let change = |(_, Entry { key, value, .. })| {
                size.count(true, &key, None, Some(&value));
                Change { relation, key, value: Some(value), before: None }
            };
            frame.push((
                partition.shard,
                Record::Write { at: STAMP, changes: own.into_iter().map(change).collect() },
            ));
            parts.push(PartitionWrites {
                relation,
                partition,
                writes: Vec::new(),
                constraint: None,
            });
            sizes.push((partition.id, size));
        }
        if !frame.is_empty() {
            let (_, of_index) =
                core.admit_writes(state.version(), &parts, &mut held, LockWait::FOREVER).await?;
            let job =
                Job::stamped(frame).holding(held, of_index).then(Box::new(move |_| drop(of_table)));
            core.sizes.add(core.pipeline.submit(job).await?, &sizes);
        }
        Ok(None)
    }
}
