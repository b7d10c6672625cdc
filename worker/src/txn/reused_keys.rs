//! Finds the [`hidden_rows`](super::hidden_rows) of a write, and refuses the reads that would miss
//! them.

use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use rpc::worker_api::{ReadAt, ReadContext};
use storage::{Engine, ReadOutcome};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::txn::hidden_rows::Key;
use crate::txn::plan::Plan;

/// More changes than this are looked up away from the runtime's threads.
const INLINE_CHANGES: usize = 128;

impl Core {
    /// Returns the plan, and those of its keys that are free now but not at the snapshot.
    pub(super) async fn find_hidden(
        &self,
        plan: Plan,
        snapshot: Timestamp,
    ) -> Result<(Plan, Vec<Key>)> {
        let changes: usize = plan.shards.iter().map(|(_, changes)| changes.len()).sum();
        let engine = Arc::clone(&self.engine);
        let find = move || freed_keys(&engine, &plan, snapshot).map(|keys| (plan, keys));
        if changes <= INLINE_CHANGES {
            return find();
        }
        common::tasks::blocking(find)
            .await
            .map_err(|error| WorkerError::Background(error.to_string()))?
    }

    /// Fails if the reader hides a row of its snapshot in one of these ranges of stored keys.
    pub(crate) fn refuse_hidden(
        &self,
        context: &ReadContext,
        relation: RelationId,
        mut ranges: impl Iterator<Item = (Bytes, Option<Bytes>)>,
    ) -> Result<()> {
        let (ReadAt::Snapshot(at), Some(own), true) = (context.at, context.own, context.is_known)
        else {
            return Ok(());
        };
        let Some(participant) = self.participants.get(own.transaction) else { return Ok(()) };
        let hidden = participant.hidden.lock();
        // Constraints are checked at later snapshots, which do not have the old rows.
        let is_hidden =
            hidden.concerns(at) && ranges.any(|range| hidden.has_any(relation, range, own.up_to));
        if is_hidden { Err(WorkerError::HiddenRow) } else { Ok(()) }
    }
}

/// The plan's rows are locked, so what is committed of them and of their entries is final.
///
/// No read here is undecided: a prepared transaction keeps its locks until storage has its outcome.
/// Early release applies only to one-phase commits, which have no prepare.
fn freed_keys(engine: &Engine, plan: &Plan, snapshot: Timestamp) -> Result<Vec<Key>> {
    let mut keys = Vec::new();
    for (shard, changes) in &plan.shards {
        let view = engine.view(*shard);
        for change in changes.iter().filter(|change| change.value.is_some()) {
            let get = |at| view.get(change.relation, &change.key, at, None);
            if matches!(get(snapshot)?, ReadOutcome::Row { .. })
                && get(Timestamp::MAX)? == ReadOutcome::Missing
            {
                keys.push((change.relation, Bytes::copy_from_slice(&change.key)));
            }
        }
    }
    Ok(keys)
}
