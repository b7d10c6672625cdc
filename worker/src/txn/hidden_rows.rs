//! The rows of a transaction's snapshot that its own writes hide.
//!
//! A transaction that keeps its snapshot may write a key, of a table or of an index, that another
//! transaction has freed since. PostgreSQL then shows both rows, but here a key has only one. The
//! write is right and may commit, so only the reads that would miss the old row fail.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use common::ids::{RelationId, Timestamp};
use rpc::worker_api::{ReadAt, ReadContext};
use storage::{Engine, ReadOutcome};

use crate::core::Core;
use crate::error::{Result, WorkerError};
use crate::txn::plan::Plan;

/// More changes than this are looked up away from the runtime's threads.
const INLINE_CHANGES: usize = 128;

/// A stored key, with its key space.
type Key = (RelationId, Bytes);

/// What one transaction hides at this group.
#[derive(Debug, Default)]
pub(crate) struct HiddenRows {
    snapshot: Option<Timestamp>,
    /// Each has the timestamp of the first write that hides it.
    keys: BTreeMap<Key, Timestamp>,
}

impl HiddenRows {
    pub(super) fn add(&mut self, snapshot: Timestamp, written: Timestamp, keys: Vec<Key>) {
        self.snapshot = Some(snapshot);
        for key in keys {
            self.keys.entry(key).or_insert(written);
        }
    }

    /// Forgets the writes above `after`.
    pub(super) fn undo(&mut self, after: Timestamp) {
        self.keys.retain(|_, written| *written <= after);
    }

    /// Whether a write at or below `up_to` hides a key of the range.
    fn has_any(
        &self,
        relation: RelationId,
        (lo, hi): (Bytes, Option<Bytes>),
        up_to: Timestamp,
    ) -> bool {
        self.keys
            .range((relation, lo)..)
            .take_while(|((of, key), _)| *of == relation && hi.as_ref().is_none_or(|hi| key < hi))
            .any(|(_, written)| *written <= up_to)
    }
}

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
        let is_hidden = hidden.snapshot == Some(at)
            && !hidden.keys.is_empty()
            && ranges.any(|range| hidden.has_any(relation, range, own.up_to));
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
